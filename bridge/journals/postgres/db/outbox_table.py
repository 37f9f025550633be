"""Count the marked rows of an outbox table in PostgreSQL, and clean up its published ones."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from hashlib import sha256
from json.encoder import encode_basestring
from typing import Any, Final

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
from bridge.journals.postgres.db.connection import connect, database_errors, own_session
from bridge.journals.postgres.db.encoding import python_codec
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.statements import compose, load, parameter_safe
from bridge.journals.postgres.db.table import (
    BEFORE_TABLE,
    PURGED_TABLE,
    QUEUE_TABLE,
    STATE_TABLE,
    JournalTable,
)
from bridge.journals.postgres.db.table_expressions import (
    application_rows,
    event_columns,
    event_id_text,
    invalid_text,
    is_event,
    is_new_event,
    is_sent,
    known_key,
    with_parameters,
)
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.mark_values import MarkKind, unfit_mark
from bridge.journals.shared.messages import cascading_clean_up
from bridge.journals.shared.outbox_table import (
    BLOCK_ROWS,
    EVENT_ROWS,
    INTEGER_ID,
    TEXT_ID,
    UNMARKED,
    UUID_ID,
    SqlOutboxTable,
    whole_row,
)
from bridge.journals.shared.rows.mapper import distinct_tags
from bridge.layouts import reference

__all__ = ["PostgresOutboxTable"]

_FILE = "outbox_table"
_TRUE = sql.SQL("true")

_INDEXED_IDS: Final[Mapping[str, re.Pattern[str]]] = {
    **dict.fromkeys(("smallint", "integer", "bigint"), INTEGER_ID),
    **dict.fromkeys(("text", "character varying", "character"), TEXT_ID),
    "uuid": UUID_ID,
}
_MARK_KINDS: Final[Mapping[str, MarkKind]] = {
    "boolean": "flag",
    "bit": "flag",
    "smallint": "flag",
    "integer": "int",
    "bigint": "bigint",
    "numeric": "bigint",
    "date": "local_time",
    "timestamp without time zone": "local_time",
    "timestamp with time zone": "utc_time",
}

_Conn = Connection[TupleRow]


def _array(values: Sequence[str]) -> str:
    """Return the text of an array. psycopg's own takes longer than the statement that it is for."""
    escaped = "\0".join(values).replace("\\", "\\\\").replace('"', '\\"')
    return '{"' + escaped.replace("\0", '","') + '"}' if values else "{}"


def _escaped(texts: Sequence[str]) -> Sequence[str]:
    """Return the strings as they stand between JSON's quotes; usually none of them changes."""
    joined = "".join(texts)
    if len(encode_basestring(joined)) == len(joined) + len('""'):
        return texts
    return [encode_basestring(text)[1:-1] for text in texts]


