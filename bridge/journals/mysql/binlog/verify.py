"""The verify source for the `binlog` ordering, whose rows do not show when they were committed.

The rows in the log after the cursor are listed in a temporary table; all others were committed
earlier.
"""

import json
from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Any

from bridge.core.model.cursor import Cursor
from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BackfillPosition, BinlogPosition, Position, progress_key
from bridge.errors import OperatorError
from bridge.journals.log.old_rows import aged_event
from bridge.journals.mysql.binlog.gtid_range import end_at_snapshot
from bridge.journals.mysql.binlog.setup.numbered_start import numbering_of
from bridge.journals.mysql.binlog.setup.start import start_position
from bridge.journals.mysql.binlog.stream.reader import pending_rows
from bridge.journals.mysql.db.column_sql import stored_id
from bridge.journals.mysql.db.row_fetcher import decoded
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.verify import BLOCK_ROWS, MysqlSource
from bridge.journals.ports.verify import RowState, SourceEvent, VerifySource
from bridge.journals.shared.verify.source import position_and_origin, state_in_backfill

__all__ = ["BinlogSource", "open_binlog_outbox_source"]

_Raw = tuple[Any, ...]
"""Persistence id, sequence number, tags, binlog position, time, 0, whether it is backfill, and the
content.
"""


class BinlogSource(MysqlSource):
    _listed_from: BinlogPosition | None = None

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        """Fall back to every row if the log since `earlier` is gone."""
        try:
            self._list_after(earlier)
        except OperatorError:
            return self.rows()
        return super().rows_since(earlier)

    def _accepts(self, position: Position) -> bool:
        return isinstance(position, BinlogPosition | BackfillPosition)

    def _begin(self) -> None:
        """Create the temporary table first: the snapshot's transaction is read-only."""
        self._session.rows(self._sql.get("binlog", "create_listed"))
        super()._begin()
        self._until = end_at_snapshot(self._session)
        self._list_after(self._cursor)

    def _list_after(self, cursor: Cursor | None) -> None:
        """List the keys committed after a cursor, up to the snapshot."""
        start = self._binlog_position(cursor)
        before = self._listed_from
        if before is not None and progress_key(start) >= progress_key(before):
            return
        rows = pending_rows(self._session, self._url, self._table, start, self._until)
        while block := list(islice(rows, BLOCK_ROWS)):
            keys = [
                (stored_id(row[0]), row[1], GtidState.parse(str(row.place[0])).size, row.place[1])
                for row in block
            ]
            self._session.rows(load("binlog", "list"), {"rows": json.dumps(keys)})
        self._listed_from = start

    def _binlog_position(self, cursor: Cursor | None) -> BinlogPosition:
        position = cursor.position if cursor else None
        if isinstance(position, BinlogPosition):
            return position
        began = start_position(self._session, self._table.reader or ("", ""))
        return BinlogPosition(began or self._until)

    def _raw(self, entities: Sequence[str] | None = None, **parts: str) -> Iterator[_Raw]:
        if entities is None or entities:
            yield from self._by_key("listed_events", entities, **parts)

    def _state(self, cursor: Cursor | None, row: _Raw) -> int:
        pid, seq, _, logged_at, time, _, is_backfill = row[:7]
        position, origin = position_and_origin(cursor)
        if is_backfill:
            if isinstance(origin, BinlogPosition):
                return RowState.BEFORE_START
            if isinstance(position, BinlogPosition):
                return RowState.EXPECTED
            return state_in_backfill(position, (pid, seq), time)
        if not isinstance(position, BinlogPosition):
            return RowState.PENDING
        pending = logged_at is not None and (1, *map(int, logged_at.split())) > progress_key(
            position
        )
        return RowState.PENDING if pending else RowState.EXPECTED


class _IdentifiedRows(MysqlSource):
    """Rows without sequence numbers, which the reconciler reads only by `rows`."""

    def rows(self) -> Iterator[SourceEvent]:
        numbering = numbering_of(self._session, self._table.reader or ("", ""))
        floor = numbering.floor if numbering else None
        blocks = self._session.blocks(self._statement("identified_rows", None), BLOCK_ROWS)
        for pid, event_id, key, moment, age, tags, *content in chain.from_iterable(blocks):
            is_new = floor is None or (age > floor if age else None)
            known, compared = self._tags(tags), self._content(*content)
            row = aged_event(pid, decoded(event_id) or "", known, compared, is_new=is_new)
            row.digest = key
            row.rising_id = age if self._table.layout.id and moment == age else None
            yield row


def open_binlog_outbox_source(
    url: str, table: MysqlTable, _cursor: Cursor | None, max_payload_bytes: int | None
) -> VerifySource:
    """Return the source of an outbox table, whose rows do not show where the cursor is."""
    return _IdentifiedRows(url, table, None, max_payload_bytes)
