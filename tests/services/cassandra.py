"""A Cassandra cluster for tests."""

import logging
import socket
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any, Protocol, Self
from urllib.parse import urlsplit, urlunsplit

from cassandra import ConsistencyLevel
from cassandra.cluster import (
    EXEC_PROFILE_DEFAULT,
    Cluster,
    ExecutionProfile,
    NoHostAvailable,
    Session,
)
from cassandra.policies import ConstantReconnectionPolicy, RoundRobinPolicy
from cassandra.query import tuple_factory

from tests.services.cassandra_node import cassandra_node
from tests.services.ports import ReservedPort, reserve_port
from tests.services.processes import ServerStartError, wait_until_started
from tests.services.runners import GivenRunner, Runner

__all__ = ["CassandraFactory", "CassandraServer", "driver", "given_cassandra", "local_cassandra"]

_READY_LIMIT_S = 300.0
logging.getLogger("cassandra").setLevel(logging.CRITICAL)  # it logs each attempt at a start


def driver(url: str, timeout_s: float = 60.0) -> Cluster:
    """Return an unconnected driver that uses quorum consistency. A context manager."""
    hosts, port = _addresses(url)
    profile = ExecutionProfile(
        RoundRobinPolicy(),
        consistency_level=ConsistencyLevel.LOCAL_QUORUM,
        request_timeout=timeout_s,
        row_factory=tuple_factory,
    )
    return Cluster(
        hosts,
        port,
        protocol_version=5,
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        reconnection_policy=ConstantReconnectionPolicy(0.5, max_attempts=None),
        connect_timeout=30,
        control_connection_timeout=30,
        schema_metadata_enabled=False,
    )


def _addresses(url: str) -> tuple[list[str], int]:
    parts = urlsplit(url)
    return (parts.hostname or "").split(","), parts.port or 9042


class CassandraServer:
    """Running nodes and the keyspaces that tests create on them. As a context manager it is closed.

    Nodes count from 1; without a node a method means all of them.
    """

    def __init__(
        self, base_url: str, runners: Sequence[Runner], reserved: Sequence[ReservedPort] = ()
    ) -> None:
        self._url = base_url
        self._runners = runners
        self._reserved = reserved
        self._session: Session | None = None
        self.start()

    def create_keyspace(self) -> str:
        """Create an empty keyspace of which each node has a replica; returns its URL."""
        name = f"test_{uuid.uuid4().hex[:12]}"
        replication = {"class": "SimpleStrategy", "replication_factor": len(self._runners)}
        self.run(f"CREATE KEYSPACE {name} WITH replication = {replication}")
        return urlunsplit(urlsplit(self._url)._replace(path=f"/{name}"))

    def drop_keyspace(self, url: str) -> None:
        """Drop a keyspace by its URL."""
        self.run(f"DROP KEYSPACE {urlsplit(url).path[1:]}")

    def run(self, statement: str, *params: object) -> Any:
        """Run one statement and return its rows."""
        if self._session is None:
            raise RuntimeError("the server does not run")
        return list(self._session.execute(statement, params or None))

    def start(self) -> None:
        """Start the nodes that do not run, one after the other, and wait until all serve."""
        hosts, port = _addresses(self._url)
        for runner, host in zip(self._runners, hosts, strict=False):
            _start(runner, (host, port))
        wait_until_started(self._serves, _READY_LIMIT_S, f"Cassandra serves at {self._url}")

    def stop(self) -> None:
        """Orderly shutdown."""
        for runner in self._runners:
            runner.stop()

    def kill(self, node: int | None = None) -> None:
        """Crash: SIGKILL."""
        for runner in self._chosen(node):
            runner.kill()

    @contextmanager
    def paused(self, node: int | None = None) -> Iterator[None]:
        """Frozen with open connections, for as long as the block lasts."""
        with ExitStack() as frozen:
            for runner in self._chosen(node):
                runner.pause()
                frozen.callback(runner.resume)
            yield

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._disconnect()
        for runner in self._runners:
            runner.close()
        for port in self._reserved:
            port.release()

    def _chosen(self, node: int | None) -> Sequence[Runner]:
        return self._runners if node is None else [self._runners[node - 1]]

    def _disconnect(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            session.cluster.shutdown()

    def _serves(self) -> bool:
        """Whether every node knows all the others."""
        self._disconnect()
        cluster = driver(self._url)
        try:
            self._session = session = cluster.connect(wait_for_all_pools=True)
            peers = [
                session.execute("SELECT count(tokens) FROM system.peers", host=host).one()[0]
                for host in cluster.metadata.all_hosts()
            ]
        except NoHostAvailable:
            cluster.shutdown()
            return False
        return all(known >= len(self._runners) - 1 for known in peers)


def _start(runner: Runner, address: tuple[str, int]) -> None:
    def listens() -> bool:
        if not runner.running:
            raise ServerStartError(f"Cassandra ended at start:\n{runner.log_tail()}")
        with socket.socket() as probe:
            return probe.connect_ex(address) == 0

    if not runner.running:
        runner.start()
    wait_until_started(listens, _READY_LIMIT_S, f"Cassandra listens at {address}")


class CassandraFactory(Protocol):
    """Starts a cluster."""

    def __call__(self, nodes: int = 1, *, durable: bool = False) -> CassandraServer:
        """Start one and wait until it serves; only a `durable` one may be killed."""
        ...


def given_cassandra(url: str, nodes: int = 1, *, durable: bool = False) -> CassandraServer:
    """Connect to an externally managed cluster."""
    del nodes, durable  # it is as its owner set it up
    return CassandraServer(url, [GivenRunner()])


def local_cassandra(nodes: int = 1, *, durable: bool = False) -> CassandraServer:
    """A started cluster with data of its own."""
    client, storage = reserve_port(), reserve_port()
    numbers = range(1, nodes + 1)
    runners = [
        cassandra_node(n, nodes, client.number, storage.number, durable=durable) for n in numbers
    ]
    hosts = ",".join(f"127.0.0.{n}" for n in numbers)
    return CassandraServer(f"cassandra://{hosts}:{client.number}", runners, (client, storage))
