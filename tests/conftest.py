"""Fixtures of all tests: shared servers, disposable servers, fresh names."""

import gc
import logging
import os
import signal
import sys
import uuid
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import ExitStack, closing
from functools import cache
from typing import TYPE_CHECKING
from unittest.mock import patch

import hypothesis
import pytest

from bridge.kafka.client.deadline import restore_waits
from tests.docs.guarantees import named_tests
from tests.hostile.relays import QUICK_RELAY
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
from tests.services.apicurio import Apicurio, local_apicurio
from tests.services.mysql import READABLE_LOG
from tests.services.pgbouncer import PgBouncer
from tests.services.shared_kafka import offer_to_workers, shared_broker

if TYPE_CHECKING:
    from tests.services.cassandra import CassandraServer
    from tests.services.dynamodb import DynamodbServer
    from tests.services.mongodb import MongodbServer
    from tests.services.s3 import S3Server


pytest_plugins = ["tests.tiers"]


# A shell ignores this signal in background jobs, and every process that tests start and interrupt
# would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Java test servers are too short-lived for the optimising compiler to pay off, and spend much of
# their startup verifying their own classes.
os.environ.setdefault(
    "JDK_JAVA_OPTIONS",
    "-XX:TieredStopAtLevel=1 -XX:-UsePerfData "
    "-XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote",
)

# No Hypothesis deadlines: the machine may be busy with servers. The parent profile is explicit
# because the default under `CI` is incompatible with `--hypothesis-seed`.
hypothesis.settings.register_profile(
    "patient",
    hypothesis.settings.get_profile("default"),
    deadline=None,
    suppress_health_check=[hypothesis.HealthCheck.too_slow],
)
hypothesis.settings.load_profile("patient")

_SHARED_POSTGRES = {
    # Its background locks and reads would affect tests of sizes and query plans.
    "autovacuum": "off",
    # This server is never killed, and each test creates and drops a database on it.
    "fsync": "off",
}

_DEAR_SERVERS = ("apicurio", "cassandra", "fragile_kafka")
# Each of these tests starts a cluster. Two at once starve every other test on two cores.
_CLUSTER_TESTS = ("tests/chaos/", "tests/failover/", "tests/integration/test_cassandra_cluster.py")
_WITH_OWN_BROKERS = ("tests/chaos/test_chaos.py", "tests/integration/test_missing_markers.py")

# These have few and long tests. At their place in the alphabet they would end after all others.
_FIRST = ("tests/simulation/", "tests/upgrade/")

_THREADS_IN_USE = pytest.StashKey[int]()
_SPARE_THREADS = 50
"""Those of about a dozen Kafka clients; a complete collection is too slow for every test."""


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
    """Group tests on one worker by file, or by server if that is expensive to start."""
    items.sort(key=lambda item: not item.nodeid.startswith(_FIRST))
    for item in items:
        file = item.nodeid.partition("::")[0]
        dear = (name for name in _DEAR_SERVERS if name in item.fixturenames)
        group = next(dear, "clusters" if file.startswith(_CLUSTER_TESTS) else file)
        is_mutation = file.startswith("tests/simulation/") and item.get_closest_marker("extended")
        is_hint = file == "tests/hints/test_hints.py" and item.get_closest_marker("slow")
        if not (is_mutation or is_hint):  # these would keep one worker busy long after the others
            item.add_marker(pytest.mark.xdist_group(group))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return _skipped_without_cassandra((yield))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    return _skipped_without_cassandra((yield))


def _skipped_without_cassandra(report):
    """On Python 3.15, skip what imports cassandra-driver, which has no wheels for it."""
    if sys.version_info >= (3, 15) and "No module named 'cassandra'" in report.longreprtext:
        report.outcome, report.longrepr = "skipped", (report.nodeid, 1, "needs cassandra-driver")
    return report


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector off the modules and tests, which live until the end."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Function) -> Generator[None, object, object]:
    """Destroy the Kafka clients that tests have dropped, which garbage cycles keep alive.

    They would load the shared broker, or retry a test's own at the cost of a core.
    """
    result = yield
    if "kafka" in item.fixturenames:
        gc.collect()
    own_brokers = "private_kafka" in item.fixturenames or item.nodeid.startswith(_WITH_OWN_BROKERS)
    if own_brokers or _threads() > item.config.stash.get(_THREADS_IN_USE, 0) + _SPARE_THREADS:
        gc.unfreeze()  # a relay in this process may have frozen them
        gc.collect()
        gc.freeze()
        item.config.stash[_THREADS_IN_USE] = _threads()
    return result


def _threads() -> int:
    """Count the threads, including those of C libraries; 0 on systems other than Linux."""
    return len(os.listdir("/proc/self/task")) if sys.platform == "linux" else 0


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, object, object]:
    """Remove the signal handlers of in-process commands, while the test's servers still run.

    A handler keeps its relay's clients alive, and a later test would have to wait for their end.
    """
    handlers = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT)}
    try:
        return (yield)
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def _or_fail[T](resolve: Callable[[], T]) -> T:
    try:
        return resolve()
    except ServiceMissingError as error:
        pytest.fail(str(error), pytrace=False)


@pytest.fixture(autouse=True)
def _defaults_for_guarantees(request: pytest.FixtureRequest) -> Iterator[None]:
    """Give the relay its default settings in the tests that the testing page names."""
    is_named = request.node.nodeid.partition("@")[0] in named_tests()  # "@" and xdist's group
    with patch.dict(QUICK_RELAY, clear=is_named):
        yield


