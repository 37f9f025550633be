"""The SQL backends."""

import re
from collections.abc import Iterator
from typing import Final

from bridge.config.backends.model import Backend
from bridge.config.backends.rules import (
    PERCENT_ENCODE,
    no_schema,
    no_standbys,
    outbox_only,
    server_url_problem,
    sql_rules,
)
from bridge.config.journal_keys import JournalKeys
from bridge.config.section import Violation
from bridge.layouts import THIRD_PARTY_LAYOUTS, TagTable

__all__ = ["GENERIC", "GENERIC_PREFIX", "MYSQL", "POSTGRES", "SQLITE", "has_dialect"]

GENERIC_PREFIX: Final = "generic+"
"""A URL prefix that selects the generic backend for a database that has a backend of its own."""

_CASSANDRA_LAYOUTS: Final = frozenset({"akka-cassandra", "pekko-cassandra"})


def _postgres_url_problem(url: str, backend: Backend) -> str | None:
    # libpq would refuse it too, but with the password in its message.
    if re.search("%(00|(?![0-9A-Fa-f]{2}))", url):
        return f'contains a "%" that starts no valid escape (write %25): {PERCENT_ENCODE}'
    return server_url_problem(url, backend, multi_host=True)


def _postgres_rules(journal: JournalKeys, backend: Backend) -> Iterator[Violation]:
    yield from sql_rules(journal, backend)
    layout = journal.effective_layout
    if layout.is_own or journal.ordering == "counter":
        return
    if journal.install is not None:
        if journal.ordering == "gaps":
            yield ("ordering",), "gaps reads the table by its own ids: it needs install none"
        if journal.ordering == "wal":
            yield ("install",), "must be none: ordering wal adds nothing to the table"
    elif journal.ordering == "wal":
        if isinstance(layout.tags, TagTable):
            yield ("ordering",), "wal needs the tags in the journal's table: use install outbox"
    elif journal.ordering == "snapshot":
        yield ("install",), "none is not possible with ordering snapshot: use outbox"
    elif layout.id is None or layout.sequence_nr is None:
        yield ("install",), "none needs a table with sequence numbers and a rising id: use outbox"
    elif not layout.id_at_insert:
        what = f"none is not safe: {journal.layout} may allocate ids long before it uses them"
        yield ("install",), f"{what}; use outbox"


POSTGRES: Final = Backend(
    name="postgresql",
    title="PostgreSQL",
    schemes=("postgres", "postgresql", "postgresql+psycopg"),
    example_url="postgresql://user@host/database",
    orderings=("snapshot", "gaps", "wal", "counter"),
    layouts=("bridge", *sorted({"custom", *THIRD_PARTY_LAYOUTS} - _CASSANDRA_LAYOUTS)),
    extra="postgres",
    drivers=lambda _: ["psycopg"],
    url_rule=_postgres_url_problem,
    rules=_postgres_rules,
    namespace="schema",
)


def _mysql_drivers(journal: JournalKeys) -> list[str]:
    """Return the modules of the extra. A session checks mysqlclient, if its URL names that."""
    return ["pymysql", "pymysqlreplication"] if journal.ordering == "binlog" else ["pymysql"]


def _mysql_rules(journal: JournalKeys, backend: Backend) -> Iterator[Violation]:
    yield from sql_rules(journal, backend)
    if journal.ordering == "counter":
        return
    if not (layout := journal.effective_layout).is_own:
        if len(layout.persistence_id) > 1:
            yield ("columns", "persistence_id"), f"must be one column on {backend.title}"
        if layout.sequence_nr and layout.timestamp is None and journal.ordering != "binlog":
            yield ("columns", "timestamp"), f"is required on {backend.title}"
    if journal.ordering == "binlog":
        if layout.tag_table is not None:
            yield ("ordering",), "binlog needs the tags in the journal's table: use auto"
        if journal.has_many_tables:
            yield (
                ("table",),
                "must name one table: only PostgreSQL's ordering wal reads a * pattern",
            )
        if journal.install is not None:
            yield ("install",), "must be absent: ordering binlog adds nothing to the table"
    else:
        yield from outbox_only(journal, backend)
    yield from no_schema(journal, backend)
    yield from no_standbys(journal, backend)


MYSQL: Final = Backend(
    name="mysql",
    title="MySQL and MariaDB",
    schemes=(
        *("mysql", "mysql+pymysql", "mysql+mysqldb"),
        *("mariadb", "mariadb+pymysql", "mariadb+mysqldb"),
    ),
    example_url="mysql://user@host/database, mariadb://user@host/database",
    orderings=("gaps", "binlog", "counter"),
    layouts=(
        "bridge",
        "actor-ts",
        "akka-jdbc",
        "axon",
        "axon-jdbc",
        "cap",
        "custom",
        "debezium-outbox",
        "django-outbox-pattern",
        "eventuate-tram",
        "laravel-event-sourcing",
        "masstransit",
        "pekko-jdbc",
        "spring-modulith",
        "watermill",
    ),
    extra="mysql",
    drivers=_mysql_drivers,
    url_rule=server_url_problem,
    rules=_mysql_rules,
    namespace="database",
)


def _sqlite_url_problem(url: str, _: Backend) -> str | None:
    file = url.partition(":///")[2].partition("?")[0]
    if not file or file == ":memory:" or "mode=memory" in url:
        return "must name a file (sqlite:///path/to/file): memory is not shared between processes"
    return None


def _sqlite_rules(journal: JournalKeys, backend: Backend) -> Iterator[Violation]:
    yield from sql_rules(journal, backend)
    if journal.effective_layout.sequence_nr is None:
        yield ("columns", "sequence_nr"), f"is required on {backend.title}"
    yield from outbox_only(journal, backend)
    yield from no_schema(journal, backend, "file")
    yield from no_standbys(journal, backend)


SQLITE: Final = Backend(
    name="sqlite",
    title="SQLite",
    schemes=("sqlite", "sqlite+pysqlite"),
    example_url="sqlite:///path/to/file",
    orderings=("sequence",),
    layouts=("bridge", "actor-ts", "custom", "eventsourcing"),
    url_rule=_sqlite_url_problem,
    rules=_sqlite_rules,
    namespace="file",
)


def has_dialect(url: str) -> bool:
    """Return whether SQLAlchemy has a dialect for the URL, with or without `GENERIC_PREFIX`."""
    from sqlalchemy.engine import make_url  # noqa: PLC0415 - slow to import
    from sqlalchemy.exc import SQLAlchemyError  # noqa: PLC0415

    try:
        make_url(url.removeprefix(GENERIC_PREFIX)).get_dialect()
    except SQLAlchemyError, ImportError, ValueError:
        return False
    return True


def _generic_rules(journal: JournalKeys, backend: Backend) -> Iterator[Violation]:
    yield from sql_rules(journal, backend)
    if journal.ordering != "counter":
        yield from no_standbys(journal, backend)


GENERIC: Final = Backend(
    name="generic",
    title="a database that is read by SQLAlchemy alone",
    schemes=(),
    example_url="dialect+driver://user@host/database",
    orderings=("gaps", "counter"),
    rules=_generic_rules,
)
"""The fallback, for any database that has a SQLAlchemy dialect."""
