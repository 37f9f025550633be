"""Count the marked rows of an outbox table in PostgreSQL, and delete its published ones."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Any

from psycopg import Connection, IntegrityError, ServerCursor, errors, sql
from psycopg.rows import TupleRow

from bridge.core.clean_up import OldRow
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.limits import EventLimits
from bridge.core.model.paging import PageLimits
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import Position, WalPosition, WindowPosition
from bridge.core.model.rows import JournalRow
from bridge.errors import SetupError
from bridge.journals.ports.outbox_table import Marks, RowRefusedError
from bridge.journals.ports.risks import Risk
from bridge.journals.postgres.db.byte_arrays import ByteArray, ByteArrayDumper
from bridge.journals.postgres.db.connection import connect, database_errors, own_session
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.statements import compose, load, parameter_safe
from bridge.journals.postgres.db.table import BEFORE_TABLE, PURGED_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import (
    application_rows,
    event_columns,
    event_id_text,
    event_key,
    invalid_text,
    is_event,
    is_sent,
    known_key,
    stored_bytes,
    with_parameters,
)
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.messages import cascading_clean_up
from bridge.journals.shared.outbox_table import (
    BLOCK_ROWS,
    EVENT_ROWS,
    RECEIPT_PREFIX,
    UNMARKED,
    ListedRow,
    SqlOutboxTable,
    warn_of_no_receipts,
    whole_row,
)
from bridge.journals.shared.rows.mapper import distinct_tags
from bridge.layouts import reference

__all__ = ["PostgresOutboxTable"]

_FILE = "outbox_table"
_TRUE = sql.SQL("true")

_BUNDLE_BYTES = 759
"""A row of 808 bytes has so many for its texts: the app, the journal and the bundle."""
_BUNDLE_HEAD = 35
_DIGEST_WIDTH = 33

_Conn = Connection[TupleRow]


def _receipt_names(table: JournalTable) -> dict[str, sql.Composable]:
    """Return the placeholders that find a reader's receipts, for a statement with parameters."""
    app, reader = (with_parameters(sql.Literal(name)) for name in table.reader or ("", ""))
    before, receipt = parameter_safe(table.home, BEFORE_TABLE), sql.Literal(RECEIPT_PREFIX)
    return {"before": before, "app": app, "reader": reader, "receipt": receipt}


