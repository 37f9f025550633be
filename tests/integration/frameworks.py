"""Applications that write a journal through a third-party framework during a test."""

import subprocess
import threading
import uuid
import zipfile
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import urlsplit

import psycopg
from eventsourcing.persistence import StoredEvent
from eventsourcing.postgres import PostgresApplicationRecorder, PostgresDatastore
from psycopg.conninfo import conninfo_to_dict

from tests.services.maven import ServerJars

__all__ = ["EventsourcingWriter", "FrameworkWriter", "PekkoCassandraWriter", "PekkoWriter"]

_END_LIMIT_S = 60.0

Key = tuple[str, int]


class FrameworkWriter(ABC):
    """Appends until it is stopped.

    Attributes:
        journal: keys of the journal's section in the configuration, without `url`.
        tags: those of each event.
        written: events that are committed, with their payloads.
    """

    journal: ClassVar[Mapping[str, Any]]
    tags: ClassVar[Sequence[str]]

    def __init__(self, url: str) -> None:
        self.url = url
        self.written: dict[Key, bytes] = {}

    @abstractmethod
    def create_tables(self) -> None:
        """Create the tables with the framework's own DDL."""

    @abstractmethod
    def start(self) -> None:
        """Begin to append, to entities that no earlier start has used."""

    @abstractmethod
    def compact(self) -> None:
        """Delete old events from now on, if the library ever does."""

    @abstractmethod
    def stop(self) -> None:
        """Stop, leaving all committed events in `written`. Raise any error that the writer hit."""

    @abstractmethod
    def close(self) -> None:
        """Release everything, whether it was stopped or not."""


class EventsourcingWriter(FrameworkWriter):
    """The Python library `eventsourcing`, two sessions side by side."""

    journal: ClassVar[Mapping[str, Any]] = {"layout": "eventsourcing"}
    tags: ClassVar[Sequence[str]] = ("events",)

    def __init__(self, url: str) -> None:
        super().__init__(url)
        server = conninfo_to_dict(url)
        self._datastore = PostgresDatastore(
            dbname=str(server["dbname"]),
            host=str(server["host"]),
            port=str(server["port"]),
            user=str(server["user"]),
            password=str(server.get("password", "")),
        )
        self._recorder = PostgresApplicationRecorder(self._datastore)
        self._stop = threading.Event()
        self._threads: list[threading.Thread] = []
        self._errors: list[BaseException] = []

    def create_tables(self) -> None:
        self._recorder.create_table()

    def start(self) -> None:
        self._stop.clear()
        self._threads = [threading.Thread(target=self._write) for _ in range(2)]
        for thread in self._threads:
            thread.start()

    def compact(self) -> None:
        """Do nothing: this library never deletes events."""

    def stop(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()
        if self._errors:
            raise self._errors[0]

    def close(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()
        self._datastore.close()

    def _write(self) -> None:
        pid, nr = uuid.uuid4(), 0
        try:
            while not self._stop.wait(0.01):
                events = [
                    StoredEvent(pid, nr + n, "shop:Order.Placed", f"{pid}/{nr + n} \0".encode())
                    for n in (1, 2, 3)
                ]
                self._recorder.insert_events(events)
                nr += len(events)
                for event in events:
                    self.written[str(pid), event.originator_version] = event.state
        except BaseException as error:  # noqa: BLE001 - raised in the test's own thread
            self._errors.append(error)


class PekkoWriter(FrameworkWriter):
    """Apache Pekko's JDBC journal, which deletes old events on request."""

    journal: ClassVar[Mapping[str, Any]] = {"layout": "pekko-jdbc"}
    tags: ClassVar[Sequence[str]] = ("orders", "a,b")

    def __init__(self, url: str) -> None:
        super().__init__(url)
        self._jars = ServerJars("pekko").folder()
        self._starts = 0
        self._process: subprocess.Popen[str] | None = None
        self._reader: threading.Thread | None = None

    def create_tables(self) -> None:
        [jar] = self._jars.glob("pekko-persistence-jdbc*.jar")
        with zipfile.ZipFile(jar) as archive:
            script = archive.read("schema/postgres/postgres-create-schema.sql")
        with psycopg.connect(self.url, autocommit=True) as conn:
            for statement in script.split(b";"):
                if statement.strip():
                    conn.execute(statement)

    def start(self) -> None:
        self._starts += 1
        program = Path(__file__).with_name("PekkoWriter.java")
        given = [self._settings(), "2", f"Order{self._starts}"]
        self._process = subprocess.Popen(
            ["java", "-cp", f"{self._jars}/*", str(program), *given],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            encoding="utf-8",
        )
        self._reader = threading.Thread(target=self._listen, args=(self._process,))
        self._reader.start()

    def compact(self) -> None:
        assert self._process is not None
        assert self._process.stdin is not None
        self._process.stdin.write("delete\n")
        self._process.stdin.flush()

    def stop(self) -> None:
        assert self._process is not None
        assert self._process.stdin is not None
        assert self._reader is not None
        self._process.stdin.close()
        try:
            code = self._process.wait(_END_LIMIT_S)
        finally:
            self._process.kill()
            self._reader.join()
        assert code == 0

    def close(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process.stdin.close()

    def _settings(self) -> str:
        server = conninfo_to_dict(self.url)
        return f"""
            pekko.persistence.journal.plugin = jdbc-journal
            jdbc-journal.slick.profile = "slick.jdbc.PostgresProfile$"
            jdbc-journal.slick.db {{
              url = "jdbc:postgresql://{server["host"]}:{server["port"]}/{server["dbname"]}"
              driver = org.postgresql.Driver, user = "{server["user"]}"
              numThreads = 2, maxConnections = 2, minConnections = 1
            }}"""

    def _listen(self, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None
        with process.stdout:
            for line in process.stdout:
                pid, _, nr = line.rstrip("\n").rpartition(" ")
                self.written[pid, int(nr)] = f"{pid}/{nr} €🙂".encode()


class PekkoCassandraWriter(PekkoWriter):
    """Apache Pekko's Cassandra journal, with small partitions."""

    journal: ClassVar[Mapping[str, Any]] = {
        "layout": "pekko-cassandra",
        "watermark": {"partition_size": 25},
    }

    def create_tables(self) -> None:
        """Pekko creates the tables itself at startup."""

    def _settings(self) -> str:
        server = urlsplit(self.url)
        return f"""
            pekko.persistence.journal.plugin = pekko.persistence.cassandra.journal
            pekko.persistence.cassandra.journal {{
              keyspace = {server.path[1:]}, tables-autocreate = on
              target-partition-size = {self.journal["watermark"]["partition_size"]}
              circuit-breaker.call-timeout = 2m, recovery-event-timeout = 2m
            }}
            datastax-java-driver.basic {{
              contact-points = ["{server.netloc}"], request.timeout = 1m
              load-balancing-policy.local-datacenter = datacenter1
            }}"""
