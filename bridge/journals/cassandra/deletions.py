"""The deletions of third-party journals in Cassandra, and their state at `bridge init`."""

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any

from cassandra import ReadFailure
from cassandra.cluster import ResponseFuture, Session

from bridge.core.watermark.requests import Deletion, DeletionsRead
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.watermark.events import deleted_number
from bridge.logs import get_logger
from bridge.writer.cassandra.driver import bound

__all__ = ["CassandraDeletions", "notes_key"]

_log = get_logger("bridge.journals.cassandra")

_AT_ONCE = 64
"""Concurrent requests."""

_KEYS_PER_QUERY = 20
"""Larger lists of keys can violate a server's guardrails."""

_COMPLETE = ""
"""The key of the row that marks the notes as complete. No entity has this id."""

_APPEND_LIMIT_MS = 60_000
"""An append of actor-ts that reserved its numbers this long ago has ended."""


def notes_key(relay: tuple[str, str]) -> tuple[str, str]:
    """Return the partition of `bridge_state` for the deletions at `bridge init`."""
    app, journal = relay
    return app, f"{journal}/deleted"


class CassandraDeletions:
    """A `DeletionReader` for the journal of `relay`, (app, journal).

    Akka and Pekko record how far they have deleted each entity. actor-ts does not, so there only
    the deletions before `bridge init` are known: it notes where each entity's events begin.
    """

    def __init__(self, relay: tuple[str, str], session: Session, table: CassandraTable) -> None:
        self._notes = notes_key(relay)
        self._session = session
        self._table = table

    def read(self, persistence_ids: Sequence[str]) -> DeletionsRead:
        with cassandra_errors("querying deleted events"):
            if not self._table.is_akka:
                noted = self._noted(persistence_ids)
                return DeletionsRead({pid: Deletion(to, to) for pid, to in noted.items()})
            rows = self._by_keys(self._table.statement("deleted"), (), persistence_ids)
            deleted = {pid: number for pid, to in rows if (number := deleted_number(to))}
            noted = self._noted([_COMPLETE, *deleted]) if deleted else {}
        default = 0 if _COMPLETE in noted else None
        return DeletionsRead(
            {pid: Deletion(to, noted.get(pid, default)) for pid, to in deleted.items()}
        )

    def note_at_init(self) -> None:
        """Note each entity's deletion, unless an earlier `bridge init` has done so."""
        if self._noted([_COMPLETE]):
            return
        entities = self._session.execute(self._table.statement("metadata"))
        deleted = entities if self._table.is_akka else self._before_first_events(entities)
        for some in _batches(deleted, _AT_ONCE):
            pending = [
                self._note(pid, number) for pid, to in some if (number := deleted_number(to))
            ]
            for response in pending:
                response.result()
        self._note(_COMPLETE, 0).result()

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

    def _note(self, pid: str, number: int) -> ResponseFuture:
        return self._send(self._table.state("write"), *self._notes, pid, str(number))

    def _noted(self, keys: Sequence[str]) -> dict[str, int]:
        rows = self._by_keys(self._table.state("read_keys"), self._notes, keys)
        return {key: int(value) for key, value in rows}

    def _by_keys(self, statement: str, values: Sequence[str], keys: Sequence[str]) -> Iterator[Any]:
        """Yield the rows of a query whose last parameter is a list of keys."""
        for lists in _batches(_batches(keys, _KEYS_PER_QUERY), _AT_ONCE):
            for response in [self._send(statement, *values, some) for some in lists]:
                yield from response.result()

    def _send(self, statement: str, *values: object) -> ResponseFuture:
        return self._session.execute_async(bound(self._session, statement, values))


def _batches(items: Iterable[Any], size: int) -> Iterator[list[Any]]:
    remaining = iter(items)
    while some := list(islice(remaining, size)):
        yield some
