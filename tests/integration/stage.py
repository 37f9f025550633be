"""The shared setup of the integration tests: one journal, its configuration and its topics."""

import json
import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import psycopg
from psycopg import sql

from bridge import config
from tests.hostile.checker import check
from tests.hostile.consumer import TopicReader
from tests.hostile.events import Event, EventId, Record
from tests.hostile.relays import Bridge, Relay, write_config
from tests.hostile.targets import BRIDGE, Connection, StoredJournal
from tests.waiting import wait_until

__all__ = ["DEFAULTS", "TAG", "Stage", "event_ids", "let_pass", "rows"]

TAG = "orders"
_ARRIVAL_LIMIT_S = 30.0

DEFAULTS = {"relay": config.Relay().model_dump(include={"batch_max_records", "session_timeout_ms"})}
"""As a stage's `more`, restores the two settings that `write_config` lowers."""


class Stage:
    """A prepared journal, and the relay's configuration for it.

    Except for `stored` and `judge`, its methods assume layout `bridge` on PostgreSQL.

    Args:
        url: an empty database.
        bootstrap_servers: the brokers, for the consumer and the relay.
        relay_servers: where the relay looks for the brokers, when that is elsewhere.
        more: further keys of sections of the configuration.
        target: the journal; its tables already exist if another application owns them.
    """

    def __init__(
        self,
        folder: Path,
        url: str,
        bootstrap_servers: str,
        app: str,
        *,
        relay_servers: str | None = None,
        partitions: int = 1,
        more: Mapping[str, Mapping[str, Any]] | None = None,
        target: StoredJournal = BRIDGE,
    ) -> None:
        self.url = url
        self.target = target
        self.app = app
        self.servers = bootstrap_servers
        self.bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
        self.reader = TopicReader(bootstrap_servers, f"{app}.")
        write_config(
            self.bridge.config,
            app=app,
            bootstrap_servers=relay_servers or bootstrap_servers,
            journal={"url": target.address(url), **target.journal},
            partitions=partitions,
            more=more,
        )
        self.bridge.call("init")

    def set_shards(self, shards: int) -> None:
        """Write another number of shards into the configuration."""
        self.bridge.but_for("relay.shards", shards, self.bridge.config.stem)

    def topic(self, tag: str = TAG) -> str:
        """Name of a plain tag's topic."""
        return f"{self.app}.{tag}"

    def relay(self, name: str = "relay") -> Relay:
        """Start a relay with a log of its own name."""
        return self.start(name)

    def relay_by(self, url: str, name: str) -> Relay:
        """Start a relay that reaches the database through another URL."""
        bridge = self.bridge.but_for("journals.orders.url", url, name)
        return Relay(replace(bridge, log=bridge.log.with_stem(name)))

    def start(self, name: str, *command: str) -> Relay:
        """Start a command, `relay` if none is given, with a log of its own name."""
        bridge = replace(self.bridge, log=self.bridge.log.with_name(f"{name}.log"))
        return Relay(bridge, *command)

    def connect(self, *, autocommit: bool = False) -> Connection:
        """A connection of an application; by default every statement is in a transaction."""
        return psycopg.connect(self.url, autocommit=autocommit)

    def append(self, events: Sequence[Event]) -> None:
        """Commit events in one transaction."""
        with self.connect() as connection:
            BRIDGE.append(connection, events)

    def stored(self) -> list[Event]:
        """Return the journal's contents as events."""
        return [
            _event(tags, payload) for tags, payload in wait_until(self._stored, 5, "rows").values()
        ]

    def _stored(self) -> Mapping[EventId, tuple[tuple[str, ...], bytes]]:
        return self.target.stored(self.url)

    def records(self) -> list[Record]:
        """All committed records."""
        return list(self.reader.read())

    def wait_for(self, events: Collection[Event], timeout_s: float = _ARRIVAL_LIMIT_S) -> None:
        """Wait until each of these events has arrived in at least one topic."""
        wanted = {event.id for event in events}

        def missing() -> set[EventId]:
            return wanted.difference(event_ids(self.records()))

        wait_until(lambda: not missing(), timeout_s, f"all of {len(wanted)} events arrive")

    def wait_for_traffic(self, relay: Relay, number: int = 30) -> None:
        """Wait until the relay, which must stay alive, is busy committing.

        Reading records cannot detect that, because a read waits until all writes have stopped.
        """
        enough = self.reader.log_length(self.topic(), 1) + number

        def grown() -> bool:
            relay.check_alive()
            return self.reader.log_length(self.topic(), 1) >= enough

        wait_until(grown, 60, f"{number} more records")

    def freeze_inside_a_transaction(self, relay: Relay) -> None:
        """Freeze a busy relay at a moment when it has a Kafka transaction open."""

        def caught() -> bool:
            relay.check_alive()
            relay.pause()
            let_pass(0.5)  # what it sent before it froze is processed by then
            if self.reader.has_open_transaction():
                return True
            relay.resume()
            return False

        wait_until(caught, 60, "a transaction")

    def judge(
        self,
        written: Sequence[Event] | None = None,
        topic_of: Callable[[str], str] | None = None,
    ) -> None:
        """Assert that the topics hold exactly the journal's events, once each and in order."""
        findings = check(written or self.stored(), self.records(), topic_of or self.topic)
        assert not any(findings.counts().values()), str(findings)

    def judge_payloads(self, late: int) -> None:
        """Assert that each event of the journal is in its topic once, ignoring other records.

        Args:
            late: records that are marked late.
        """
        records = self.records()
        copies = Counter(record.value for record in records)
        wrong = {event.id: n for event in self.stored() if (n := copies[event.payload]) != 1}
        assert wrong == {}
        assert sum("bridge_late" in dict(record.headers) for record in records) == late

    def end_relay_sessions(self) -> int:
        """Terminate the relay's database sessions, as an operator or pooler would; count them."""
        with self.connect(autocommit=True) as connection:
            query = sql.SQL(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                "WHERE datname = current_database() AND application_name LIKE 'bridge relay%'"
            )
            return len(connection.execute(query).fetchall())


_attempts = count(1)


def rows(
    entity: str,
    number: int,
    *,
    start: int = 1,
    tags: Iterable[str] = (TAG,),
    padding: int = 0,
) -> list[Event]:
    """New events of one entity; no two attempts to write the same event are alike."""
    return [
        Event(EventId(entity, n), tuple(tags), None, next(_attempts), padding)
        for n in range(start, start + number)
    ]


def event_ids(records: Iterable[Record]) -> list[EventId]:
    """Return the event ids in the records' values."""
    return [EventId(*json.loads(record.value or b"")["id"]) for record in records]


def let_pass(seconds: float) -> None:
    """Sleep, for faults defined by their duration: a frozen server cannot be polled."""
    threading.Event().wait(seconds)


def _event(tags: tuple[str, ...], payload: bytes) -> Event:
    body = json.loads(payload)
    padding = len(body.get("padding", ""))
    cause = EventId(*body["cause"]) if body["cause"] else None
    event = Event(EventId(*body["id"]), tags, cause, body["writer"], padding)
    assert event.payload == payload, "the journal holds a payload that no test wrote"
    return event
