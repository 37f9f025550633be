"""Debezium's connectors on a Kafka Connect worker."""

import json
import signal
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from http.client import HTTPConnection
from typing import Any
from urllib.parse import SplitResult, unquote, urlsplit

import psycopg

from tests.services.kafka_jars import kafka_jars
from tests.services.maven import ServerJars
from tests.services.ports import reserve_port
from tests.services.processes import (
    ProcessRunner,
    ServerStartError,
    scratch_folder,
    wait_until_started,
)
from tests.waiting import wait_until

__all__ = [
    "AVRO_CONVERTER_PLUGIN",
    "MARIADB_PLUGIN",
    "MYSQL_PLUGIN",
    "POSTGRES_PLUGIN",
    "ConnectWorker",
    "connect_worker",
    "exactly_once_worker",
    "mariadb_outbox_connector",
    "outbox_connector",
]

AVRO_CONVERTER_PLUGIN = ServerJars("avro-converter")
POSTGRES_PLUGIN = ServerJars("debezium")
MARIADB_PLUGIN = ServerJars("debezium-mariadb")
MYSQL_PLUGIN = ServerJars("debezium-mysql")
"""Only slow tests and the benchmark use these two."""

_LIMIT_S = 120.0
_HEAP = ("-Xms128m", "-Xmx768m", "-XX:+UseSerialGC")
_JSON_CONVERTER = "org.apache.kafka.connect.json.JsonConverter"
_ROUTING = {
    "poll.interval.ms": "50",
    "statistics.metrics.enabled": "false",
    "transforms": "outbox",
    "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
}
_LOG4J = """\
status=error
rootLogger.level=error
rootLogger.appenderRef.c.ref=C
appender.c.type=Console
appender.c.name=C
appender.c.layout.type=PatternLayout
appender.c.layout.pattern=%d %p %c %m%n%ex{8}
"""


