"""The PostgreSQL backend: its URLs, orderings, layouts and configuration rules."""

import re
from collections.abc import Iterator
from typing import Final

from bridge.config import Journal
from bridge.config.section import Violation
from bridge.journals.ports.backend import Backend, Factories
from bridge.journals.shared.config_rules import (
    PERCENT_ENCODE,
    ports_of,
    server_url_problem,
    sql_rules,
)
from bridge.layouts import TagTable

__all__ = ["BACKEND"]


def _url_problem(url: str, backend: Backend) -> str | None:
    # libpq would refuse it too, but with the password in its message.
    if ports_of(url) and re.search("%(00|(?![0-9A-Fa-f]{2}))", url):
        return f'contains a "%" that starts no valid escape (write %25): {PERCENT_ENCODE}'
    return server_url_problem(url, backend, multi_host=True)


def _rules(journal: Journal, backend: Backend) -> Iterator[Violation]:
    yield from sql_rules(journal, backend)
    shape = journal.shape
    if shape is None or journal.ordering == "counter":
        return
    if journal.install is not None:
        if journal.ordering == "gaps":
            yield ("ordering",), "gaps reads the table by its own ids: it needs install none"
        if journal.ordering == "wal":
            yield ("install",), "must be none: ordering wal adds nothing to the table"
    elif journal.ordering == "wal":
        if shape.sequence_nr is None or isinstance(shape.tags, TagTable):
            what = "wal needs sequence numbers and tags in the journal's table: use install outbox"
            yield ("ordering",), what
    elif journal.ordering == "snapshot":
        yield ("install",), "none is not possible with ordering snapshot: use outbox"
    elif shape.id is None or shape.sequence_nr is None:
        yield ("install",), "none needs a table with sequence numbers and a rising id: use outbox"
    elif not shape.id_at_insert:
        what = f"none is not safe: {journal.layout} may allocate ids long before it uses them"
        yield ("install",), f"{what}; use outbox"


def _factories(journal: Journal) -> Factories:
    if journal.strategy == "wal":
        from bridge.journals.postgres.wal import factory as wal  # noqa: PLC0415 - loads the driver

        return wal
    from bridge.journals.postgres.polling import factory  # noqa: PLC0415 - loads the driver

    return factory


BACKEND: Final = Backend(
    name="postgresql",
    title="PostgreSQL",
    schemes=("postgres", "postgresql", "postgresql+psycopg"),
    example_url="postgresql://user@host/database",
    orderings=("snapshot", "gaps", "wal", "counter"),
    layouts=(
        "bridge",
        "actor-ts",
        "akka-jdbc",
        "akka-r2dbc",
        "custom",
        "debezium-outbox",
        "eventsourcing",
        "marten",
        "message-db",
        "pekko-jdbc",
        "pekko-r2dbc",
    ),
    extra="postgres",
    drivers=lambda _: ["psycopg"],
    url_rule=_url_problem,
    rules=_rules,
    factories=_factories,
)