@pytest.fixture(autouse=True)
def _own_waits() -> Iterator[None]:
    """Undo a request to stop, which would shorten the waits on Kafka of every later test."""
    yield
    restore_waits()


@pytest.fixture(autouse=True)
def _own_logging() -> Iterator[None]:
    """Reset the logging that in-process commands set up, after each test."""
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
def _apicurio_process() -> Iterator[Apicurio]:
    with local_apicurio() as registry:
        yield registry


@pytest.fixture
def apicurio(_apicurio_process: Apicurio) -> Apicurio:
    """The schema registry that tests share. A test may kill it; the next one starts it again."""
    _apicurio_process.start()
    return _apicurio_process


@pytest.fixture(scope="session")
def cassandra() -> Iterator[CassandraServer]:
    """The Cassandra node that tests share."""
    with _or_fail(resolve_cassandra).start() as server, pytest.MonkeyPatch.context() as patch:
        # On a busy machine the node stalls for longer than a relay would wait.
        patch.setattr("bridge.journals.cassandra.session._CONNECT_S", 30.0)
        patch.setattr("bridge.journals.cassandra.session._REQUEST_S", 30.0)
        yield server


@pytest.fixture(scope="session")
def aws_credentials() -> Iterator[None]:
    """Put the test servers' credentials into the environment."""
    # Import the driver only for the tests that need it.
    from tests.services.dynamodb import CREDENTIALS  # noqa: PLC0415

    with pytest.MonkeyPatch.context() as environment:
        for name, value in CREDENTIALS.items():
            environment.setenv(name, value)
        yield


@pytest.fixture(scope="session")
def s3(dynamodb: DynamodbServer) -> S3Server:
    """S3 emulated by moto, in the process that emulates DynamoDB."""
    from tests.services.s3 import S3Server  # noqa: PLC0415

    return S3Server(dynamodb.endpoint)


@pytest.fixture(scope="session")
def seaweedfs(aws_credentials: None) -> Iterator[S3Server]:  # noqa: ARG001
    """The real object storage that slow tests share."""
    from tests.services.s3 import local_seaweedfs  # noqa: PLC0415

    with local_seaweedfs() as server:
        yield server


@pytest.fixture(params=["s3", pytest.param("seaweedfs", marks=pytest.mark.slow)])
def object_storage(request: pytest.FixtureRequest) -> S3Server:
    """Each of the two S3 servers."""
    server: S3Server = request.getfixturevalue(request.param)
    return server


@pytest.fixture(scope="session")
def dynamodb(aws_credentials: None) -> Iterator[DynamodbServer]:  # noqa: ARG001
    """The server that tests share in place of DynamoDB."""
    from tests.services.dynamodb import DynamodbServer  # noqa: PLC0415

    with DynamodbServer() as server:
        yield server


@pytest.fixture(scope="session")
def mongodb() -> Iterator[MongodbServer]:
    """The replica set that tests share."""
    # Import the driver only for the tests that need it.
    from tests.services.mongodb import MongodbServer, local_mongodb  # noqa: PLC0415

    url = os.environ.get("BRIDGE_TEST_MONGODB")
    with MongodbServer(url) if url else local_mongodb() as server:
        yield server


@pytest.fixture
def mongodb_url(mongodb: MongodbServer) -> Iterator[str]:
    """URL of a fresh, empty database on the shared server; dropped after the test."""
    with mongodb.scratch_url() as url:
        yield url


@pytest.fixture(scope="session")
def kafka() -> Iterator[KafkaBroker]:
    """The Kafka broker that tests share. To break a broker, take `private_kafka`."""
    with _or_fail(shared_broker) as broker:
        yield broker


@pytest.fixture
def database_url(postgres: PostgresServer) -> Iterator[str]:
    """URL of a fresh, empty database on the shared server; dropped after the test."""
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
def cassandra_url(cassandra: CassandraServer) -> Iterator[str]:
    """URL of a fresh, empty keyspace on the shared node; dropped after the test."""
    url = cassandra.create_keyspace()
    yield url
    cassandra.drop_keyspace(url)


@pytest.fixture(params=["mariadb", pytest.param("mysql", marks=pytest.mark.slow)])
def mysql_product(request: pytest.FixtureRequest) -> str:
    """Run each MySQL-family test on both products, unless it parametrizes this fixture."""
    return str(request.param)


@pytest.fixture(scope="session")
def shared_mysql() -> Iterator[Callable[..., MysqlServer]]:
    """Return a function that gives the shared server for a product and settings, started lazily."""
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
    """Return a factory for fresh databases on a `shared_mysql` server; dropped after the test."""
    with ExitStack() as databases:

        def create(product: str, **settings: str) -> str:
            server = shared_mysql(product, **settings)
            url = server.create_database()
            databases.callback(server.drop_database, url)
            return url

        yield create


@pytest.fixture
def mysql_url(mysql_database: Callable[..., str], mysql_product: str) -> str:
    """URL of a fresh, empty database on the server `mysql`."""
    return mysql_database(mysql_product)


@pytest.fixture
def logging_mysql(shared_mysql: Callable[..., MysqlServer], mysql_product: str) -> MysqlServer:
    """A server whose binary log can be read, changed and reset."""
    return shared_mysql(mysql_product, **READABLE_LOG)


@pytest.fixture
def logged_url(mysql_database: Callable[..., str], mysql_product: str) -> str:
    """URL of a fresh, empty database on that server."""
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
