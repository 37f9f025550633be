"""Count the marked rows of an outbox table in PostgreSQL, and delete its published ones."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from psycopg import Connection, errors, sql
from psycopg.rows import TupleRow

from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import Position, WalPosition, WindowPosition
from bridge.journals.ports.outbox_table import Confirmation, Listing, Marks
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.statements import compose, load, parameter_safe
from bridge.journals.postgres.db.table import BEFORE_TABLE, PURGED_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import (
    application_rows,
    event_columns,
    event_id_text,
    invalid_text,
    is_event,
    is_sent,
    with_parameters,
)
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.outbox_table import (
    RECEIPT_PREFIX,
    UNMARKED,
    SqlOutboxTable,
    confirmation,
)
from bridge.journals.shared.row_mapper import distinct_tags
from bridge.layouts import reference

__all__ = ["PostgresOutboxTable", "receipt_names"]

_FILE = "outbox_table"
_TRUE = sql.SQL("true")

_Conn = Connection[TupleRow]


def receipt_names(table: JournalTable) -> dict[str, sql.Composable]:
    """Return the placeholders that find a reader's receipts, for a statement with parameters."""
    app, reader = (with_parameters(sql.Literal(name)) for name in table.reader or ("", ""))
    return {"before": parameter_safe(table.home, BEFORE_TABLE), "app": app, "reader": reader}


def _locations(rows: Sequence[Sequence[Any]]) -> dict[str, object]:
    names = enumerate(("tables", "locations", "xmins"))
    return {name: [row[index] for row in rows] for index, name in names}


def _marks(conn: _Conn, table: JournalTable) -> TupleRow:
    layout = table.layout
    is_bare = layout.timestamp and not reference(layout.timestamp).members
    has_moment = table.rising_id or (is_bare and layout.time_format != "text")  # before `init`
    statement = compose(
        _FILE,
        "marks",
        rows=application_rows(table),
        is_sent=sql.SQL(is_sent(layout, "raw")),
        moment=sql.SQL(event_columns(table, "raw")["moment"] if has_moment else "0"),
        mark=sql.Identifier("raw", layout.sent.column if layout.sent else ""),
        unmarked=sql.Literal(UNMARKED),
    )
    [found] = conn.execute(statement.encode())
    return found


def _tags(conn: _Conn, table: JournalTable, row_limit: int) -> list[str]:
    statement = compose(
        _FILE,
        "tag_lists",
        tags=sql.SQL(event_columns(table, "raw")["tags"]),
        rows=application_rows(table),
        limit=sql.Literal(row_limit),
        invalid=sql.SQL(invalid_text("tag_list")),
    )
    return [text for (text,) in conn.execute(statement.encode())]


