"""Fixtures of all tests: shared servers, disposable servers, fresh names."""

import gc
import logging
import os
import signal
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing
from functools import cache
from typing import TYPE_CHECKING, TypeVar

import hypothesis
import pytest

from tests.services import (
    KafkaBroker,
    KafkaFactory,
    MysqlFactory,
    MysqlServer,
    PostgresFactory,
    PostgresServer,
    ServiceMissingError,
    describe_services,
    resolve_cassandra,
    resolve_kafka,
    resolve_mysql,
    resolve_postgres,
)
from tests.services.mysql import READABLE_LOG
from tests.services.pgbouncer import PgBouncer
from tests.services.shared_kafka import offer_to_workers, shared_broker

if TYPE_CHECKING:
    from tests.services.cassandra import CassandraServer
    from tests.services.dynamodb import DynamodbServer
    from tests.services.mongodb import MongodbServer
    from tests.services.s3 import S3Server

T = TypeVar("T")

pytest_plugins = ["tests.tiers"]


# Ignored in a run that a shell has put into the background, it would be so in all processes that
# tests start and interrupt.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Java servers of tests live too briefly for the optimising compiler to earn what it costs, and
# spend much of their start on checking their own classes.
os.environ.setdefault(
    "JDK_JAVA_OPTIONS",
    "-XX:TieredStopAtLevel=1 -XX:-UsePerfData "
    "-XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote",
)

# No time limits for properties: the machine may be busy with servers. The parent is named, or it
# would be another one where `CI` is set, one that does not go with `--hypothesis-seed`.
hypothesis.settings.register_profile(
    "patient",
    hypothesis.settings.get_profile("default"),
    deadline=None,
    suppress_health_check=[hypothesis.HealthCheck.too_slow],
)
hypothesis.settings.load_profile("patient")

_SHARED_POSTGRES = {
    # What it holds and reads in the background would count in tests of sizes and of plans.
    "autovacuum": "off",
    # This server is never killed, and each test makes and drops a database on it.
    "fsync": "off",
}

_DEAR_SERVERS = ("cassandra", "fragile_kafka")


def pytest_configure(config: pytest.Config) -> None:
    """Share one Kafka broker between xdist workers.

    Each worker keeps its own PostgreSQL and MariaDB. They start in a second or two, and open
    transactions, replication slots and the binary log are visible to every database on a server.
    """
    if config.getoption("numprocesses", None) and not hasattr(config, "workerinput"):
        offer = ExitStack()
        offer.enter_context(offer_to_workers())
        config.add_cleanup(offer.close)


def pytest_report_header() -> list[str]:
    """Say which servers this run uses."""
    return describe_services()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """One worker takes a whole file; and one all tests of a server that is dear to start."""
    for item in items:
        dear = (name for name in _DEAR_SERVERS if name in item.fixturenames)
        item.add_marker(pytest.mark.xdist_group(next(dear, item.nodeid.partition("::")[0])))


def pytest_collection_finish() -> None:
    """Spare each later search for garbage the walk over all modules and tests."""
    gc.freeze()


def _or_fail(resolve: Callable[[], T]) -> T:
    try:
        return resolve()
    except ServiceMissingError as error:
        pytest.fail(str(error), pytrace=False)


@pytest.fixture(autouse=True)
def _own_logging() -> Iterator[None]:
    """Commands that run in this process set up logging; that ends with the test."""
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    yield
    root.handlers[:] = handlers
    root.setLevel(level)
    logging.getLogger("bridge").setLevel(logging.NOTSET)
    logging.captureWarnings(False)


@pytest.fixture(scope="session")
def postgres() -> Iterator[PostgresServer]:
    """The PostgreSQL server that tests share. To break a server, take `private_postgres`."""
    with _or_fail(resolve_postgres).start(_SHARED_POSTGRES) as server:
        yield server


