"""The fallback backend, for any database that has a SQLAlchemy dialect."""

from collections.abc import Iterator
from typing import Final

from bridge.config import Journal
from bridge.config.section import Violation
from bridge.journals.ports.backend import Backend, Factories
from bridge.journals.shared.config_rules import (
    no_standbys,
    sql_rules,
)

__all__ = ["BACKEND", "GENERIC_PREFIX", "has_dialect"]

GENERIC_PREFIX: Final = "generic+"
"""A URL prefix that selects this backend for a database that has a backend of its own."""


def has_dialect(url: str) -> bool:
    """Return whether SQLAlchemy has a dialect for the URL, with or without `GENERIC_PREFIX`."""
    from sqlalchemy.engine import make_url  # noqa: PLC0415 - slow to import
    from sqlalchemy.exc import SQLAlchemyError  # noqa: PLC0415

    try:
        make_url(url.removeprefix(GENERIC_PREFIX)).get_dialect()
    except (SQLAlchemyError, ImportError, ValueError):
        return False
    return True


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