def _marks(conn: _Conn, table: JournalTable, name: str = "marks") -> list[TupleRow]:
    layout, columns = table.layout, event_columns(table, "raw")
    is_bare = layout.timestamp and not reference(layout.timestamp).members
    has_time = is_bare and layout.time_format != "text"  # one that can be read before `init`
    has_moment = table.rising_id or has_time
    statement = compose(
        _FILE,
        name,
        id=sql.SQL(columns["persistence_id"]),
        tags=sql.SQL(columns["tags"]),
        rows=application_rows(table),
        is_sent=sql.SQL(is_sent(layout, "raw")),
        moment=sql.SQL(columns["moment"] if has_moment else "0"),
        time=sql.SQL(columns["timestamp"] if has_time else "0"),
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


def _without_waiting(conn: _Conn, statement: str, params: dict[str, Any]) -> int | None:
    """Return how many rows a statement has changed; None if one is locked."""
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
        self._codec: str | None = None
        self._statements: dict[str, str] = {}
        self._column_types: dict[str | None, TupleRow] = {}
        own, installed = self._states
        super().__init__(own, installed, table.layout, age_ms, reads_log=reads_log)

    def marks(self) -> Marks:
        with self._session() as conn:
            found = [_marks(conn, table)[0] for table in self._table.by_group]
        sent, unsent, moments, others, first_unsent, sent_ms, unsent_ms = zip(*found, strict=True)
        other = max(filter(None, others), default=None)
        oldest = min((moment for moment in first_unsent if moment is not None), default=None)
        return Marks(
            sum(sent), sum(unsent), max(moments), other, oldest, max(sent_ms), min(unsent_ms)
        )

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

    def _listing(self, name: str, **params: Any) -> Iterator[Sequence[Any]]:
        if "ids" in params:
            params["ids"] = _array(params["ids"])
        with self._session() as conn, conn.transaction(), ServerCursor(conn, "listing") as cursor:
            conn.execute("SET LOCAL cursor_tuple_fraction = 1")  # plan for all rows
            if name == "rows_by_id":  # else each block of ids may scan a table of a million rows
                conn.execute("SET LOCAL enable_seqscan = off")
            cursor.execute(self._statement(name), params)
            while block := cursor.fetchmany(BLOCK_ROWS):
                for row in block:
                    yield row[:3], *row[3:]

    def head(self, rows: Sequence[OldRow]) -> Position:  # noqa: ARG002
        if self._reads_log:
            return WalPosition(self._rows("wal_end")[0][0])
        return WindowPosition(PgSnapshot.parse(self._rows("snapshot")[0][0]))

    def shared_numbers(self) -> IdRanges:
        params = self._parameters() | {"table": self._name, "identity": self._layout.identity}
        return IdRanges.of([number for (number,) in self._rows("shared_numbers", **params)])

    def deletion_risks(self) -> Sequence[Risk]:
        params = {"schema": self._table.schema, "table": self._table.table}
        with self._session() as conn:
            found = conn.execute(load(_FILE)["cascades"], params).fetchall()
        return cascading_clean_up(self._table.display_name, found)

    def _change(self, name: str, rows: Sequence[OldRow], **params: object) -> int | None:
        for at, column in enumerate(("table_oids", "ctids", "xmins")):
            params[column] = _array([row.location[at] for row in rows])
        doing = "marking rows of" if name == "mark" else "deleting from"
        subject = f"PostgreSQL: {doing} {self._table.display_name}"
        with self._session() as conn:
            try:
                return _without_waiting(conn, self._statement(name), params)
            except (IntegrityError, errors.RaiseException) as e:
                what = f"{subject}: {e.diag.message_primary}"
                raise RowRefusedError(what, code="database-error") from None
            except errors.DataError:
                if name != "mark":
                    raise
                raise unfit_mark(self._table.display_name, self._layout, params["mark"]) from None
            except errors.ObjectNotInPrerequisiteState as e:
                if e.diag.source_function != "CheckCmdReplicaIdentity":
                    raise
                raise SetupError(
                    f"{subject}: {e.diag.message_primary}",
                    "another publication has that table: give it a primary key, or run "
                    "`ALTER TABLE … REPLICA IDENTITY FULL` on it",
                    code="journal-unfit",
                ) from None

    def unlist(self, entries: Sequence[str]) -> None:
        if self._reads_log:
            with self._session() as conn:
                _without_waiting(conn, self._statement("unlist"), {"entries": _array(entries)})

    def prepare_entries(self) -> None:
        if self._codec is None:
            with self._session() as conn:
                self._codec = python_codec(conn.info.parameter_status("server_encoding") or "")

    def _digests(
        self, event_ids: Sequence[str], ids: Sequence[str], payloads: Sequence[bytes | None]
    ) -> list[str]:
        """See `row_digest` in `source.sql`. A wrong digest only keeps its row in the table."""
        codec = self._codec or "utf-8"
        stored = [payload or b"" for payload in payloads]
        if codec != "utf-8" and not self._layout.binary:
            stored = [data.decode(errors="replace").encode(codec, "replace") for data in stored]
        return [
            sha256(f'["{event_id}", "{id_}"]'.encode(codec, "replace") + data).hexdigest()[:32]
            for event_id, id_, data in zip(_escaped(event_ids), _escaped(ids), stored, strict=True)
        ]

    def _indexed_ids(self) -> re.Pattern[str] | None:
        kind, has_index = self._column_type(self._layout.identity)
        return _INDEXED_IDS.get(kind) if has_index else None

    def _mark_kind(self) -> MarkKind:
        kind, _ = self._column_type(self._layout.sent.column if self._layout.sent else None)
        return _MARK_KINDS.get(kind, "text")

    def _column_type(self, column: str | None) -> TupleRow:
        """Return a column's type, and whether it has an index; a path into JSON has neither."""
        if column not in self._column_types:
            found = self._rows("column_type", table=self._name, column=column)
            self._column_types[column] = found[0] if found else ("", False)
        return self._column_types[column]

    def _forget_catalog(self) -> None:
        self._column_types.clear()

    @property
    def _name(self) -> str:
        return sql.Identifier(self._table.schema, self._table.table).as_string(None)

    def _overtaken(self) -> Sequence[TupleRow]:
        with self._session() as conn:
            return [
                row
                for group_table in self._table.by_group
                for row in _marks(conn, group_table, "overtaken")
            ]

    def _highest_copied(self, position: Position) -> int:
        seen = str(position.new or position.old) if isinstance(position, WindowPosition) else None
        return int(self._rows("highest_copied", seen=seen)[0][0])

    def _rows(self, name: str, **params: object) -> list[TupleRow]:
        with self._session() as conn:
            cursor = conn.execute(self._statement(name), params)
            return cursor.fetchall() if cursor.description else []

    def _statement(self, name: str) -> str:
        if name not in self._statements:
            self._statements[name] = self._composed(name)
        return self._statements[name]

    def _composed(self, name: str) -> str:
        """Fill in the placeholders that the head of `outbox_table.sql` describes."""
        table, layout = self._table, self._layout
        columns = event_columns(table, "raw")
        of_row = {
            "event_key": known_key(table, columns["event_key"]),
            "key": f"encode({columns['event_key']}, 'hex')",
            "event_id": f"coalesce({event_id_text(table, 'raw') or 'NULL'}, '')",
            "id": columns["persistence_id"],
            "tags": columns["tags"],
            "invalid_tags": invalid_text(columns["tags"]),
            "is_sent": is_sent(table.layout, "raw"),
            "is_event": is_event(layout, "raw"),
            "is_wanted": (is_new_event if table.mark_sent else is_event)(layout, "raw"),
            "time": columns["timestamp"],
        }
        parts = {part: with_parameters(sql.SQL(text)) for part, text in of_row.items()}
        app, reader = (with_parameters(sql.Literal(part)) for part in table.reader or ("", ""))
        parts |= {
            "app": app,
            "reader": reader,
            "before": parameter_safe(table.home, BEFORE_TABLE),
            "queue": parameter_safe(table.home, QUEUE_TABLE),
            "state": parameter_safe(table.home, STATE_TABLE),
            "id_column": parameter_safe("raw", layout.identity or ""),
            "mark_column": parameter_safe(layout.sent.column if layout.sent else ""),
            "journal": parameter_safe(table.schema, table.table),
            "outbox": parameter_safe(table.read_schema, table.read_table),
            "payload": parameter_safe("raw", reference(table.layout.payload).column),
            "purged": parameter_safe(table.home, PURGED_TABLE),
            "time_column": parameter_safe("raw", reference(table.layout.timestamp or "").column),
            "is_old": self._is_old(parts["time"]),
        }
        number = "backfill_number" if self._reads_log else "copied_number"
        for part, fragment in (("number", number), ("listed", "listed"), ("located", "located")):
            parts[part] = sql.SQL(compose(_FILE, fragment, **parts))
        return compose(_FILE, name, **parts)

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
                self._statements.clear()
            yield conn

    def _prepare(self, conn: _Conn, /) -> None:
        own_session(conn)

    def _connect(self) -> _Conn:
        return connect(self._url, self._label, unfiltered=True)
