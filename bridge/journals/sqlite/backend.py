"""The SQLite backend: its URLs, ordering, layouts and configuration rules."""

from collections.abc import Iterator
from typing import Final

from bridge.config import Journal
from bridge.config.section import Violation
from bridge.journals.ports.backend import Backend, Factories
from bridge.journals.shared.config_rules import (
    no_schema,
    no_standbys,
    outbox_only,
    sql_rules,
)

__all__ = ["BACKEND"]


def _url_problem(url: str, _: Backend) -> str | None:
    file = url.partition(":///")[2].partition("?")[0]
    if not file or file == ":memory:" or "mode=memory" in url:
        return "must name a file (sqlite:///path/to/file): memory is not shared between processes"
    return None


def _rules(journal: Journal, backend: Backend) -> Iterator[Violation]:
    yield from sql_rules(journal, backend)
    if journal.shape and journal.shape.sequence_nr is None:
        yield ("columns", "sequence_nr"), f"is required on {backend.title}"
    yield from outbox_only(journal, backend)
    yield from no_schema(journal, backend, "file")
    yield from no_standbys(journal, backend)


def _factories(_: Journal) -> Factories:
    from bridge.journals.sqlite import factory  # noqa: PLC0415 - loads the driver

    return factory


BACKEND: Final = Backend(
    name="sqlite",
    title="SQLite",
    schemes=("sqlite", "sqlite+pysqlite"),
    example_url="sqlite:///path/to/file",
    orderings=("sequence",),
    layouts=("bridge", "actor-ts", "custom", "eventsourcing"),
    url_rule=_url_problem,
    rules=_rules,
    factories=_factories,
)
