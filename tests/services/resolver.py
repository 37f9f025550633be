"""Chooses a test run's servers: a given URL, a local installation, or else a container.

An unavailable server is an error that says what to install, never a silent skip.
"""

import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from tests.services.containers import (
    docker_answers,
    docker_kafka,
    docker_mariadb,
    docker_postgres,
)
from tests.services.kafka import KafkaBroker, KafkaFactory, local_kafka
from tests.services.kafka_jars import KAFKA_VERSION, kafka_tools_missing
from tests.services.maven import ServerJars
from tests.services.mysql import MysqlFactory, MysqlServer
from tests.services.mysql_local import (
    MYSQL,
    find_mariadb,
    local_mariadb,
    local_mysql,
    newer_mariadb,
)
from tests.services.postgres import (
    PostgresFactory,
    PostgresServer,
    find_postgres_binaries,
    local_postgres,
)
from tests.services.runners import GivenRunner

if TYPE_CHECKING:
    from tests.services.cassandra import CassandraFactory

__all__ = [
    "Choice",
    "ServiceMissingError",
    "describe_services",
    "resolve_cassandra",
    "resolve_kafka",
    "resolve_mysql",
    "resolve_postgres",
]

POSTGRES_VARIABLE = "BRIDGE_TEST_POSTGRES_URL"
MYSQL_VARIABLES = {"mariadb": "BRIDGE_TEST_MARIADB_URL", "mysql": "BRIDGE_TEST_MYSQL_URL"}
CASSANDRA_VARIABLE = "BRIDGE_TEST_CASSANDRA"
CASSANDRA_JARS = ServerJars("cassandra")
KAFKA_VARIABLE = "BRIDGE_TEST_KAFKA"
CONTAINERS_VARIABLE = "BRIDGE_TEST_CONTAINERS"


class ServiceMissingError(Exception):
    """A test asked for a server that this machine cannot provide."""


@dataclass(frozen=True)
class Choice[Factory]:
    """Where a service comes from, and how to start it."""

    description: str
    start: Factory


def _uses_container(*, is_installed: bool) -> bool:
    if os.environ.get(CONTAINERS_VARIABLE) != "1":
        return not is_installed and docker_answers()
    if not docker_answers():
        raise ServiceMissingError(f"{CONTAINERS_VARIABLE}=1 needs a Docker engine; none answers")
    return True


def _given_postgres(url: str, _: Mapping[str, str] | None = None) -> PostgresServer:
    server = PostgresServer(url, GivenRunner())
    server.start()
    return server


def _given_mysql(url: str, _: Mapping[str, str] | None = None) -> MysqlServer:
    server = MysqlServer(url, GivenRunner())
    server.start()
    return server


def _given_kafka(
    bootstrap_servers: str, nodes: int = 1, settings: Mapping[str, str] | None = None
) -> KafkaBroker:
    del nodes, settings  # it is as its owner set it up
    broker = KafkaBroker(bootstrap_servers, [GivenRunner()])
    broker.start()
    return broker


def resolve_postgres(disposable: bool = False) -> Choice[PostgresFactory]:
    """Where PostgreSQL comes from; a disposable server is never a given one.

    Raises:
        ServiceMissingError: there is none; the message says what to install.
    """
    url = os.environ.get(POSTGRES_VARIABLE)
    if url and not disposable:
        where = urlsplit(url)
        start = partial(_given_postgres, url)
        return Choice(f"given, {where.hostname}:{where.port or 5432}", start)
    binaries = find_postgres_binaries()
    if _uses_container(is_installed=binaries is not None):
        return Choice("Docker", docker_postgres)
    if binaries is None:
        raise ServiceMissingError(
            "tests need PostgreSQL 15 or newer: apt-get install postgresql, "
            f"or a Docker engine, or {POSTGRES_VARIABLE}=postgresql://user@host:port"
        )
    return Choice(f"installed, {binaries}", partial(local_postgres, binaries))


