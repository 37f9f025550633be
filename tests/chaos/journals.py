"""The journals that a chaos run supports. To add one, provide its server and writers here."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.hostile.cleaned import CLEANED_BINLOG, CLEANED_WAL, marking, shaped
from tests.hostile.mysql import MYSQL_BRIDGE, MYSQL_BRIDGE_BINLOG, MysqlTarget
from tests.hostile.targets import BRIDGE, BRIDGE_GAPS, BRIDGE_WAL, COUNTED, GENERIC, HostileTarget
from tests.integration.cassandra_load import CASSANDRA, CassandraLoad, CassandraTarget
from tests.integration.load import Appenders, Load
from tests.services import (
    MysqlServer,
    PostgresServer,
    resolve_cassandra,
    resolve_mysql,
    resolve_postgres,
)
from tests.services.cassandra import CassandraServer
from tests.services.mysql import READABLE_LOG

__all__ = ["JOURNALS", "ChaosTarget", "Database", "database_of", "writers_of"]

ChaosTarget = HostileTarget | CassandraTarget
Database = PostgresServer | MysqlServer | CassandraServer

_TARGETS: tuple[ChaosTarget, ...] = (
    BRIDGE,
    BRIDGE_GAPS,
    BRIDGE_WAL,
    marking(CLEANED_WAL),
    shaped(CLEANED_WAL),
    COUNTED,
    GENERIC,
    MYSQL_BRIDGE.on("mariadb"),
    MYSQL_BRIDGE.on("mysql"),
    MYSQL_BRIDGE_BINLOG.on("mariadb"),
    MYSQL_BRIDGE_BINLOG.on("mysql"),
    marking(CLEANED_BINLOG).on("mariadb"),
    CLEANED_BINLOG.on("mysql"),
    CASSANDRA,
)
JOURNALS = {target.name: target for target in _TARGETS}
"""The supported journals, by name."""


@contextmanager
def database_of(target: ChaosTarget) -> Iterator[tuple[Database, str]]:
    """Yield a disposable server and the URL of an empty database on it."""
    if isinstance(target, CassandraTarget):
        with resolve_cassandra(disposable=True).start(durable=True) as node:
            yield node, node.create_keyspace()
    elif isinstance(target, MysqlTarget):
        with resolve_mysql(target.product, disposable=True).start(READABLE_LOG) as mysql:
            yield mysql, mysql.create_database()
    else:
        with resolve_postgres(disposable=True).start() as postgres:
            yield postgres, postgres.create_database()


def writers_of(target: ChaosTarget, url: str, seed: int) -> Appenders:
    """Its hostile writers, not started."""
    if isinstance(target, CassandraTarget):
        return CassandraLoad(url, seed)
    return Load(url, threads=4, hostile=True, pause_s=0.01, seed=seed, target=target)
