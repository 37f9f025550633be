"""Database servers and brokers, configured for measurements."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from benchmarks.harness.outbox import create_table
from tests.services import (
    KafkaBroker,
    MysqlServer,
    PostgresServer,
    resolve_kafka,
    resolve_mysql,
    resolve_postgres,
)
from tests.services.kafka import local_kafka
from tests.services.mysql import READABLE_LOG

__all__ = [
    "MARIADB",
    "MYSQL",
    "POSTGRES",
    "Database",
    "outbox_database",
    "start_database",
    "start_kafka",
]

POSTGRES = "PostgreSQL"
MARIADB = "MariaDB"
MYSQL = "MySQL"

Database = PostgresServer | MysqlServer

# The backlog fits into the buffers, and writing it forces no checkpoint.
_POSTGRES_SETTINGS = {"shared_buffers": "512MB", "max_wal_size": "4GB"}
_INNODB_SETTINGS = {
    MARIADB: {"innodb-buffer-pool-size": "512M", "innodb-log-file-size": "512M"},
    MYSQL: {"innodb-buffer-pool-size": "512M", "innodb-redo-log-capacity": "512M"},
}
# With a small young generation, the broker's collector pauses for more than 1 % of a latency run.
# Its pauses are then the p99 of every side.
_KAFKA_JAVA_OPTIONS = ("-Xms1536m", "-Xmx1536m", "-Xmn1g", "-XX:+UseG1GC", "-XX:+AlwaysPreTouch")


def start_database(product: str, settings: Mapping[str, str] | None = None) -> Database:
    """Start a server whose log is readable, unless `settings` says otherwise."""
    if product == POSTGRES:
        return resolve_postgres(disposable=True).start({**_POSTGRES_SETTINGS, **(settings or {})})
    start = resolve_mysql(product.lower(), disposable=True).start
    return start({**_INNODB_SETTINGS[product], **READABLE_LOG, **(settings or {})})


def start_kafka(brokers: int) -> KafkaBroker:
    """Start a cluster. With three brokers, topics have three replicas and need two in sync."""
    settings = {"min.insync.replicas": str(min(brokers, 2))}
    start = resolve_kafka(disposable=True).start
    if start is local_kafka:
        return local_kafka(brokers, settings, java_options=_KAFKA_JAVA_OPTIONS)
    return start(brokers, settings)


@contextmanager
def outbox_database(server: Database) -> Iterator[str]:
    """Yield the URL of a new database with an empty outbox table, and drop it afterwards."""
    url = server.create_database("bench")
    create_table(url)
    yield url
    server.drop_database(url)
