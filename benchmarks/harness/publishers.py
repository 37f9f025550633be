"""bridge and Debezium behind one interface."""

import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from ruamel.yaml import YAML

from benchmarks.harness.outbox import Workload
from benchmarks.harness.servers import MARIADB, MYSQL, POSTGRES
from tests.hostile.relays import Bridge, Relay
from tests.services.debezium import (
    MARIADB_PLUGIN,
    MYSQL_PLUGIN,
    POSTGRES_PLUGIN,
    ConnectWorker,
    exactly_once_worker,
    mariadb_outbox_connector,
    outbox_connector,
)
from tests.services.mysql import database_of

__all__ = [
    "Deploy",
    "Pipeline",
    "Publisher",
    "deploy_bridge",
    "deploy_debezium",
    "start_worker",
]

_JAVA_OPTIONS = ("-Xms256m", "-Xmx1g", "-XX:+UseG1GC")
_STRING_CONVERTER = "org.apache.kafka.connect.storage.StringConverter"
_DEBEZIUM_OPTIONS = {
    "exactly.once.support": "required",
    "max.batch.size": "8192",
    "max.queue.size": "32768",
    "poll.interval.ms": "5",
    "producer.override.linger.ms": "5",
    "producer.override.batch.size": "262144",
    "key.converter": _STRING_CONVERTER,
    "value.converter": _STRING_CONVERTER,
}
_ROUTER_KEYS = ("table.field.event.id", "table.field.event.key", "route.by.field")


@dataclass(frozen=True)
class Pipeline:
    """A database with an outbox table, whose rows go to the topics ``{name}.{tag}``."""

    name: str
    url: str
    bootstrap_servers: str
    workload: Workload


class Publisher(Protocol):
    """Publishes a pipeline's rows exactly once."""

    @property
    def pid(self) -> int:
        """The process that does the work."""
        ...

    def start(self) -> None:
        """Start or resume publishing, without waiting."""
        ...

    def stop(self) -> None:
        """Stop in an orderly way, and wait for that."""
        ...

    def check(self) -> None:
        """Raise an error with the cause if publishing has failed."""
        ...


Deploy = Callable[[Pipeline], AbstractContextManager[Publisher]]
"""Sets up a publisher that is not started yet, and removes it after the block."""


class _RelayProcess:
    def __init__(self, command: Bridge) -> None:
        self._command = command
        self._relay: Relay | None = None

    @property
    def pid(self) -> int:
        return self._running().pid

    def start(self) -> None:
        self._relay = Relay(self._command)

    def stop(self) -> None:
        relay, self._relay = self._relay, None
        if relay is not None:
            with relay:
                relay.terminate()

    def check(self) -> None:
        self._running().check_alive()

    def _running(self) -> Relay:
        if self._relay is None:
            raise RuntimeError("the relay is not started")
        return self._relay


@contextmanager
def deploy_bridge(
    journal: Mapping[str, object], pipeline: Pipeline, shards: int = 1, checkout: Path | None = None
) -> Iterator[Publisher]:
    """Run `bridge init`. Settings other than the journal's keys and `shards` are the defaults.

    Args:
        checkout: has the code to run, unless that is ours.
    """
    workload = pipeline.workload
    journal = {"accept_risks": ["unordered-backfill"], **journal}  # Debezium's table has no order
    config = {
        "app": pipeline.name,
        "kafka": {"bootstrap_servers": pipeline.bootstrap_servers},
        "journals": {"orders": {"url": pipeline.url, "layout": workload.layout, **journal}},
        "topics": {"partitions": workload.partitions},
        "relay": {"shards": shards},
    }
    with tempfile.TemporaryDirectory() as folder:
        command = Bridge(Path(folder, "bridge.yaml"), Path(folder, "relay.log"), checkout)
        YAML(typ="safe").dump(config, command.config)
        (command.run if checkout else command.call)("init")
        relay = _RelayProcess(command)
        try:
            yield relay
        finally:
            relay.stop()


class _Connector:
    def __init__(self, worker: ConnectWorker, name: str, config: Mapping[str, str]) -> None:
        self._worker = worker
        self._name = name
        self._config = config
        self._created = False

    @property
    def pid(self) -> int:
        return self._worker.pid

    def start(self) -> None:
        if self._created:
            self._worker.resume_connector(self._name)
        else:
            self._worker.start_connector(self._name, self._config)
            self._created = True

    def stop(self) -> None:
        self._worker.suspend_connector(self._name)

    def check(self) -> None:
        self._worker.require_healthy(self._name)


def start_worker(product: str, bootstrap_servers: str) -> AbstractContextManager[ConnectWorker]:
    """Run a Kafka Connect worker with Debezium's connector for a database product."""
    plugin = {POSTGRES: POSTGRES_PLUGIN, MARIADB: MARIADB_PLUGIN, MYSQL: MYSQL_PLUGIN}[product]
    return exactly_once_worker(bootstrap_servers, plugin, _JAVA_OPTIONS)


@contextmanager
def deploy_debezium(worker: ConnectWorker, product: str, pipeline: Pipeline) -> Iterator[Publisher]:
    """Configure a tuned connector with the outbox event router."""
    on_postgres, workload = product == POSTGRES, pipeline.workload
    schema = "public" if on_postgres else database_of(pipeline.url)
    routed = zip(_ROUTER_KEYS, workload.routed, strict=True)
    options = {
        **_DEBEZIUM_OPTIONS,
        **{f"transforms.outbox.{key}": column for key, column in routed},
        "table.include.list": f"{schema}.{workload.table}",
        "transforms.outbox.route.topic.replacement": f"{pipeline.name}.${{routedByValue}}",
    }
    if product == MYSQL:
        options["connector.class"] = "io.debezium.connector.mysql.MySqlConnector"
    config = (outbox_connector if on_postgres else mariadb_outbox_connector)(pipeline.url, options)
    connector = _Connector(worker, pipeline.name, config)
    yield connector
    connector.stop()
    worker.stop_connector(pipeline.name)