@pytest.fixture(scope="session")
def cassandra() -> "Iterator[CassandraServer]":
    """The Cassandra node that tests share."""
    with _or_fail(resolve_cassandra).start() as server, pytest.MonkeyPatch.context() as patch:
        # On a busy machine the node stands still for longer than a relay would wait for it.
        patch.setattr("bridge.journals.cassandra.session._CONNECT_S", 30.0)
        patch.setattr("bridge.journals.cassandra.session._REQUEST_S", 30.0)
        yield server


@pytest.fixture(scope="session")
def aws_credentials() -> Iterator[None]:
    """Those that the tests' servers take are in the environment."""
    # The driver is loaded by the tests that need it only.
    from tests.services.dynamodb import CREDENTIALS  # noqa: PLC0415

    with pytest.MonkeyPatch.context() as environment:
        for name, value in CREDENTIALS.items():
            environment.setenv(name, value)
        yield


@pytest.fixture(scope="session")
def s3(dynamodb: "DynamodbServer") -> "S3Server":
    """Object storage as moto plays it, in the process that plays DynamoDB."""
    from tests.services.s3 import S3Server  # noqa: PLC0415

    return S3Server(dynamodb.endpoint)


@pytest.fixture(scope="session")
def seaweedfs(aws_credentials: None) -> "Iterator[S3Server]":  # noqa: ARG001
    """The real object storage that slow tests share."""
    from tests.services.s3 import local_seaweedfs  # noqa: PLC0415

    with local_seaweedfs() as server:
        yield server


@pytest.fixture(params=["s3", pytest.param("seaweedfs", marks=pytest.mark.slow)])
def object_storage(request: pytest.FixtureRequest) -> "S3Server":
    """Each of the two."""
    server: S3Server = request.getfixturevalue(request.param)
    return server


@pytest.fixture(scope="session")
def dynamodb(aws_credentials: None) -> "Iterator[DynamodbServer]":  # noqa: ARG001
    """The server that tests share in place of DynamoDB."""
    from tests.services.dynamodb import DynamodbServer  # noqa: PLC0415

    with DynamodbServer() as server:
        yield server


@pytest.fixture(scope="session")
def mongodb() -> "Iterator[MongodbServer]":
    """The replica set that tests share."""
    # Its driver is loaded by the tests that need it only.
    from tests.services.mongodb import MongodbServer, local_mongodb  # noqa: PLC0415

    url = os.environ.get("BRIDGE_TEST_MONGODB")
    with MongodbServer(url) if url else local_mongodb() as server:
        yield server


@pytest.fixture
def mongodb_url(mongodb: "MongodbServer") -> Iterator[str]:
    """Address of a fresh, empty database on the shared server; dropped after the test."""
    with mongodb.scratch_url() as url:
        yield url


@pytest.fixture(scope="session")
def kafka() -> Iterator[KafkaBroker]:
    """The Kafka broker that tests share. To break a broker, take `private_kafka`."""
    with _or_fail(shared_broker) as broker:
        yield broker


@pytest.fixture
def database_url(postgres: PostgresServer) -> Iterator[str]:
    """Address of a fresh, empty database on the shared server; dropped after the test."""
    url = postgres.create_database()
    yield url
    postgres.drop_database(url)


@pytest.fixture(scope="session")
def pgbouncer(postgres: PostgresServer) -> Iterator[PgBouncer]:
    """A pooler in transaction mode in front of the shared PostgreSQL server."""
    with closing(_or_fail(lambda: PgBouncer(postgres))) as pooler:
        yield pooler


@pytest.fixture
def pooled_url(pgbouncer: PgBouncer, database_url: str) -> str:
    """The URL of the database `database_url` through that pooler."""
    return pgbouncer.url(database_url)


@pytest.fixture
def cassandra_url(cassandra: "CassandraServer") -> Iterator[str]:
    """Address of a fresh, empty keyspace on the shared node; dropped after the test."""
    url = cassandra.create_keyspace()
    yield url
    cassandra.drop_keyspace(url)


