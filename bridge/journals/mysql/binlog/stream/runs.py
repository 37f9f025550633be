"""Read a run of ordinary transactions in one loop over the bytes that have arrived.

Applications write one row in each transaction, and the log has four or five events for it. An
object for each event would cost many times more than publishing the row.

An ordinary transaction has the next GTID, changes only rows, and is committed. It may insert into
the table, with the columns that the decoder has already accepted. A run ends before anything else,
and before a transaction that has not arrived whole. `Interpreter` reads that one, event by event.
Even there, the many row events of one large INSERT are decoded together.
"""

import struct
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from io import BytesIO

from bridge.core.model.gtids import Gtid, GtidState, SourceGtid
from bridge.core.model.positions import BinlogPosition
from bridge.journals.mysql.binlog.events import kinds
from bridge.journals.mysql.binlog.events.gtid_event import Origin, gtid_fields, gtid_of
from bridge.journals.mysql.binlog.events.rows import MALFORMED, RowDecoder
from bridge.journals.mysql.binlog.events.table_map import logged_name
from bridge.journals.mysql.binlog.events.wire import QUERY_HEADER, BinlogEventReader, packed_integer
from bridge.journals.mysql.binlog.stream.changes import InsertEntry
from bridge.journals.mysql.binlog.stream.committed_rows import CommittedRows, Step

__all__ = ["RunReader"]

_HEADERS = struct.Struct("<IBIBI10x")
"""A packet's size with its number, and its status; the event's time, type and server."""

_FRAME_BYTES, _FRAME_SIZE = 4, 0xFFFFFF
_TABLE_ID_BYTES = 6
_AFTER_TABLE_ID = 8  # two bytes of flags follow the id
_ROW_CHANGES = kinds.WRITE_ROWS | kinds.UPDATE_ROWS
_PLAIN_INSERTS = kinds.WRITE_ROWS - kinds.COMPRESSED_ROWS


@dataclass(slots=True)
class _Run:
    """Transactions with consecutive GTIDs.

    Attributes:
        end: where their bytes end in the buffer.
        first: the GTID of the first.
        committed_ms: the commit time of each.
        inserts: the rows of each of their inserts into the table, as logged.
        owners: the index of each insert's transaction.
    """

    end: int
    first: Gtid | SourceGtid | None = None
    committed_ms: list[int] = field(default_factory=list)
    inserts: list[bytes] = field(default_factory=list)
    owners: list[int] = field(default_factory=list)


