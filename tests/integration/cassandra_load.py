"""A Cassandra journal for a stage, and writers that keep running while its nodes fail."""

import random
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from cassandra import ConsistencyLevel
from cassandra.cluster import Session
from cassandra.query import SimpleStatement

from bridge import writer
from bridge.errors import UnavailableError
from bridge.writer.cassandra import append
from tests.hostile.events import Event, EventId
from tests.hostile.plans import ALL_EVENTS
from tests.integration.load import Appenders
from tests.integration.stage import TAG, rows
from tests.services.cassandra import driver

__all__ = ["CASSANDRA", "CassandraLoad", "CassandraTarget"]

_THREADS = 4
_ENTITIES = 5
_SKEWS_MS = (0, 0, 0, -5_000, 5_000)


class CassandraTarget:
    """Layout `bridge`, written by the library; see :class:`tests.hostile.targets.StoredJournal`."""

    name = "cassandra"
    journal: Mapping[str, Any] = {"layout": "bridge", "watermark": {"reconcile_period_ms": 10_000}}

    def address(self, url: str) -> str:
        """Return the keyspace's URL as written in the configuration."""
        return url

    def append(self, session: Session, events: Sequence[Event], skew_ms: int = 0) -> int:
        """Append events of one entity with a skewed clock; return its last sequence number."""
        pid, first = events[0].id
        return append(
            session,
            pid,
            [writer.Event(type="happened", payload=e.payload, tags=e.tags) for e in events],
            expected_sequence_nr=first - 1,
            now_ms=lambda: time.time_ns() // 1_000_000 + skew_ms,
        )

    def stored(self, url: str) -> dict[EventId, tuple[tuple[str, ...], bytes]]:
        """Return the journal's contents; serial reads complete half-finished appends."""
        select = SimpleStatement(
            "SELECT sequence_nr, tags, payload FROM bridge_events WHERE persistence_id = %s",
            consistency_level=ConsistencyLevel.LOCAL_SERIAL,
        )
        with driver(url) as cluster:
            session = cluster.connect(urlsplit(url).path[1:])
            return {
                EventId(pid, number): (tuple(tags), payload)
                for (pid,) in session.execute("SELECT DISTINCT persistence_id FROM bridge_events")
                for number, tags, payload in session.execute(select, (pid,))
            }


CASSANDRA = CassandraTarget()


class CassandraLoad(Appenders):
    """Writers with skewed clocks and short timeouts: some appends fail but are still stored."""

    def __init__(self, url: str, seed: int = 1) -> None:
        super().__init__(_THREADS, seed)
        self._session = driver(url, timeout_s=2.0).connect(urlsplit(url).path[1:])

    def stop(self) -> None:
        with self._session.cluster:
            super().stop()

    def _work(self, number: int, rng: random.Random) -> None:
        heads = {f"w{number}-{n}": 0 for n in range(_ENTITIES)}
        while not self._stopped.wait(0.05):
            pid = rng.choice(list(heads))
            events = rows(pid, rng.choice((1, 2, 5)), start=heads[pid] + 1, tags=(TAG, ALL_EVENTS))
            try:
                with suppress(UnavailableError):  # a node is down: that is what the test is about
                    heads[pid] = CASSANDRA.append(self._session, events, rng.choice(_SKEWS_MS))
                    self.committed += len(events)
            except writer.SequenceConflictError as conflict:
                heads[pid] = conflict.found