@pytest.fixture(params=["mariadb", pytest.param("mysql", marks=pytest.mark.slow)])
def mysql_product(request: pytest.FixtureRequest) -> str:
    """Whatever takes a server of the MySQL family runs on both, unless it parametrizes this."""
    return str(request.param)


@pytest.fixture(scope="session")
def shared_mysql() -> Iterator[Callable[..., MysqlServer]]:
    """Gives the one server of a product with some settings; it is started at first use."""
    with ExitStack() as servers:

        @cache
        def server(product: str, **settings: str) -> MysqlServer:
            choice = _or_fail(lambda: resolve_mysql(product, disposable=bool(settings)))
            return servers.enter_context(choice.start(settings))

        yield server


@pytest.fixture
def mysql(shared_mysql: Callable[..., MysqlServer], mysql_product: str) -> MysqlServer:
    """The MariaDB or MySQL server that tests share. To break a server, take `private_mysql`."""
    return shared_mysql(mysql_product)


@pytest.fixture
def mysql_database(shared_mysql: Callable[..., MysqlServer]) -> Iterator[Callable[..., str]]:
    """Gives addresses of fresh databases, on a server of `shared_mysql`; dropped after the test."""
    with ExitStack() as databases:

        def create(product: str, **settings: str) -> str:
            server = shared_mysql(product, **settings)
            url = server.create_database()
            databases.callback(server.drop_database, url)
            return url

        yield create


@pytest.fixture
def mysql_url(mysql_database: Callable[..., str], mysql_product: str) -> str:
    """Address of a fresh, empty database on the server `mysql`."""
    return mysql_database(mysql_product)


@pytest.fixture
def logging_mysql(shared_mysql: Callable[..., MysqlServer], mysql_product: str) -> MysqlServer:
    """A server whose binary log can be read, changed and reset."""
    return shared_mysql(mysql_product, **READABLE_LOG)


@pytest.fixture
def logged_url(mysql_database: Callable[..., str], mysql_product: str) -> str:
    """Address of a fresh, empty database on that server."""
    return mysql_database(mysql_product, **READABLE_LOG)


@pytest.fixture
def app(request: pytest.FixtureRequest) -> Iterator[str]:
    """A fresh app name: topics and transactional ids below it belong to one test."""
    name = f"app-{uuid.uuid4().hex[:10]}"
    broker = request.getfixturevalue("kafka") if "kafka" in request.fixturenames else None
    yield name
    if broker is not None:
        broker.delete_topics(prefix=name)


@pytest.fixture
def private_postgres() -> Iterator[PostgresFactory]:
    """Starts PostgreSQL servers of the test's own, closed after it."""
    with ExitStack() as servers:

        def start(settings: Mapping[str, str] | None = None) -> PostgresServer:
            choice = _or_fail(lambda: resolve_postgres(disposable=True))
            server = choice.start(settings)
            servers.callback(server.close)
            return server

        yield start


@pytest.fixture
def private_mysql(mysql_product: str) -> Iterator[MysqlFactory]:
    """Starts MariaDB or MySQL servers of the test's own, closed after it."""
    with ExitStack() as servers:

        def start(settings: Mapping[str, str] | None = None) -> MysqlServer:
            choice = _or_fail(lambda: resolve_mysql(mysql_product, disposable=True))
            server = choice.start(settings)
            servers.callback(server.close)
            return server

        yield start


@pytest.fixture
def private_kafka() -> Iterator[KafkaFactory]:
    """Starts Kafka clusters of the test's own, closed after it."""
    with ExitStack() as clusters:

        def start(nodes: int = 1, settings: Mapping[str, str] | None = None) -> KafkaBroker:
            choice = _or_fail(lambda: resolve_kafka(disposable=True))
            broker = choice.start(nodes, settings)
            clusters.callback(broker.close)
            return broker

        yield start
