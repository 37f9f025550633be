"""Yield the committed rows of the binary log, each with the position after it.

Not everything in the log was committed. A rolled-back transaction is logged if it created a
temporary table, and so are rows after a savepoint that it rolled back to. So a transaction's
outcome is determined before its first row is returned. A transaction that does not fit in memory is
read twice: once to its end, and then row by row.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import count, repeat
from typing import Any

from bridge.core.model.gtids import GtidState
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import BinlogPosition
from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.binlog.changes import (
    BeginEntry,
    EndEntry,
    InsertEntry,
    RollbackEntry,
    SavepointEntry,
)
from bridge.journals.mysql.binlog.evaluation import CommittedRow
from bridge.journals.mysql.binlog.rows import LoggedRow, RowValues
from bridge.journals.mysql.binlog.stream import BinlogStream
from bridge.journals.shared.page_builder import MANY_ROWS, Content, take_columns, take_page
from bridge.journals.shared.row_mapper import RawRow, RowMaker

__all__ = ["Step", "Transactions"]

Step = tuple[JournalRow | CommittedRow | None, int, GtidState, int]
"""A row, or None at the end of a transaction; its size in bytes; and the fields of the
`BinlogPosition` after it, which is too slow to create for each row.
"""

_PAYLOAD, _SIZE = 2, 3
_ROW_OVERHEAD = 100  # bytes counted for a buffered row, in addition to its values


@dataclass(slots=True)
class _Outcome:
    """How a transaction ended.

    Attributes:
        inserts: the number of its row events for the journal.
        undone: indexes of the row events that it rolled back.
        held: the row events, if they fit in memory.
    """

    committed: bool = False
    inserts: int = 0
    undone: IdRanges = NO_IDS
    held: list[list[LoggedRow]] | None = field(default_factory=list)


class Transactions:
    """Reads forward from a position; used by one thread at a time, except for `interrupt`.

    Args:
        open_stream: opens a stream after a GTID set.
        make: the layout's row mapper.
        limits: a transaction is buffered up to the bytes of a page.
    """

    def __init__(
        self,
        open_stream: Callable[[GtidState], BinlogStream],
        make: RowMaker,
        limits: PageLimits,
    ) -> None:
        self._open = open_stream
        self._make = make
        self._limits = limits
        self._stream: BinlogStream | None = None
        self._next: BeginEntry | None = None

    def interrupt(self) -> None:
        """Make another thread's running call fail soon."""
        if self._stream is not None:
            self._stream.interrupt()

    def steps(self, position: BinlogPosition) -> Iterator[Step]:
        """Return an endless, blocking iterator over the rows committed after a position.

        Raises:
            GoneError: immediately, if the log after that position is not available.
        """
        return self._steps(self._begin(position.taken), position)

    def close(self) -> None:
        """Close the connections; a second call does nothing."""
        if self._stream is not None:
            self._stream.close()
            self._stream = None

    def _begin(self, taken: GtidState) -> BinlogStream:
        self.close()
        self._next = None
        self._stream = self._open(taken)
        return self._stream

    def _steps(self, stream: BinlogStream, position: BinlogPosition) -> Iterator[Step]:
        taken, known = position.taken, position.rows
        while True:
            begun = self._beginning(stream)
            outcome = self._outcome(stream)
            inserts: Iterable[list[LoggedRow]] = outcome.held or ()
            if outcome.committed and outcome.held is None:
                stream = self._begin(taken)
                self._beginning(stream)
                inserts = _inserts(stream)
            if outcome.committed:
                yield from self._rows(inserts, outcome.undone, taken, known, begun.committed_ms)
            taken, known = taken.having(begun.gtid), 0
            yield None, 0, taken, 0

    def _beginning(self, stream: BinlogStream) -> BeginEntry:
        """Return the next beginning; it was read already if the last transaction had no end."""
        begun, self._next = self._next, None
        while begun is None:
            entry = stream.next()
            begun = entry if isinstance(entry, BeginEntry) else None
        return begun

    def _outcome(self, stream: BinlogStream) -> _Outcome:
        outcome, size = _Outcome(), 0
        savepoints: dict[str, int] = {}
        while True:
            entry = stream.next(with_rows=outcome.held is not None)
            if isinstance(entry, InsertEntry):
                outcome.inserts += 1
                for row in entry.rows:
                    size += (
                        row.size if isinstance(row, RowValues) else row[0][_SIZE]
                    ) + _ROW_OVERHEAD
                if size > self._limits.max_bytes:
                    outcome.held = None
                elif outcome.held is not None:
                    outcome.held.append(entry.rows)
            elif isinstance(entry, EndEntry):
                outcome.committed = entry.committed
                return outcome
            elif isinstance(entry, SavepointEntry):
                savepoints[entry.name.lower()] = outcome.inserts
            elif isinstance(entry, RollbackEntry):
                first = savepoints.get(entry.name.lower(), 0)
                outcome.undone |= IdRanges.between(first, outcome.inserts - 1)
            else:  # the server crashed before the end was logged
                self._next = entry
                return outcome

    def _rows(
        self,
        inserts: Iterable[list[LoggedRow]],
        undone: IdRanges,
        taken: GtidState,
        known: int,
        committed_ms: int,
    ) -> Iterator[Step]:
        """Yield the rows of the transaction after `taken`, except for the first `known`."""
        before, number, make = str(taken), 0, self._make
        for at, rows in enumerate(inserts):
            if undone.ranges and at in undone:
                continue
            if number >= known and (page := self._by_column(rows, before, number)):
                yield from zip(*page, repeat(taken), count(number + 1), strict=False)
                number += len(rows)
                continue
            for logged in rows:
                number += 1
                if number <= known:
                    continue
                if isinstance(logged, RowValues):
                    yield (
                        CommittedRow(logged, committed_ms, (before, number)),
                        logged.size,
                        taken,
                        number,
                    )
                else:
                    values, content = logged
                    raw = values + (before, number)  # noqa: RUF005 - faster than unpacking
                    row = make(raw, raw[_PAYLOAD]) if content is None else self._large(raw, content)
                    yield row, raw[_SIZE], taken, number

    def _by_column(
        self, rows: Sequence[LoggedRow], before: str, number: int
    ) -> tuple[list[JournalRow], Sequence[int]] | None:
        """Return the events and sizes of the rows after `number`; None if any is unusual."""
        plain = [row[0] for row in rows if not isinstance(row, RowValues) and row[1] is None]
        if len(plain) < max(len(rows), MANY_ROWS):
            return None
        keys = [before] * len(rows), range(number + 1, number + 1 + len(rows))
        columns: list[Sequence[Any]] = [*zip(*plain, strict=True), *keys]
        events = take_columns(columns, self._make, self._limits)
        return (events, columns[_SIZE]) if events and len(events) == len(rows) else None

    def _large(self, raw: RawRow, content: Content) -> JournalRow:
        [row], _ = take_page([raw], self._make, lambda _: content, self._limits)
        return row


def _inserts(stream: BinlogStream) -> Iterator[list[LoggedRow]]:
    """Yield the row events of a transaction that is known to have an end."""
    while not isinstance(entry := stream.next(), EndEntry):
        if isinstance(entry, InsertEntry):
            yield entry.rows
