"""The backlog of `benchmarks.stores`, written in bulk where the store allows it."""

from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import count, islice
from random import Random
from typing import Any
from urllib.parse import urlsplit

from cassandra.query import BatchStatement, BatchType

from benchmarks.setting import TAG
from bridge.config.journal import Watermark
from bridge.writer.cassandra.index import HOUR_MS, slot_of
from tests.hostile.stores import Store, cassandra_store
from tests.journals.cassandra import subject as cassandra
from tests.journals.mongodb.subject import MongodbSubject
from tests.journals.unordered import Row
from tests.services.cassandra import driver

__all__ = ["backlog", "fill", "with_default_partitions"]

_PAYLOAD = b'{"note":"%s"}' % (b"x" * 200)
_MAX_EVENTS_OF_ENTITY = 19
_ROWS_PER_MS = 100
"""More than any store accepts, so that no timestamp is in the future when the backlog is read."""

_BATCH_ROWS = 100

_EVENT = (
    "INSERT INTO bridge_events (persistence_id, sequence_nr, payload, tags, timestamp_ms, "
    "event_type, content_type) VALUES (?, ?, ?, ?, ?, 'T', 'text/plain')"
)
_LAST = "INSERT INTO bridge_events (persistence_id, last_sequence_nr) VALUES (?, ?)"
_INDEX = (
    "INSERT INTO bridge_events_by_time (hour, slot, appended_ms, persistence_id, sequence_nr) "
    "VALUES (?, ?, ?, ?, ?)"
)
_ACTOR_TS_EVENT = (
    "INSERT INTO events (persistence_id, partition_nr, sequence_nr, payload, tags, timestamp) "
    "VALUES (?, 0, ?, ?, ?, ?)"
)
_ACTOR_TS_LAST = "INSERT INTO metadata (persistence_id, max_sequence_nr) VALUES (?, ?)"


def backlog(rows: int, from_ms: int, *, interleaved: bool, late: bool) -> list[Row]:
    """Return events in the order of their timestamps; an entity has ten on average.

    Args:
        interleaved: the entities write in random order, instead of one after the other.
        late: each entity's last event has a timestamp an hour in the past.
    """
    random = Random(0)
    entities = (f"order-{n}" for n in count())
    each = (pid for pid in entities for _ in range(random.randint(1, _MAX_EVENTS_OF_ENTITY)))
    writers = list(islice(each, rows))
    if interleaved:
        random.shuffle(writers)
    last, written = Counter(writers), Counter[str]()
    events: list[Row] = []
    for at, pid in enumerate(writers):
        written[pid] += 1
        backdated_ms = HOUR_MS if late and written[pid] == last[pid] else 0
        time_ms = from_ms + at // _ROWS_PER_MS - backdated_ms
        events.append((pid, written[pid], _PAYLOAD, (TAG,), time_ms))
    return events


def with_default_partitions(store: Store) -> Store:
    """Return the journal with the default partition size, instead of the tiny one of the tests."""
    subject = store.subject
    if not isinstance(subject, cassandra.CassandraSubject):
        return store
    subject.table = replace(subject.table, partition_size=Watermark().partition_size)
    return cassandra_store(subject)


def fill(store: Store, events: Sequence[Row]) -> None:
    """Write the events, each as an append of its own."""
    subject = store.subject
    if isinstance(subject, MongodbSubject):
        subject.database[subject.events].insert_many(map(subject.document, events))
    elif type(subject) in (cassandra.BridgeSubject, cassandra.ActorTsSubject):
        _fill_cassandra(store, events)
    else:
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(subject.write, events))


def _fill_cassandra(store: Store, events: Sequence[Row]) -> None:
    with driver(store.url) as cluster, ThreadPoolExecutor(4) as pool:
        session = cluster.connect(urlsplit(store.url).path[1:])
        for text, values in _inserts(store.layout, events):
            insert = session.prepare(text)
            batches = []
            for start in range(0, len(values), _BATCH_ROWS):
                batch = BatchStatement(BatchType.UNLOGGED)
                for one in values[start : start + _BATCH_ROWS]:
                    batch.add(insert, one)
                batches.append(pool.submit(session.execute, batch))
            for written in batches:
                written.result()


def _inserts(layout: str, events: Sequence[Row]) -> Iterator[tuple[str, Sequence[Sequence[Any]]]]:
    """Yield each statement with the values of its rows."""
    last = list({pid: number for pid, number, *_ in events}.items())
    if layout == "bridge":
        yield _EVENT, events
        yield _LAST, last
        yield _INDEX, [(ms // HOUR_MS, slot_of(pid), ms, pid, nr) for pid, nr, _, _, ms in events]
    else:
        text = _PAYLOAD.decode()
        yield _ACTOR_TS_EVENT, [(pid, nr, text, tags, ms) for pid, nr, _, tags, ms in events]
        yield _ACTOR_TS_LAST, last