def outbox_connector(database_url: str, options: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the configuration of a connector that routes the table ``public.outbox``.

    The router is the transform ``outbox``. The connector has its own slot and publication, and
    creates no topics unless `options` has ``topic.creation.*``.
    """
    url = urlsplit(database_url)
    unique = f"dbz_{uuid.uuid4().hex[:10]}"
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        **_login(url, 5432, "postgres"),
        "database.dbname": url.path.removeprefix("/"),
        "topic.prefix": unique,
        "plugin.name": "pgoutput",
        "slot.name": unique,
        "publication.name": unique,
        "publication.autocreate.mode": "filtered",
        "table.include.list": "public.outbox",
        **_ROUTING,
        **(options or {}),
    }


def mariadb_outbox_connector(database_url: str, options: Mapping[str, str]) -> dict[str, str]:
    """Return the same for MariaDB; `options` names the table. The schema history is a file."""
    url = urlsplit(database_url)
    unique = f"dbz_{uuid.uuid4().hex[:10]}"
    return {
        "connector.class": "io.debezium.connector.mariadb.MariaDbConnector",
        **_login(url, 3306, "root"),
        "database.include.list": url.path.removeprefix("/"),
        "database.server.id": "1000",
        "topic.prefix": unique,
        "include.schema.changes": "false",
        "schema.history.internal": "io.debezium.storage.file.history.FileSchemaHistory",
        "schema.history.internal.file.filename": f"{unique}.history",
        **_ROUTING,
        **options,
    }


def _login(url: SplitResult, default_port: int, default_user: str) -> dict[str, str]:
    return {
        "database.hostname": url.hostname or "127.0.0.1",
        "database.port": str(url.port or default_port),
        "database.user": unquote(url.username or default_user),
        "database.password": unquote(url.password or ""),
    }


class ConnectWorker:
    """A running worker. Its converters are Kafka's defaults: JsonConverter, with schemas."""

    def __init__(self, runner: ProcessRunner, port: int) -> None:
        self._runner = runner
        self._port = port

    @property
    def pid(self) -> int:
        """The process id of the JVM."""
        return self._runner.pid

    def start_connector(self, name: str, config: Mapping[str, str]) -> None:
        """Create a connector, or recreate one at its stored offset. See `wait_until_streaming`."""
        self._request("PUT", f"/connectors/{name}/config", config)

    def wait_until_streaming(self, name: str, database_url: str) -> None:
        """Wait until the connector has finished its snapshot and reads its replication slot."""
        slot = self._request("GET", f"/connectors/{name}/config")["slot.name"]
        query = (
            "SELECT 1 FROM pg_replication_slots s JOIN pg_stat_replication r"
            " ON r.pid = s.active_pid WHERE s.slot_name = %s AND r.state = 'streaming'"
        )
        with psycopg.connect(database_url, autocommit=True) as connection:

            def streaming() -> object:
                self.require_healthy(name)
                return connection.execute(query, (slot,)).fetchone()

            wait_until(streaming, _LIMIT_S, f"connector {name} streams")

    def require_healthy(self, name: str) -> None:
        """Raise `AssertionError` with the stack trace if the connector or its task has failed."""
        status = self._request("GET", f"/connectors/{name}/status")
        for part in (status["connector"], *status["tasks"]):
            if part["state"] == "FAILED":
                raise AssertionError(f"connector {name} failed:\n{part.get('trace')}")

    def stop_connector(self, name: str) -> None:
        """Delete a connector in an orderly way. Its offset and its replication slot remain."""
        self._request("DELETE", f"/connectors/{name}")

    def suspend_connector(self, name: str) -> None:
        """Shut down a connector's task and wait for that. The connector and its offset remain."""
        self._request("PUT", f"/connectors/{name}/stop")

        def stopped() -> bool:
            status = self._request("GET", f"/connectors/{name}/status")
            return status["connector"]["state"] == "STOPPED" and not status["tasks"]

        wait_until(stopped, _LIMIT_S, f"connector {name} stops")

    def resume_connector(self, name: str) -> None:
        """Undo `suspend_connector`, without waiting for the task."""
        self._request("PUT", f"/connectors/{name}/resume")

    def kill(self) -> None:
        """Crash the worker: SIGKILL."""
        self._runner.kill()

    def start(self) -> None:
        """Start the worker, without connectors, and wait until it serves."""
        self._runner.start()
        wait_until_started(self._serves, _LIMIT_S, f"Kafka Connect on port {self._port}")

    def _serves(self) -> bool:
        if not self._runner.running:
            raise ServerStartError(f"Kafka Connect ended at start:\n{self._runner.log_tail()}")
        try:
            self._request("GET", "/health")
        except OSError, RuntimeError:
            return False
        return True

    def _request(self, method: str, path: str, body: Mapping[str, str] | None = None) -> Any:
        connection = HTTPConnection("127.0.0.1", self._port, timeout=_LIMIT_S)
        try:
            data = None if body is None else json.dumps(dict(body))
            connection.request(method, path, data, {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {response.status} {text}")
        return json.loads(text) if text else None


@contextmanager
def connect_worker(
    bootstrap_servers: str, plugins: Sequence[ServerJars] = (POSTGRES_PLUGIN,)
) -> Iterator[ConnectWorker]:
    """Run a small stand-alone worker."""
    properties = {"offset.storage.file.filename": "offsets", "offset.flush.interval.ms": "1000"}
    with _worker("ConnectStandalone", bootstrap_servers, plugins, _HEAP, properties) as run:
        yield run


@contextmanager
def exactly_once_worker(
    bootstrap_servers: str, plugin: ServerJars, java_options: Sequence[str]
) -> Iterator[ConnectWorker]:
    """Run a worker in distributed mode, which exactly-once source connectors need."""
    group = f"connect-{uuid.uuid4().hex[:10]}"
    properties = {
        "group.id": group,
        "exactly.once.source.support": "enabled",
        "offset.storage.partitions": "1",
        "status.storage.partitions": "1",
    }
    for store in ("config", "offset", "status"):
        properties[f"{store}.storage.topic"] = f"{group}-{store}"
        properties[f"{store}.storage.replication.factor"] = "-1"  # the broker's default
    with _worker(
        "ConnectDistributed", bootstrap_servers, [plugin], java_options, properties
    ) as run:
        yield run


@contextmanager
def _worker(
    main_class: str,
    bootstrap_servers: str,
    plugins: Sequence[ServerJars],
    java_options: Sequence[str],
    more_properties: Mapping[str, str],
) -> Iterator[ConnectWorker]:
    """Run a worker in a scratch folder. Kafka's jars include Kafka Connect."""
    plugin_jars, jars = [plugin.folder() for plugin in plugins], kafka_jars()
    folder = scratch_folder("kafka-connect")
    (folder / "plugins").mkdir()
    for number, libraries in enumerate(plugin_jars):
        (folder / "plugins" / str(number)).symlink_to(libraries)
    port = reserve_port()
    properties = {
        "bootstrap.servers": bootstrap_servers,
        "listeners": f"http://127.0.0.1:{port.number}",
        "plugin.path": folder / "plugins",
        # Scanning every class takes many seconds, but the converter has no manifest.
        "plugin.discovery": "only_scan" if AVRO_CONVERTER_PLUGIN in plugins else "service_load",
        "key.converter": _JSON_CONVERTER,
        "value.converter": _JSON_CONVERTER,
        **more_properties,
    }
    (folder / "worker.properties").write_text("".join(f"{k}={v}\n" for k, v in properties.items()))
    (folder / "log4j2.properties").write_text(_LOG4J)
    command = [
        *("java", *java_options, f"-Dlog4j2.configurationFile={folder}/log4j2.properties"),
        *("-cp", f"{jars}/*", f"org.apache.kafka.connect.cli.{main_class}"),
        str(folder / "worker.properties"),
    ]
    runner = ProcessRunner(command, folder, stop_signal=signal.SIGTERM)
    try:
        worker = ConnectWorker(runner, port.number)
        worker.start()
        yield worker
    finally:
        runner.close()
        port.release()
