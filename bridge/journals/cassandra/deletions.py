"""The deletions of third-party journals in Cassandra, and their state at `bridge init`."""

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any
from zlib import crc32

from cassandra import ReadFailure
from cassandra.cluster import ResponseFuture, Session

from bridge.core.watermark.requests import Deletion, DeletionsRead
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.watermark.events import deleted_number
from bridge.logs import get_logger
from bridge.writer.cassandra.driver import bound

__all__ = ["CassandraDeletions", "notes_partitions"]

_log = get_logger("bridge.journals.cassandra")

_AT_ONCE = 64
"""Concurrent requests."""

_KEYS_PER_QUERY = 20
"""Larger lists of keys can violate a server's guardrails."""

_COMPLETE = ""
"""The key of the row that marks the notes as complete. No entity has this id.

Its value is the number of further partitions that hold the notes. With 0 they are in its own.
"""

_PARTITIONS = 64
"""So that the notes of 100 million entities keep each below Cassandra's advised 100 MB."""

_APPEND_LIMIT_MS = 60_000
"""An append of actor-ts that reserved its numbers this long ago has ended."""


def notes_partitions(relay: tuple[str, str]) -> list[tuple[str, str]]:
    """Return the partitions of `bridge_state` for the deletions at `init`, the marker's first."""
    app, journal = relay
    own = f"{journal}/deleted"
    return [(app, own), *((app, f"{own}/{number}") for number in range(_PARTITIONS))]


class CassandraDeletions:
    """A `DeletionReader` for the journal of `relay`, (app, journal).

    Akka and Pekko record how far they have deleted each entity. actor-ts does not, so there only
    the deletions before `bridge init` are known: it notes where each entity's events begin.
    """

    def __init__(self, relay: tuple[str, str], session: Session, table: CassandraTable) -> None:
        self._marker, *self._partitions = notes_partitions(relay)
        self._spread: int | None = None
        self._session = session
        self._table = table

    def read(self, persistence_ids: Sequence[str]) -> DeletionsRead:
        with cassandra_errors("querying deleted events"):
            if not self._table.is_akka:
                noted = self._noted(persistence_ids) or {}
                return DeletionsRead({pid: Deletion(to, to, False) for pid, to in noted.items()})
            rows = self._by_keys(self._table.statement("deleted"), {(): persistence_ids})
            deleted = {pid: number for pid, to in rows if (number := deleted_number(to))}
            at_init = self._noted(list(deleted)) if deleted else None
        noted, default = ({}, None) if at_init is None else (at_init, 0)
        return DeletionsRead(
            {pid: Deletion(to, noted.get(pid, default)) for pid, to in deleted.items()}
        )

    def note_at_init(self) -> None:
        """Note each entity's deletion, unless an earlier `bridge init` has done so."""
        if self._noted([]) is not None:
            return
        entities = self._session.execute(self._table.statement("metadata"))
        deleted = entities if self._table.is_akka else self._before_first_events(entities)
        for some in _batches(deleted, _AT_ONCE):
            pending = [
                self._note(self._partition_of(pid, _PARTITIONS), pid, number)
                for pid, to in some
                if (number := deleted_number(to))
            ]
            for response in pending:
                response.result()
        self._note(self._marker, _COMPLETE, _PARTITIONS).result()

    def _before_first_events(self, entities: Iterable[Any]) -> Iterator[tuple[str, int]]:
        """Yield the sequence number before the first event of each entity of actor-ts.

        An entity without events is wholly deleted, unless its first append is under way. If it has
        reserved its numbers recently, it is read again once that append would have ended.
        """
        now_ms: int = self._session.execute(self._table.state("now")).one()[0]
        recent = []
        for entity, first in self._first_events(entities):
            pid, reserved, updated_ms = entity
            if first is not None:
                yield pid, first - 1
            elif (updated_ms or 0) < now_ms - _APPEND_LIMIT_MS:
                yield pid, reserved
            else:
                recent.append(entity)
        if recent:
            _log.info("init_waits_for_appends", entities=len(recent), wait_ms=_APPEND_LIMIT_MS)
            time.sleep(_APPEND_LIMIT_MS / 1_000)
        for (pid, reserved, _), first in self._first_events(recent):
            yield pid, reserved if first is None else min(reserved or 0, first - 1)

    def _first_events(self, entities: Iterable[Any]) -> Iterator[tuple[Any, int | None]]:
        """Yield each entity with the sequence number of its first event, if it has one."""
        for some in _batches(entities, _AT_ONCE):
            pending = [self._first_in(pid, 0) for pid, _, _ in some]
            for entity, response in zip(some, pending, strict=True):
                pid, reserved, _ = entity
                # With too many tombstones the read fails; the relay waits for the missing events.
                with suppress(ReadFailure):
                    yield entity, self._first_event(pid, reserved or 0, response)

    def _first_event(self, pid: str, reserved: int, in_partition_0: ResponseFuture) -> int | None:
        for partition in range(reserved // self._table.partition_size + 1):
            response = self._first_in(pid, partition) if partition else in_partition_0
            for (number,) in response.result():
                return int(number)
        return None

    def _first_in(self, pid: str, partition: int) -> ResponseFuture:
        return self._send(self._table.statement("first"), pid, partition)

    def _note(self, partition: tuple[str, str], pid: str, number: int) -> ResponseFuture:
        return self._send(self._table.state("write"), *partition, pid, str(number))

    def _noted(self, persistence_ids: Sequence[str]) -> dict[str, int] | None:
        """Return the notes of these entities; None unless `bridge init` has completed them."""
        query = self._table.state("read_keys")
        if self._spread is None:
            for _, value in self._by_keys(query, {self._marker: [_COMPLETE]}):
                self._spread = int(value)
        if self._spread is None:
            return None
        keys: dict[tuple[str, ...], list[str]] = defaultdict(list)
        for pid in persistence_ids:
            keys[self._partition_of(pid, self._spread)].append(pid)
        return {pid: int(value) for pid, value in self._by_keys(query, keys)}

    def _partition_of(self, pid: str, spread: int) -> tuple[str, str]:
        return self._partitions[crc32(pid.encode()) % spread] if spread else self._marker

    def _by_keys(
        self, statement: str, keys: Mapping[tuple[str, ...], Sequence[str]]
    ) -> Iterator[Any]:
        """Yield the rows of a query for lists of keys, each after the query's other parameters."""
        queries = (
            (*values, some)
            for values, listed in keys.items()
            for some in _batches(listed, _KEYS_PER_QUERY)
        )
        for together in _batches(queries, _AT_ONCE):
            for response in [self._send(statement, *values) for values in together]:
                yield from response.result()

    def _send(self, statement: str, *values: object) -> ResponseFuture:
        return self._session.execute_async(bound(self._session, statement, values))


def _batches(items: Iterable[Any], size: int) -> Iterator[list[Any]]:
    remaining = iter(items)
    while some := list(islice(remaining, size)):
        yield some
