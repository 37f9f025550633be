"""A real schema registry: Apicurio, through its Confluent-compatible API."""

import shutil
import signal
import tarfile
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

from tests.services.maven import ServerJars
from tests.services.ports import reserve_port
from tests.services.processes import (
    ProcessRunner,
    ServerStartError,
    scratch_folder,
    wait_until_started,
)

__all__ = ["Apicurio", "local_apicurio"]

_DISTRIBUTION = ServerJars("apicurio")
_READY_LIMIT_S = 150.0
_RESPONSE_LIMIT_S = 30


class Apicurio:
    """A registry that keeps its schemas in a file, and checks backward compatibility.

    Attributes:
        url: the value for ``schema_registry.url``.
    """

    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}/apis/ccompat/v7"
        folder = scratch_folder("apicurio")
        self._data = folder / "data"
        with tarfile.open(next(_DISTRIBUTION.folder().glob("*.tar.gz"))) as archive:
            archive.extractall(folder)
        settings = {
            "quarkus.http.host": "127.0.0.1",
            "quarkus.http.port": port,
            # The management port cannot be turned off after the build. By default it is 9000, on
            # every interface, so a second registry would not start.
            "quarkus.management.host": "127.0.0.1",
            "quarkus.management.port": 0,
            "quarkus.log.level": "WARN",
            "apicurio.storage.kind": "sql",
            "apicurio.storage.sql.kind": "h2",
            # Without a write delay, a killed registry keeps what it has acknowledged.
            "apicurio.datasource.url": f"jdbc:h2:file:{self._data}/registry;WRITE_DELAY=0",
            "apicurio.datasource.username": "sa",
            "apicurio.datasource.password": "sa",
            "apicurio.rules.global.compatibility": "BACKWARD",
        }
        command = ["java", "-Xmx384m", "-XX:+UseSerialGC"]
        command += [f"-D{name}={value}" for name, value in settings.items()]
        command += ["-jar", str(next(folder.rglob("quarkus-run.jar")))]
        self._runner = ProcessRunner(command, folder, signal.SIGTERM)

    def start(self) -> None:
        """Start the registry, unless it runs, and wait until it answers."""
        if not self._runner.running:
            self._runner.start()
        wait_until_started(self._answers, _READY_LIMIT_S, "Apicurio answers")

    def client(self) -> SchemaRegistryClient:
        """Return Confluent's client, which by default would wait forever for a response."""
        return SchemaRegistryClient({"url": self.url, "timeout": _RESPONSE_LIMIT_S})

    @contextmanager
    def decoder(self) -> Iterator[Callable[[str, bytes], Any]]:
        """Yield Confluent's own deserializer as a function of a topic and a record's value."""
        # The default strategy asks for `/associations`. Apicurio lacks that route, and leaves
        # about one such request in 500 unanswered.
        by_topic = {"subject.name.strategy.type": "TOPIC"}
        with self.client() as client:
            read = AvroDeserializer(client, conf=by_topic)
            yield lambda topic, value: read(value, SerializationContext(topic, MessageField.VALUE))

    def kill(self) -> None:
        """Kill the registry; it keeps its schemas."""
        self._runner.kill()

    def wipe(self) -> None:
        """Kill the registry and delete its schemas, so that it assigns the same ids again."""
        self.kill()
        shutil.rmtree(self._data)

    def close(self) -> None:
        """Kill the registry and remove its folder."""
        self._runner.close()

    def _answers(self) -> bool:
        if not self._runner.running:
            raise ServerStartError(f"Apicurio ended at start:\n{self._runner.log_tail()}")
        try:
            urllib.request.urlopen(f"{self.url}/subjects", timeout=10).close()
        except OSError as error:
            getattr(error, "close", lambda: None)()
            return False
        return True


@contextmanager
def local_apicurio() -> Iterator[Apicurio]:
    """Run a registry."""
    port = reserve_port()
    try:
        with closing(Apicurio(port.number)) as registry:
            registry.start()
            yield registry
    finally:
        port.release()