class RunReader:
    """Finds the runs in one stream.

    Args:
        table: database and name, as the server stores them.
    """

    def __init__(self, table: tuple[str, str], decoder: RowDecoder) -> None:
        self._name = logged_name(table)
        self._decoder = decoder
        self._declined = 0  # transactions that are left of a run with an unreadable row

    def read(self, events: BinlogEventReader, taken: GtidState, until: GtidState) -> Step | None:
        """Pass the run that follows the GTIDs `taken`, as far as `until` has its GTIDs.

        Returns None if the next transaction starts no run. Never waits.
        """
        if self._declined:
            self._declined -= 1
            return None
        if not events.is_between_packets:
            return None
        run = self._scan(events.input.data, events.input.at, events.checksum_bytes, until)
        if run.first is None or not run.committed_ms:
            return None
        count = len(run.committed_ms)
        try:
            rows = self._rows(run, taken.texts_before(run.first, count)) if run.inserts else None
        except MALFORMED:
            self._declined = count - 1
            return None
        events.input.at = run.end
        return Step(rows or None, BinlogPosition(taken.having(run.first, count)))

    def more_inserts(
        self, events: BinlogEventReader, descriptions: Mapping[bytes, bytes]
    ) -> InsertEntry | None:
        """Pass the inserts that have arrived next, if they have the columns of the previous one.

        Args:
            descriptions: see `Interpreter`.
        """
        described = self._decoder.described
        if described is None or not events.is_between_packets:
            return None
        data, at, inserts = events.input.data, events.input.at, []
        _, bitmap = self._accepted()
        while (body := at + _HEADERS.size) <= len(data):
            frame, status, _, kind, _ = _HEADERS.unpack_from(data, at)
            after = at + _FRAME_BYTES + (frame & _FRAME_SIZE)
            description = descriptions.get(data[body : body + _TABLE_ID_BYTES])
            if status or after > len(data) or description != described.description:
                break
            rows = _inserted(data, kind, body, after - events.checksum_bytes, bitmap)
            if rows is None or len(rows) > self._decoder.small_bytes:
                break
            inserts.append(rows)
            at = after
        if not inserts:
            return None
        try:
            logged, _ = self._decoder.rows_together(inserts)
        except MALFORMED:
            return None
        events.input.at = at
        return InsertEntry(logged, events=len(inserts))

    def _rows(self, run: _Run, preceding: Sequence[str]) -> CommittedRows:
        logged, insert_of_row = self._decoder.rows_together(run.inserts)
        owners = [run.owners[insert] for insert in insert_of_row]
        numbers = [at - bisect_left(owners, owner) for at, owner in enumerate(owners, start=1)]
        times = [run.committed_ms[owner] for owner in owners]
        return CommittedRows.unsent(logged, times, [preceding[owner] for owner in owners], numbers)

    def _scan(self, data: bytes, at: int, checksum_bytes: int, until: GtidState) -> _Run:  # noqa: PLR0912, PLR0915 - a call for each event would double the time
        run = _Run(at)
        table_map, bitmap = self._accepted()
        small_bytes, available = self._decoder.small_bytes, len(data)
        origin: Origin | None = None
        next_number = last_number = 0
        committed_ms: int | None = None  # of the open transaction
        table_id: bytes | None = None  # the table's, in that transaction
        while (body := at + _HEADERS.size) <= available:
            frame, status, time_s, kind, server_id = _HEADERS.unpack_from(data, at)
            at += _FRAME_BYTES + (frame & _FRAME_SIZE)
            if status or at > available:
                break
            end = at - checksum_bytes
            if kind in kinds.GTIDS:
                if committed_ms is not None:  # the server crashed before the end was logged
                    break
                source, number, committed_ms = gtid_fields(kind, server_id, time_s, data, body)
                if origin is None:
                    run.first = gtid_of(source, number)
                    origin, next_number = source, number
                    last_number = until.last_in_sequence(run.first)
                if source != origin or number != next_number or number > last_number:
                    break
                next_number += 1
                table_id = None
            elif committed_ms is None:
                if kind not in kinds.WITHOUT_EFFECT:
                    break
            elif kind == kinds.TABLE_MAP:
                mapped_id = data[body : body + _TABLE_ID_BYTES]
                mapped = data[body + _AFTER_TABLE_ID : end]
                if mapped == table_map and table_id in (None, mapped_id):
                    table_id = mapped_id
                elif mapped_id == table_id or mapped.startswith(self._name):
                    break
            elif kind in _ROW_CHANGES:
                if data[body : body + _TABLE_ID_BYTES] != table_id:
                    continue
                rows = _inserted(data, kind, body, end, bitmap)
                if rows is None or len(rows) > small_bytes:
                    break
                run.inserts.append(rows)
                run.owners.append(len(run.committed_ms))
            elif kind == kinds.XID:
                run.committed_ms.append(committed_ms)
                run.end, committed_ms = at, None
            elif kind == kinds.QUERY:
                schema_bytes, status_bytes = QUERY_HEADER.unpack_from(data, body)
                text = body + QUERY_HEADER.size + status_bytes + schema_bytes + 1
                if data[text:end] != b"BEGIN":
                    break
            elif kind not in kinds.WITHOUT_EFFECT:
                break
        whole = bisect_left(run.owners, len(run.committed_ms))
        del run.inserts[whole:], run.owners[whole:]
        return run

    def _accepted(self) -> tuple[bytes | None, bytes]:
        """Return the table map that the decoder knows, and the bytes before an insert's rows."""
        if (described := self._decoder.described) is None:
            return None, b""
        # Those are the number of columns, with which a description starts too, and their bitmap.
        description = BytesIO(described.description)
        packed_integer(description)
        count = described.description[: description.tell()]
        return self._name + described.description, count + described.present


def _inserted(data: bytes, kind: int, body: int, end: int, bitmap: bytes) -> bytes | None:
    """Return the rows of an event; None unless it is an uncompressed insert of these columns."""
    if kind not in _PLAIN_INSERTS:
        return None
    columns = body + _AFTER_TABLE_ID
    if kind in kinds.WITH_EXTRA_DATA:  # its length includes these two bytes
        columns += data[columns] + 256 * data[columns + 1]
    rows = columns + len(bitmap)
    return data[rows:end] if data[columns:rows] == bitmap else None
