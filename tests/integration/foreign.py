"""A journal owned by another application, to which a test attaches bridge."""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg

from tests.hostile.checker import Findings, check
from tests.hostile.consumer import TopicReader
from tests.hostile.events import Event, EventId, Record
from tests.hostile.relays import Bridge, Relay, write_config
from tests.hostile.targets import Connection, Target
from tests.integration.proxy import kill_after_commits
from tests.waiting import wait_until

__all__ = ["Environment", "ForeignStage", "foreign_stage", "insert_at"]

_IS_HISTORY = {
    "outbox": "NOT EXISTS (SELECT FROM bridge_outbox o WHERE o.persistence_id = e.persistence_id "
    "AND o.sequence_nr = e.sequence_nr)",
    "columns": "e.bridge_txid IS NULL",
}
_INSERT_AT = (
    "INSERT INTO events (persistence_id, sequence_nr, payload, tags, timestamp) "
    "VALUES (%s, %s, %s, %s, %s)"
)


@dataclass(frozen=True)
class Environment:
    """Where a stage is set up: a folder, an empty database, brokers, a fresh app name."""

    folder: Path
    url: str
    bootstrap_servers: str
    app: str


class ForeignStage:
    """A journal with its writer's role, and a relay configuration for it.

    Every topic has one partition, so that all order can be seen.

    Args:
        writer_url: URL for the unprivileged role that owns the journal's tables.
        journal, relay: further keys of these sections of the configuration.

    Attributes:
        url: URL for the superuser, which the relay uses.
    """

    def __init__(
        self,
        environment: Environment,
        target: Target,
        writer_url: str,
        *,
        journal: Mapping[str, str] | None = None,
        relay: Mapping[str, Any] | None = None,
    ) -> None:
        self.app = environment.app
        self.url = environment.url
        self._servers = environment.bootstrap_servers
        self.target = target
        self.writer_url = writer_url
        self.bridge = Bridge(environment.folder / "bridge.yaml", environment.folder / "relay.log")
        self.reader = TopicReader(environment.bootstrap_servers, f"{environment.app}.")
        write_config(
            self.bridge.config,
            app=environment.app,
            bootstrap_servers=environment.bootstrap_servers,
            journal={"url": environment.url, **target.journal, **(journal or {})},
            partitions=1,
            more={"relay": relay or {}},
        )

    def attach(self) -> None:
        """Install what the relay needs and let the writer use it."""
        self.bridge.call("init")
        self.target.grant(self.url, self.writer_url)

    def connect(self, *, autocommit: bool = False) -> Connection:
        """A connection of the writer's role."""
        return psycopg.connect(self.writer_url, autocommit=autocommit)

    def append(self, events: Sequence[Event]) -> None:
        """Commit events in one transaction of the writer."""
        with self.connect() as connection:
            self.target.append(connection, events)

    def execute(self, statement: str) -> int:
        """Commit one statement as the writer, which owns the tables; return the row count."""
        with self.connect() as connection:
            return connection.execute(statement.encode()).rowcount

    def backfill_events(self) -> set[EventId]:
        """Return the backfill events: those in the journal that have no position in commit
        order.
        """
        condition = _IS_HISTORY[self.target.journal["install"]]
        query = f"SELECT persistence_id, sequence_nr FROM events e WHERE {condition}"
        with psycopg.connect(self.url) as connection:
            return {EventId(*row) for row in connection.execute(query.encode())}

    def topic(self, tag: str) -> str:
        """Name of a plain tag's topic."""
        return f"{self.app}.{tag}"

    def relay(self, *options: str) -> Relay:
        """Start a relay."""
        return Relay(self.bridge, "relay", *options)

    def kill_a_relay_early(self) -> None:
        """Let a relay commit a few batches, then kill it in the next."""
        kill_after_commits(self.bridge, self._servers, 4)

    def catch_up(self) -> None:
        """Run a relay until everything committed so far is published."""
        self.bridge.run("relay", "--until-caught-up")

    def attached_at(self) -> list[str]:
        """Return the start position of each relay that `relay` has started."""
        whole_lines = self.bridge.log.read_text().rpartition("\n")[0].splitlines()
        entries = [json.loads(line) for line in whole_lines if line[:1] == "{"]
        return [str(entry["position"]) for entry in entries if entry.get("event") == "attached"]

    def published(self, tag: str) -> int:
        """Length of a tag's topic, markers and uncommitted records included."""
        return self.reader.log_length(self.topic(tag), 1)

    def wait_for_log(self, relay: Relay, tag: str, length: int) -> None:
        """Wait until a tag's topic has reached a length; the relay must stay alive."""

        def reached() -> bool:
            relay.check_alive()
            return self.published(tag) >= length

        wait_until(reached, 60, f"{length} records in the log of {tag}")

    def records(self, tag: str) -> list[Record]:
        """All committed records of a tag's topic, in order."""
        wanted = self.topic(tag)
        found = [record for record in self.reader.read() if record.topic == wanted]
        return sorted(found, key=lambda record: record.offset)

    def findings(self, written: Sequence[Event]) -> Findings:
        """Return the checker's findings for all topics."""
        return check(written, self.reader.read(), self.topic)

    def require_sound(
        self,
        written: Sequence[Event],
        unordered: Collection[EventId] = (),
        *,
        rewritten: bool = False,
    ) -> None:
        """Check the topics with the checker and with `verify`.

        Args:
            unordered: events of which effects may come before causes.
            rewritten: the test has changed published rows, so that only their keys compare.
        """
        findings = self.findings(written)
        counts = findings.counts()
        excused = {str(event_id) for event_id in unordered}
        counts["effect_before_cause"] = sum(
            line.split(" before ")[0] not in excused for line in findings.effect_before_cause
        )
        assert not any(counts.values()), str(findings)
        report = self.bridge.verify(*["--keys-only"] * rewritten)
        assert report["not_published_yet"] == 0
        assert report["rows"] == len(written)


@contextmanager
def foreign_stage(
    environment: Environment,
    target: Target,
    *,
    journal: Mapping[str, str] | None = None,
    relay: Mapping[str, Any] | None = None,
) -> Iterator[ForeignStage]:
    """Yield a `ForeignStage`, and drop its writer's role afterwards."""
    with target.writer(environment.url) as writer_url:
        yield ForeignStage(environment, target, writer_url, journal=journal, relay=relay)


def insert_at(connection: Connection, timed: Iterable[tuple[Event, int]]) -> None:
    """Insert events into a foreign journal, each with its own time in milliseconds."""
    with connection.cursor() as cursor:
        cursor.executemany(
            _INSERT_AT,
            [
                (*event.id, event.payload.decode(), ",".join(event.tags), at_ms)
                for event, at_ms in timed
            ],
        )
