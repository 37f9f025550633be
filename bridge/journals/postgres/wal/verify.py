"""The verify source for the `wal` ordering, whose rows do not show when they were committed.

The WAL after the cursor lists the pending rows; all other rows are published.
"""

from collections.abc import Iterator

from psycopg import sql

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition, Position, WalPosition
from bridge.errors import OperatorError
from bridge.journals.log.old_rows import aged_event
from bridge.journals.ports.verify import RowState, SourceEvent, VerifySource
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import BEFORE_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import row_age, stored_source
from bridge.journals.postgres.polling.verify import PostgresSource
from bridge.journals.postgres.wal.slot import reader_of, require_slot, require_undamaged
from bridge.journals.postgres.wal.stream.backlog import pending_rows
from bridge.journals.shared.verify.digests import row_content
from bridge.journals.shared.verify.source import position_and_origin

__all__ = ["PostgresWalSource", "open_wal_outbox_source"]

_FILE = "verify"


class PostgresWalSource(PostgresSource):
    _listed_from: WalPosition | None = None

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        """Fall back to every row if the WAL since `earlier` is gone."""
        try:
            self._list_after(_wal_position(earlier))
        except OperatorError:
            return self._rows()
        return self._rows(since=self._part("since_backfill", state=self._state(earlier)))

    def _begin(self) -> None:
        """Take the snapshot. The list lives in its transaction: a pooler shares the session."""
        self._conn.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        self._conn.execute(compose(_FILE, "create_listed").encode())
        self._conn.execute("SET TRANSACTION READ ONLY")
        if self._cursor is None:  # every row is pending, and the slot may have advanced
            database, slot = require_slot(self._conn, self._table)
            require_undamaged(self._display_name, slot, database.slot_status())
        else:
            self._list_after(_wal_position(self._cursor))

    def _list_after(self, start: WalPosition | None) -> None:
        """List the keys committed after a position; None: after the backfill."""
        before = self._listed_from
        if before is not None and start is not None and start >= before:
            return
        statement = compose(_FILE, "list").encode()
        for rows in pending_rows(self._url, "bridge verify", self._table, start):
            if rows:
                keys = ((row.persistence_id, row.sequence_nr, *row.sort_key) for row in rows)
                params = [list(column) for column in zip(*keys, strict=True)]
                with self._errors():
                    self._conn.execute(statement, params)
        self._listed_from = start or WalPosition(0)

    def _state(self, cursor: Cursor | None) -> sql.Composable:
        position, origin = position_and_origin(cursor)
        app, journal = reader_of(self._table)
        start = position if isinstance(position, WalPosition) else WalPosition(0)
        return self._part(
            "state_by_log",
            before=sql.Identifier(self._table.home, BEFORE_TABLE),
            app=sql.Literal(app),
            journal=sql.Literal(journal),
            backfill=self._backfill(position, origin),
            lsn=sql.Literal(start.lsn),
            number=sql.Literal(start.rows),
            other=sql.Literal(int(_other(position))),
        )


class _IdentifiedRows(PostgresSource):
    """Rows without sequence numbers, which the reconciler reads only by `rows`."""

    def rows(self) -> Iterator[SourceEvent]:
        table = self._table
        with self._errors():
            numbering = require_slot(self._conn, table)[0].numbering()
        statement = compose(
            _FILE,
            "identified_rows",
            stored=stored_source(table),
            age=sql.SQL("nullif({}, 0)").format(row_age(table)),
            floor=sql.Literal(numbering.floor if numbering else None),
            compared=self._compared(self._max_payload_bytes),
        )
        for pid, event_id, key, moment, is_new, tags, tags_fit, *parts in self._stream(statement):
            known = self._read_tags(tags) if tags_fit else None
            row = aged_event(pid, event_id, known, row_content(table.layout, *parts), is_new=is_new)
            row.digest = key
            row.rising_id = moment if table.rising_id else None
            yield row


def open_wal_outbox_source(
    url: str, table: JournalTable, _cursor: Cursor | None, max_payload_bytes: int | None
) -> VerifySource:
    """Return the source of an outbox table, whose rows do not show where the cursor is."""
    return _IdentifiedRows(url, table, None, max_payload_bytes)


def _wal_position(cursor: Cursor | None) -> WalPosition | None:
    position = cursor.position if cursor else None
    return position if isinstance(position, WalPosition) else None


def _other(position: Position | None) -> RowState:
    """Return the state of a row that is neither listed nor part of the backfill."""
    in_backfill = position is None or isinstance(position, BackfillPosition)
    return RowState.PENDING if in_backfill else RowState.EXPECTED
