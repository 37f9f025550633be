"""The MySQL and MariaDB backend: its URLs, orderings, layouts and configuration rules."""

from collections.abc import Iterator
from typing import Final

from bridge.config import Journal
from bridge.config.section import Violation
from bridge.drivers.extras import mysql_driver
from bridge.journals.ports.backend import Backend, Factories
from bridge.journals.shared.config_rules import (
    no_schema,
    no_standbys,
    outbox_only,
    server_url_problem,
    sql_rules,
)

__all__ = ["BACKEND"]


def _drivers(journal: Journal) -> list[str]:
    client = ["pymysql"] if mysql_driver() == "pymysql" else []
    return [*client, "pymysqlreplication"] if journal.strategy == "binlog" else client


def _rules(journal: Journal, backend: Backend) -> Iterator[Violation]:
    yield from sql_rules(journal, backend)
    if journal.ordering == "counter":
        return
    if shape := journal.shape:
        if len(shape.persistence_id) > 1:
            yield ("columns", "persistence_id"), f"must be one column on {backend.title}"
        if shape.sequence_nr and shape.timestamp is None:
            yield ("columns", "timestamp"), f"is required on {backend.title}"
    if journal.ordering == "binlog":
        if journal.layout not in ("bridge", "actor-ts"):
            yield ("ordering",), f"binlog does not read layout {journal.layout}: use auto"
        elif journal.columns is not None:
            yield ("columns",), "must be absent: ordering binlog reads the columns of actor-ts only"
        if journal.install is not None:
            yield ("install",), "must be absent: ordering binlog adds nothing to the table"
    else:
        yield from outbox_only(journal, backend)
    yield from no_schema(journal, backend)
    yield from no_standbys(journal, backend)


def _factories(journal: Journal) -> Factories:
    if journal.strategy == "binlog":
        from bridge.journals.mysql.binlog import factory as binlog  # noqa: PLC0415 - loads the driver

        return binlog
    from bridge.journals.mysql.polling import factory  # noqa: PLC0415 - loads the driver

    return factory


BACKEND: Final = Backend(
    name="mysql",
    title="MySQL and MariaDB",
    schemes=("mysql", "mysql+pymysql", "mariadb", "mariadb+pymysql"),
    example_url="mysql://user@host/database, mariadb://user@host/database",
    orderings=("gaps", "binlog", "counter"),
    layouts=("bridge", "actor-ts", "akka-jdbc", "custom", "debezium-outbox", "pekko-jdbc"),
    extra="mysql",
    drivers=_drivers,
    url_rule=server_url_problem,
    rules=_rules,
    factories=_factories,
)