def _bundle_size(table: JournalTable) -> dict[str, sql.Composable]:
    """Return the width of a bundle of which ten fill a page exactly, and the digests that it holds.

    Single receipts would later go to any gaps, and make the server log each of those pages.
    """
    width = _BUNDLE_BYTES - len("".join(table.reader or ()).encode())
    digests = max(1, (width - _BUNDLE_HEAD) // _DIGEST_WIDTH)
    return {"width": sql.Literal(width), "digests": sql.Literal(digests)}


def _marks(conn: _Conn, table: JournalTable, name: str = "marks") -> list[TupleRow]:
    layout, columns = table.layout, event_columns(table, "raw")
    is_bare = layout.timestamp and not reference(layout.timestamp).members
    has_moment = table.rising_id or (is_bare and layout.time_format != "text")  # before `init`
    statement = compose(
        _FILE,
        name,
        id=sql.SQL(columns["persistence_id"]),
        tags=sql.SQL(columns["tags"]),
        rows=application_rows(table),
        is_sent=sql.SQL(is_sent(layout, "raw")),
        moment=sql.SQL(columns["moment"] if has_moment else "0"),
        mark=sql.Identifier("raw", layout.sent.column if layout.sent else ""),
        unmarked=sql.Literal(UNMARKED),
    )
    return conn.execute(statement.encode()).fetchall()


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


def _delete(conn: _Conn, statement: str, params: dict[str, Any]) -> int | None:
    """Return how many rows a statement has deleted; None if one is locked."""
    with suppress(errors.LockNotAvailable), conn.transaction():
        conn.execute(load(_FILE)["settings"].encode())
        return conn.execute(statement, params).rowcount
    return None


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
        age_ms, reads_log = table.delete_after_ms or 0, table.reader is not None
        own, installed = self._states
        super().__init__(own, installed, table.layout, age_ms, reads_log=reads_log)

    def marks(self) -> Marks:
        with self._session() as conn:
            found = [_marks(conn, table)[0] for table in self._table.by_group]
        sent, unsent, moments, others, first_unsent = zip(*found, strict=True)
        other = max(filter(None, others), default=None)
        oldest = min((moment for moment in first_unsent if moment is not None), default=None)
        return Marks(sum(sent), sum(unsent), max(moments), other, oldest)

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        with self._session() as conn:
            lists = [
                tags for table in self._table.by_group for tags in _tags(conn, table, row_limit)
            ]
        return distinct_tags(self._table.layout, lists, tag_limit)

    def events(self, limits: EventLimits, *, marked: bool) -> Iterator[Sequence[JournalRow]]:
        max_bytes = limits.payload_bytes + limits.metadata_bytes
        with self._session() as conn, conn.transaction(), ServerCursor(conn, "events") as cursor:
            queries = ReadQueries(self._table, PageLimits(EVENT_ROWS, max_bytes, limits)).on(conn)
            query = queries.stored_rows(max_bytes, marked=marked)
            cursor.execute(query.text, query.params, binary=True)
            while block := cursor.fetchmany(EVENT_ROWS):
                yield [whole_row(raw, queries.row_maker, max_bytes) for raw in block]

    def old_rows(self, limit: int) -> Iterator[OldRow]:
        name = "old_logged_rows" if self._reads_log else "old_copied_rows"
        params = self._parameters() | {"limit": limit}
        with self._session() as conn, conn.transaction(), ServerCursor(conn, "old_rows") as cursor:
            conn.execute("SET LOCAL cursor_tuple_fraction = 1")  # plan for all rows
            cursor.execute(self._statement(name), params)
            while block := cursor.fetchmany(BLOCK_ROWS):
                for table_oid, ctid, xmin, *listed in block:
                    yield self._old_row((table_oid, ctid, xmin), ListedRow(*listed))

    def head(self, rows: Sequence[OldRow]) -> Position:  # noqa: ARG002
        if self._reads_log:
            return WalPosition(self._rows("wal_end")[0][0])
        return WindowPosition(PgSnapshot.parse(self._rows("snapshot")[0][0]))

    def shared_numbers(self) -> IdRanges:
        table = self._table
        name = sql.Identifier(table.schema, table.table).as_string(None)
        params = self._parameters() | {"table": name, "identity": table.layout.identity}
        return IdRanges.of([number for (number,) in self._rows("shared_numbers", **params)])

    def deletion_risks(self) -> Sequence[Risk]:
        params = {"schema": self._table.schema, "table": self._table.table}
        with self._session() as conn:
            found = conn.execute(load(_FILE)["cascades"], params).fetchall()
        return cascading_clean_up(self._table.display_name, found)

    def delete(self, rows: Sequence[OldRow]) -> int | None:
        locations = [row.location for row in rows]
        params = {
            "table_oids": [table_oid for table_oid, _, _ in locations],
            "ctids": [ctid for _, ctid, _ in locations],
            "xmins": [xmin for _, _, xmin in locations],
        }
        display_name = self._table.display_name
        with self._session() as conn:
            journal = parameter_safe(self._table.schema, self._table.table)
            try:
                return _delete(conn, compose(_FILE, "delete", journal=journal), params)
            except (IntegrityError, errors.RaiseException) as e:
                what = f"PostgreSQL: deleting from {display_name}: {e.diag.message_primary}"
                raise RowRefusedError(what, code="database-error") from None
            except errors.ObjectNotInPrerequisiteState as e:
                if e.diag.source_function != "CheckCmdReplicaIdentity":
                    raise
                raise SetupError(
                    f"PostgreSQL: deleting from {display_name}: {e.diag.message_primary}",
                    "another publication has that table: give it a primary key, or run "
                    "`ALTER TABLE … REPLICA IDENTITY FULL` on it",
                    code="journal-unfit",
                ) from None

    def _encode(self, *columns: Sequence[Any]) -> dict[str, object]:
        event_ids, ids, payloads, numbers = columns
        return {
            "event_ids": ByteArray(list(map(str.encode, event_ids))),
            "ids": ByteArray(list(map(str.encode, ids))),
            "payloads": ByteArray(payloads),
            "numbers": "{" + ",".join(map(str, numbers)) + "}",
            "first": numbers[0],
            "count": len(numbers),
        }

    def _add(self, name: str, encoded: dict[str, object], prefix: str) -> None:
        params = encoded | {"prefix": prefix}
        with database_errors(f"storing the receipts of {self._table.display_name}"):
            try:
                self._connected().execute(self._add_statements[name], params, prepare=True)
            except (errors.InsufficientPrivilege, errors.ReadOnlySqlTransaction) as e:
                warn_of_no_receipts(self._table.display_name, e.diag.message_primary or "")

    @cached_property
    def _add_statements(self) -> dict[str, str]:
        table = located(conn := self._connected(), self._table)
        encoding = conn.info.parameter_status("server_encoding")
        is_as_stored = table.layout.binary or encoding in ("UTF8", "SQL_ASCII")
        event_id, id_, text = (f"convert_from({c}, 'UTF8')" for c in ("event_id", "id", "payload"))
        key = event_key(event_id, id_, "payload" if is_as_stored else stored_bytes(text))
        parts = _receipt_names(table) | {"sent": sql.SQL(compose(_FILE, "sent", key=sql.SQL(key)))}
        parts |= _bundle_size(table)
        return {name: compose(_FILE, name, **parts) for name in ("add_receipts", "add_bundles")}

    def orphans(self, up_to: int, limit: int) -> Sequence[str]:
        return [key for (key,) in self._rows("orphans", up_to=up_to, limit=limit)]

    def _delete_entries(self, entries: Sequence[str]) -> None:
        with self._session() as conn:
            statement = compose(_FILE, "delete_receipts", **_receipt_names(self._table))
            _delete(conn, statement, {"entries": list(entries)})

    def _overtaken(self) -> Sequence[TupleRow]:
        with self._session() as conn:
            return [
                row
                for group_table in self._table.by_group
                for row in _marks(conn, group_table, "overtaken")
            ]

    def _receipts(self, keys: Sequence[str]) -> Sequence[TupleRow]:
        return self._rows("receipts", keys=list(keys))

    def _highest_copied(self, position: Position) -> int:
        seen = str(position.new or position.old) if isinstance(position, WindowPosition) else None
        return int(self._rows("highest_copied", seen=seen)[0][0])

    def _rows(self, name: str, **params: object) -> list[TupleRow]:
        with self._session() as conn:
            cursor = conn.execute(self._statement(name), params)
            return cursor.fetchall() if cursor.description else []

    def _statement(self, name: str) -> str:
        """Fill in the placeholders that the head of `outbox_table.sql` describes."""
        table = self._table
        columns = event_columns(table, "raw")
        of_row = {
            "event_key": known_key(table, columns["event_key"]),
            "key": f"encode({columns['event_key']}, 'hex')",
            "event_id": f"coalesce({event_id_text(table, 'raw') or 'NULL'}, '')",
            "id": columns["persistence_id"],
            "tags": columns["tags"],
            "invalid_tags": invalid_text(columns["tags"]),
            "is_sent": is_sent(table.layout, "raw"),
            "is_event": is_event(table.layout, "raw"),
        }
        parts = {part: with_parameters(sql.SQL(text)) for part, text in of_row.items()}
        parts |= _receipt_names(table) | {
            "journal": parameter_safe(table.schema, table.table),
            "outbox": parameter_safe(table.read_schema, table.read_table),
            "payload": parameter_safe("raw", reference(table.layout.payload).column),
            "purged": parameter_safe(table.home, PURGED_TABLE),
            "time_column": parameter_safe("raw", reference(table.layout.timestamp or "").column),
            "is_old": self._is_old(with_parameters(sql.SQL(columns["timestamp"]))),
        }
        number = "backfill_number" if self._reads_log else "copied_number"
        return compose(_FILE, name, number=sql.SQL(compose(_FILE, number, **parts)), **parts)

    def _is_old(self, time: sql.Composable) -> sql.Composable:
        """A row without a time is never old, unless any age will do."""
        layout = self._table.layout
        if not self._age_ms or layout.timestamp is None:
            return _TRUE
        column, name = parameter_safe("raw", layout.timestamp), f"older_{layout.time_format}"
        east_h = sql.Literal(14 if layout.timezone else 0)  # no zone is further ahead of UTC
        return sql.SQL(compose(_FILE, name, column=column, time=time, east_h=east_h))

    @contextmanager
    def _session(self) -> Iterator[_Conn]:
        with database_errors(f"working on the rows of {self._table.display_name}"):
            conn = self._connected()
            # Until there is a schema of bridge's own, `bridge init` may create it at any time.
            if self._table.own_schema is None or self._table.is_pattern:
                for state in self._states:
                    self._table = state.locate(conn)
            yield conn

    def _prepare(self, conn: _Conn, /) -> None:
        own_session(conn)

    def _connect(self) -> _Conn:
        conn = connect(self._url, self._label, unfiltered=True)
        conn.adapters.register_dumper(ByteArray, ByteArrayDumper)
        return conn