def resolve_mysql(product: str, disposable: bool = False) -> Choice[MysqlFactory]:
    """Where ``mysql`` or ``mariadb`` comes from; a disposable server is never a given one.

    Raises:
        ServiceMissingError: there is none; the message says what to install.
    """
    url = os.environ.get(MYSQL_VARIABLES[product])
    if url and not disposable:
        where = urlsplit(url)
        start = partial(_given_mysql, url)
        return Choice(f"given, {where.hostname}:{where.port or 3306}", start)
    return _own_mariadb() if product == "mariadb" else _own_mysql()


def _own_mysql() -> Choice[MysqlFactory]:
    if not MYSQL.available:
        raise ServiceMissingError(
            "tests need MySQL: install micromamba, mamba or conda, which fetch it, "
            f"or {MYSQL_VARIABLES['mysql']}=mysql://user:password@host:port"
        )
    return Choice(f"{MYSQL.version} from conda-forge", local_mysql)


def _own_mariadb() -> Choice[MysqlFactory]:
    if version := os.environ.get("BRIDGE_TEST_MARIADB_VERSION"):
        return Choice(f"{version} from Debian", partial(newer_mariadb, version))
    binary = find_mariadb()
    if _uses_container(is_installed=binary is not None):
        return Choice("Docker", docker_mariadb)
    if binary is None:
        raise ServiceMissingError(
            "tests need MariaDB 10.6 or newer: apt-get install mariadb-server, "
            f"or a Docker engine, or {MYSQL_VARIABLES['mariadb']}=mysql://user:password@host:port"
        )
    return Choice(f"installed, {binary}", partial(local_mariadb, binary))


def resolve_cassandra(disposable: bool = False) -> Choice[CassandraFactory]:
    """Where Cassandra comes from; a disposable node is never a given one.

    Raises:
        ServiceMissingError: there is none; the message says what to install.
    """
    # Import the driver only for the tests that need it.
    from tests.services import cassandra  # noqa: PLC0415

    url = os.environ.get(CASSANDRA_VARIABLE)
    if url and not disposable:
        return Choice(f"given, {urlsplit(url).netloc}", partial(cassandra.given_cassandra, url))
    missing = CASSANDRA_JARS.tools_missing()
    if missing:
        raise ServiceMissingError(
            f"tests need Cassandra: install {' and '.join(missing)}, "
            f"or {CASSANDRA_VARIABLE}=cassandra://host:port"
        )
    where = f"installed, jars of {CASSANDRA_JARS.version} and Java 17"
    return Choice(where, cassandra.local_cassandra)


def resolve_kafka(disposable: bool = False) -> Choice[KafkaFactory]:
    """Where Kafka comes from; a disposable cluster is never a given one.

    Raises:
        ServiceMissingError: there is none; the message says what to install.
    """
    address = os.environ.get(KAFKA_VARIABLE)
    if address and not disposable:
        return Choice(f"given, {address}", partial(_given_kafka, address))
    missing = kafka_tools_missing()
    if _uses_container(is_installed=not missing):
        return Choice("Docker", docker_kafka)
    if missing:
        raise ServiceMissingError(
            f"tests need Kafka: install {' and '.join(missing)}, "
            f"or a Docker engine, or {KAFKA_VARIABLE}=host:port"
        )
    return Choice(f"installed, jars of {KAFKA_VERSION} and the local Java", local_kafka)


def describe_services() -> list[str]:
    """One line per service for the header of a run; starts nothing."""
    lines = []
    services: dict[str, Callable[[], Choice[Any]]] = {
        "PostgreSQL": resolve_postgres,
        "MariaDB": partial(resolve_mysql, "mariadb"),
        "MySQL": partial(resolve_mysql, "mysql"),
        "Kafka": resolve_kafka,
    }
    for name, resolve in services.items():
        try:
            lines.append(f"{name}: {resolve().description}")
        except ServiceMissingError as error:
            lines.append(f"{name}: MISSING: {error}")
    return lines
