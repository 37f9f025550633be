"""Read the events of many entities concurrently, in bounded memory, tolerating single failures."""

from collections.abc import Iterator, Sequence
from itertools import chain, count

from cassandra import ReadFailure
from cassandra.cluster import ResponseFuture, Session

from bridge.core.model.losses import LossCause
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import EventRange, EventsRead, leading_ranges
from bridge.errors import SetupError
from bridge.journals.cassandra.grouped_reads import GroupedReads
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import SET_PARTITION_SIZE, CassandraTable, Slice
from bridge.logs import get_logger
from bridge.logs.losses import report_loss
from bridge.writer.cassandra.driver import bound

__all__ = ["CassandraEventReader"]

_log = get_logger("bridge.journals.cassandra")

_AT_ONCE = 32
"""Entities that are queried concurrently."""

_MAX_FETCH_SIZE = 1_000
_TOO_MANY_TOMBSTONES = 1
"""The native protocol's code for this reason of a read failure."""


class CassandraEventReader:
    """Reads events by primary key over one session.

    Args:
        serial: the consistency level for thorough reads; None for an ordinary reader.
    """

    def __init__(self, session: Session, table: CassandraTable, serial: int | None = None) -> None:
        self._session = session
        self._table = table
        self._serial = serial
        self._select = table.statement("events")
        self._grouped = GroupedReads(session, table) if serial is None else None
        self._fetched = 50

    def read(self, ranges: Sequence[EventRange], limits: PageLimits) -> list[EventsRead]:
        """Implement `UnorderedStore.read`.

        An entity whose damaged partition the replicas refuse to read yields no events for now, so
        that only it waits. Replicas that do not respond are an error.

        Raises:
            SetupError: an event is in a partition that the relay would not read.
        """
        responses: list[EventsRead] = []
        rows = size = 0
        with cassandra_errors("reading events"):
            while len(responses) < len(ranges):
                largest = 1
                for response in self._read_next(ranges[len(responses) :], limits, rows):
                    responses.append(response)
                    sizes = [len(row.payload or b"") for row in response.rows]
                    rows, size = rows + len(sizes), size + sum(sizes)
                    # Fetch fewer rows at a time if they are large: all entities run concurrently.
                    largest = max([largest, *sizes])
                    self._fetched = max(
                        1, min(_MAX_FETCH_SIZE, limits.max_bytes // _AT_ONCE // largest)
                    )
                    if rows >= limits.max_rows or size >= limits.max_bytes:
                        return responses
        return responses

    def _read_next(
        self, ranges: Sequence[EventRange], limits: PageLimits, rows_read: int
    ) -> Iterator[EventsRead]:
        """Yield responses for the first ranges: from grouped reads if possible, else singly."""
        room = min(limits.max_rows - rows_read, _AT_ONCE * self._fetched)
        fitting = leading_ranges(ranges, room)
        grouped = self._grouped
        complete = grouped.read(fitting, self._fetched, limits.max_bytes) if grouped else {}
        some = ranges[: max(len(fitting), min(_AT_ONCE, room))]
        others = [wanted for wanted in some if wanted not in complete]
        singly = chain.from_iterable(
            self._read_singly(others[start : start + _AT_ONCE], limits)
            for start in range(0, len(others), _AT_ONCE)
        )
        for wanted in some:
            yield EventsRead(complete[wanted], False) if wanted in complete else next(singly)

    def _read_singly(
        self, ranges: Sequence[EventRange], limits: PageLimits
    ) -> Iterator[EventsRead]:
        pending = [self._query(next(self._table.slices(wanted))) for wanted in ranges]
        for wanted, first in zip(ranges, pending, strict=True):
            yield self._collect(wanted, first, limits)

    def _query(self, part: Slice) -> ResponseFuture:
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
        """Detect an event in an unexpected partition, which would look like an unwritten one."""
        there = {row.sequence_nr for row in rows}
        missing = next(number for number in count(wanted.first) if number not in there)
        if missing > wanted.last or not (part := self._table.neighbour_slice(wanted[0], missing)):
            return
        for row in self._of_slice(part, self._query(part)):
            problem = self._table.misplaced(row.sequence_nr, part.partition_nr)
            raise SetupError(
                f"Cassandra: entity {row[0]!r}: {problem}", SET_PARTITION_SIZE, code="journal-unfit"
            )

    def _of_entity(self, wanted: EventRange, first: ResponseFuture) -> Iterator[JournalRow]:
        """Read partition after partition: a gap may be at their boundary."""
        reached = wanted.first - 1
        for number, part in enumerate(self._table.slices(wanted)):
            for row in self._of_slice(part, self._query(part) if number else first):
                if row.sequence_nr > reached:
                    reached = row.sequence_nr
                    yield row
                else:
                    report_loss(
                        _log.error,
                        LossCause.REPEATED_NUMBER,
                        entity=row[0],
                        sequence_nr=row.sequence_nr,
                    )
            if reached >= wanted.last:
                return

    def _of_slice(self, part: Slice, pending: ResponseFuture) -> Iterator[JournalRow]:
        """Halve a read that replicas abort for too many tombstones, so that each passes fewer."""
        first = part.first
        try:
            for row in map(self._table.row, pending.result()):
                first = row.sequence_nr + 1
                yield row
        except ReadFailure as e:
            if _TOO_MANY_TOMBSTONES not in (e.error_code_map or {}).values() or first >= part.last:
                raise
            middle = (first + part.last) // 2
            for half in (part._replace(first=first, last=middle), part._replace(first=middle + 1)):
                yield from self._of_slice(half, self._query(half))
