"""The fallback backend, for any database that has a SQLAlchemy dialect."""

from collections.abc import Iterator
from typing import Final

from bridge.config import Journal
from bridge.config.section import Violation
from bridge.journals.ports.backend import Backend, Factories
from bridge.journals.shared.config_rules import no_standbys, sql_rules

__all__ = ["BACKEND"]


def _rules(journal: Journal, backend: Backend) -> Iterator[Violation]:
    yield from sql_rules(journal, backend)
    if journal.ordering != "counter":
        yield from no_standbys(journal, backend)


def _factories(_: Journal) -> Factories:
    from bridge.journals.generic import factory  # noqa: PLC0415 - loads the driver

    return factory


BACKEND: Final = Backend(
    name="generic",
    title="a database that is read by SQLAlchemy alone",
    schemes=(),
    example_url="dialect+driver://user@host/database",
    orderings=("gaps", "counter"),
    rules=_rules,
    factories=_factories,
)