class PostgresOutboxTable(SqlOutboxTable[_Conn]):
    """Finds rows again by their location, so the table needs no primary key."""

    def __init__(self, target: SqlTarget[JournalTable]) -> None:
        self._url = target.url
        self._table = table = target.table
        self._label = f"bridge purge {'/'.join(target.relay)} table"
        self._states = [
            PostgresState(owner, table)
            for owner in (target.relay, table.reader or ("", table.table))
        ]
        super().__init__(self._states[0], self._states[1], table.delete_after_ms or 0)

    def marks(self) -> Marks:
        with self._session() as conn:
            found = [_marks(conn, table) for table in self._table.by_group]
        sent, unsent, moments, others = zip(*found, strict=True)
        return Marks(sum(sent), sum(unsent), max(moments), max(filter(None, others), default=None))

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        with self._session() as conn:
            lists = [one for table in self._table.by_group for one in _tags(conn, table, row_limit)]
        return distinct_tags(self._table.layout, lists, tag_limit)

    def old_rows(self, parked: Collection[str], limit: int, *, only_read: bool = False) -> Listing:
        params = self._conditions(parked) | self._repeats() | {"limit": limit}
        name = "old_read_rows" if only_read and self._may_be_unread(params) else "old_rows"
        with self._session() as conn:
            rows = conn.execute(self._statement(name), params).fetchall()
            return Listing(rows, self._head(conn))

    def confirm(
        self, rows: Sequence[Sequence[Any]], parked: Collection[str], last_number: int
    ) -> Confirmation:
        params = self._conditions(parked) | _locations(rows) | {"last_number": last_number}
        params |= self._repeats()
        if not self._may_be_unread(params):
            return Confirmation(rows)
        with self._session() as conn:
            found = conn.execute(self._statement("confirm"), params).fetchall()
        return confirmation(found, has_receipts=self._table.reader is not None)

    def orphans(self, limit: int) -> Sequence[str]:
        if self._table.reader is None:
            return ()
        params = {**self._conditions(()), "limit": limit}
        with self._session() as conn:
            return [key for (key,) in conn.execute(self._statement("orphans"), params)]

    def delete_receipts(self, keys: Sequence[str]) -> None:
        params = {"receipts": [RECEIPT_PREFIX + key for key in keys]}
        with self._session() as conn, suppress(errors.LockNotAvailable), conn.transaction():
            conn.execute(load(_FILE)["settings"].encode())
            conn.execute(self._statement("delete_receipts"), params)

    def delete(self, rows: Sequence[Sequence[Any]], parked: Collection[str]) -> int:
        params = self._conditions(parked) | _locations(rows)
        with self._session() as conn, suppress(errors.LockNotAvailable), conn.transaction():
            conn.execute(load(_FILE)["settings"].encode())
            return conn.execute(self._statement("delete"), params).rowcount
        return 0

    def _may_be_unread(self, params: Mapping[str, object]) -> bool:
        return self._table.reader is not None or bool(params["unchecked"])

    def _head(self, conn: _Conn) -> Position:
        if self._table.reader is not None:
            [(lsn,)] = conn.execute(load(_FILE)["wal_end"].encode())
            return WalPosition(lsn)
        [(snapshot,)] = conn.execute(load(_FILE)["snapshot"].encode())
        return WindowPosition(PgSnapshot.parse(snapshot))

    def _statement(self, name: str) -> str:
        table = self._table
        columns = {
            name: with_parameters(sql.SQL(text))
            for name, text in event_columns(table, "raw").items()
        }
        sent = with_parameters(sql.SQL(is_sent(table.layout, "raw")))
        event_id = with_parameters(
            sql.SQL(f"coalesce({event_id_text(table, 'raw') or 'NULL'}, '')")
        )
        copies = {
            "is_sent": sent,
            "key": columns["event_key"],
            "event_id": event_id,
            "outbox": parameter_safe(table.read_schema, table.read_table),
            "purged": parameter_safe(table.home, PURGED_TABLE),
        }
        may_go = compose(
            _FILE,
            "may_go",
            is_event=with_parameters(sql.SQL(is_event(table.layout, "raw"))),
            is_old=self._is_old(columns["timestamp"]),
            was_seen=_TRUE if table.reader else sql.SQL(compose(_FILE, "was_copied", **copies)),
            id=columns["persistence_id"],
        )
        parts = receipt_names(table) | {
            "journal": parameter_safe(table.schema, table.table),
            "may_go": sql.SQL(may_go),
            "is_sent": sent,
            "key": sql.SQL("encode({}, 'hex')").format(columns["event_key"]),
            "event_id": event_id,
        }
        for part in ("is_listed", "was_read", "old_receipts"):
            parts[part] = sql.SQL(compose(_FILE, part, **parts))
        if table.reader is None:
            parts["was_read"] = sql.SQL(compose(_FILE, "is_no_repeat", **copies))
        return compose(_FILE, name, **parts)

    def _is_old(self, time: sql.Composable) -> sql.Composable:
        """A row without a time is never old, unless any age will do."""
        layout = self._table.layout
        if not self._age_ms or layout.timestamp is None:
            return _TRUE
        column = parameter_safe("raw", layout.timestamp)
        return sql.SQL(compose(_FILE, f"older_{layout.time_format}", column=column, time=time))

    @contextmanager
    def _session(self) -> Iterator[_Conn]:
        with database_errors(f"working on the rows of {self._table.display_name}"):
            conn = self._connected()
            self._table = located(conn, self._table)  # `bridge init` may have run meanwhile
            for state in self._states:
                state.locate(conn)
            yield conn

    def _connect(self) -> _Conn:
        return connect(self._url, self._label, unfiltered=True)
