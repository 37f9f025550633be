"""Reading events of many entities at once, in bounded memory, and in spite of single failures."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import count

import structlog
from cassandra import ReadFailure
from cassandra.cluster import ResponseFuture, Session

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import EventRange, EventsRead
from bridge.errors import SetupError
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import SET_PARTITION_SIZE, CassandraTable, Slice
from bridge.writer.cassandra_driver import bound

__all__ = ["CassandraEventReader"]

_log = structlog.get_logger("bridge.journals.cassandra")

_AT_ONCE = 32
"""Entities asked for side by side."""

_MOST_FETCHED = 1_000
_TOO_MANY_TOMBSTONES = 1
"""Among the reasons of a read failure, as the native protocol numbers them."""


class CassandraEventReader:
    """Reads events by their primary keys over one session.

    Args:
        serial: the consistency of thorough looks, for a reader that makes those.
    """

    def __init__(self, session: Session, table: CassandraTable, serial: int | None = None) -> None:
        self._session = session
        self._table = table
        self._serial = serial
        self._select = table.statement("events")
        self._fetched = 50

    def read(self, ranges: Sequence[EventRange], limits: PageLimits) -> list[EventsRead]:
        """See :class:`bridge.journals.watermark.store.UnorderedStore`.

        An entity that replicas refuse to read, as its partition is damaged, has no events for now:
        it waits, and nobody else does. Replicas that do not answer are an error.

        Raises:
            SetupError: an event is in a partition where it would not be looked for.
        """
        answers: list[EventsRead] = []
        rows = size = 0
        for start in range(0, len(ranges), _AT_ONCE):
            for answer in self._read_some(ranges[start : start + _AT_ONCE], limits):
                answers.append(answer)
                rows += len(answer.rows)
                size += sum([len(row.payload or b"") for row in answer.rows])
                if rows >= limits.max_rows or size >= limits.max_bytes:
                    return answers
        return answers

    def _read_some(self, ranges: Sequence[EventRange], limits: PageLimits) -> Iterator[EventsRead]:
        with cassandra_errors("reading events"):
            deleted = [self._deleted_to(wanted.persistence_id) for wanted in ranges]
            asked = [self._ask(next(self._table.slices(wanted))) for wanted in ranges]
            largest = 1
            for wanted, first, deleted_to in zip(ranges, asked, deleted, strict=True):
                answer = self._collect(wanted, first, limits)
                # Few rows at a time where they are large: all entities are asked side by side.
                largest = max([largest, *(len(row.payload or b"") for row in answer.rows)])
                self._fetched = max(1, min(_MOST_FETCHED, limits.max_bytes // _AT_ONCE // largest))
                yield replace(answer, deleted_to=deleted_to) if deleted_to else answer

    def _deleted_to(self, persistence_id: str) -> int:
        """Asked before the events are: what is missing then is gone."""
        if self._serial is None or not self._table.is_akka:
            return 0
        statement = bound(self._session, self._table.statement("deleted"), (persistence_id,))
        found = self._session.execute(statement).one()
        return found[0] or 0 if found else 0

    def _ask(self, part: Slice) -> ResponseFuture:
        statement = bound(self._session, self._select, part._asdict(), self._serial)
        statement.fetch_size = self._fetched
        return self._session.execute_async(statement)

    def _collect(self, wanted: EventRange, first: ResponseFuture, limits: PageLimits) -> EventsRead:
        rows: list[JournalRow] = []
        size = 0
        try:
            for row in self._of_entity(wanted, first):
                if rows and (len(rows) >= limits.max_rows or size >= limits.max_bytes):
                    return EventsRead(rows, True)
                rows.append(row)
                size += len(row.payload or b"")
            self._require_not_elsewhere(wanted, rows)
        except ReadFailure as e:
            _log.error("entity_cannot_be_read", entity=wanted.persistence_id, error=str(e))
        return EventsRead(rows, False)

    def _require_not_elsewhere(self, wanted: EventRange, rows: Sequence[JournalRow]) -> None:
        """An event in an unexpected partition looks like one that was claimed and never written."""
        there = {row.sequence_nr for row in rows}
        missing = next(number for number in count(wanted.first) if number not in there)
        if missing > wanted.last or not (part := self._table.elsewhere(wanted[0], missing)):
            return
        for row in self._of_slice(part, self._ask(part)):
            problem = self._table.misplaced(row.sequence_nr, part.partition_nr)
            raise SetupError(
                f"Cassandra: entity {row[0]!r}: {problem}", SET_PARTITION_SIZE, code="journal-unfit"
            )

    def _of_entity(self, wanted: EventRange, first: ResponseFuture) -> Iterator[JournalRow]:
        """One partition after the other: a gap may be at their boundary."""
        reached = wanted.first - 1
        for number, part in enumerate(self._table.slices(wanted)):
            for row in self._of_slice(part, self._ask(part) if number else first):
                if row.sequence_nr > reached:
                    reached = row.sequence_nr
                    yield row
                else:
                    _log.error("number_used_twice", entity=row[0], sequence_nr=row.sequence_nr)
            if reached >= wanted.last:
                return

    def _of_slice(self, part: Slice, asked: ResponseFuture) -> Iterator[JournalRow]:
        """Replicas give up a read that passes too many deleted rows; each half passes fewer."""
        first = part.first
        try:
            for row in map(self._table.row, asked.result()):
                first = row.sequence_nr + 1
                yield row
        except ReadFailure as e:
            if _TOO_MANY_TOMBSTONES not in (e.error_code_map or {}).values() or first >= part.last:
                raise
            middle = (first + part.last) // 2
            for half in (part._replace(first=first, last=middle), part._replace(first=middle + 1)):
                yield from self._of_slice(half, self._ask(half))
