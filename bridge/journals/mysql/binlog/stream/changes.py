"""Interpret binlog events as changes of one table, on MariaDB and on MySQL."""

import struct
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from bridge.core.model.gtids import Gtid, SourceGtid
from bridge.journals.mysql.binlog.events.compression import InflatedBody
from bridge.journals.mysql.binlog.events.replaced_rows import UPDATE_ROWS, ReplacedRows
from bridge.journals.mysql.binlog.events.rows import (
    SKIP_ENTRY,
    LoggedRow,
    RowDecoder,
    RowValues,
    UnreadableError,
    UpdatedValues,
)
from bridge.journals.mysql.binlog.events.wire import WHOLE_BYTES, BinlogEvent
from bridge.journals.mysql.binlog.stream.normal_form import CUT_OFF, normal_form
from bridge.journals.mysql.binlog.stream.side_effects import SideEffect
from bridge.journals.mysql.binlog.stream.statements import (
    exchanged_rows,
    may_drop_triggers,
    renamed_columns,
    rollback_target,
    savepoint,
    unlogged_change,
)

__all__ = [
    "BeginEntry",
    "EndEntry",
    "Entry",
    "InsertEntry",
    "Interpreter",
    "RollbackEntry",
    "SavepointEntry",
]

_STANDALONE = 1
_IGNORABLE = 0x80
_COMMIT_TIME = 2**55 - 1  # the next bit is a flag

# Types of events.
_QUERY, _ROTATE, _XID, _LOAD_DATA, _TABLE_MAP, _INCIDENT = 2, 4, 16, 18, 19, 26
_GTID, _XA_PREPARE, _COMPRESSED_TRANSACTION, _MARIADB_GTID = 33, 38, 40, 162
_COMPRESSED_QUERY = 165
_QUERIES = (_QUERY, _LOAD_DATA, _COMPRESSED_QUERY)
_WRITE_ROWS = (23, 30, 166, 169)
_BEGINS, _ENDS = (_MARIADB_GTID, _GTID), (_XID, _XA_PREPARE)
_DELETE_ROWS, _PARTIAL_JSON_UPDATE = (25, 32, 168, 171), 39
_HEARTBEATS = (27, 41)
_STATEMENT_CONTEXT = (5, 13, 14, 17, 29, 160)
_ABOUT_FILES = (3, 15, 35, 161, 163, 164)
_HARMLESS = frozenset(
    {*_DELETE_ROWS, _PARTIAL_JSON_UPDATE, *_HEARTBEATS, *_STATEMENT_CONTEXT, *_ABOUT_FILES}
)

_QUERY_HEADER = struct.Struct("<8xB2xH")
_SQL_MODE = struct.Struct("<B4xBQ")
"""The first two status variables of a statement, each after its code: flags, and `sql_mode`."""


@dataclass(slots=True)
class BeginEntry:
    gtid: Gtid | SourceGtid
    committed_ms: int


@dataclass(slots=True)
class InsertEntry:
    """Rows of the journal, or the reason why the log does not show them.

    Attributes:
        effect: of a statement in text form; it decides whether `unreadable` applies.
    """

    rows: list[LoggedRow]
    unreadable: UnreadableError | None = None
    effect: SideEffect | None = None


@dataclass(slots=True)
class SavepointEntry:
    name: str


@dataclass(slots=True)
class RollbackEntry:
    name: str


@dataclass(slots=True)
class EndEntry:
    """The end of a transaction, or a statement that is one by itself.

    Attributes:
        prepares: the XA id under which a later entry commits or rolls back these rows.
        completes: the XA id of the earlier rows that `committed` refers to.
        renamed: the new names of the journal's columns, by their old names.
        drops_triggers: see `may_drop_triggers`.
        unreadable, effect: why the journal may have got rows that the log does not show.
    """

    committed: bool
    prepares: str | None = None
    completes: str | None = None
    renamed: Mapping[str, str] | None = None
    unreadable: UnreadableError | None = None
    drops_triggers: bool = False
    effect: SideEffect | None = None


Entry = BeginEntry | InsertEntry | SavepointEntry | RollbackEntry | EndEntry


class Interpreter:
    """Interprets events, which must be passed in log order.

    Args:
        table: database and name, as the server stores them.
        decoder: without one, inserts have no rows.
        side_effect: takes a statement and its session's database, and returns how it may have
            inserted into the table. Without it, none is unreadable.
        replaced: without it, no update is an event.
    """

    def __init__(
        self,
        table: tuple[str, str],
        decoder: RowDecoder | None = None,
        side_effect: Callable[[str, str], SideEffect | None] | None = None,
        replaced: ReplacedRows | None = None,
    ) -> None:
        self.display_name = ".".join(table)
        self._decoder = decoder
        self._side_effect = side_effect
        self._replaced = replaced
        self._table = table
        self._standalone = True  # no commit event follows
        self._xa_id = ""
        self._names = b"".join(bytes([len(n)]) + n + b"\0" for n in map(str.encode, table))
        self._descriptions: dict[bytes, bytes] = {}  # by table id, within one binlog file

    def entry(self, event: BinlogEvent, *, with_rows: bool = True) -> Entry | None:
        """Return an event's effect on the table, if it has one.

        Args:
            with_rows: if False, an insert has no rows, and only its columns are checked.
        """
        kind = event.kind
        if kind in _WRITE_ROWS:
            return self._inserts(event, with_rows=with_rows)
        if kind in UPDATE_ROWS:
            return self._updates(event, with_rows=with_rows)
        if kind in _BEGINS:
            return self._begins(event)
        if kind in _QUERIES:
            return self._statement(*_query(event))
        if kind in _ENDS:
            self._standalone = True
            committed = kind == _XID or event.body.read(1) != b"\0"  # in one phase
            return EndEntry(committed, prepares=None if committed else self._xa_id)
        if kind == _TABLE_MAP:
            self._map(event)
        elif kind == _ROTATE:  # a server that was restarted gives tables other ids
            self._descriptions.clear()
        elif kind not in _HARMLESS:
            return self._unknown(event)
        return None

    def _map(self, event: BinlogEvent) -> None:
        table_id = event.body.read(event.post_header)[:6]
        rest = event.body.read(event.end - event.body.tell())
        if rest.startswith(self._names):
            self._descriptions[table_id] = rest[len(self._names) :]
        else:
            self._descriptions.pop(table_id, None)

    def _inserts(self, event: BinlogEvent, *, with_rows: bool) -> InsertEntry | None:
        description = self._descriptions.get(event.body.read(6))
        if description is None:
            return None
        return self._decoded(event, description, with_rows=with_rows)

    def _decoded(self, event: BinlogEvent, description: bytes, *, with_rows: bool) -> InsertEntry:
        if self._decoder is None:
            return InsertEntry([])
        try:
            return InsertEntry(self._decoder.rows(event, description, decode=with_rows))
        except UnreadableError as e:
            return InsertEntry([], e)

    def _updates(self, event: BinlogEvent, *, with_rows: bool) -> InsertEntry | None:
        """Return an entry for each update of the table, so that all streams count the same."""
        description = self._descriptions.get(event.body.read(6))
        if description is None:
            return None
        insert = self._replaced.as_insert(event, description) if self._replaced else None
        if insert is None:
            return InsertEntry([])
        entry = self._decoded(insert, description, with_rows=with_rows)
        rows = (UpdatedValues(*row) if isinstance(row, RowValues) else row for row in entry.rows)
        return InsertEntry(list(rows), entry.unreadable)

    def _begins(self, event: BinlogEvent) -> BeginEntry:
        if event.kind == _MARIADB_GTID:
            number, domain, flags = struct.unpack("<QIB", event.body.read(13))
            self._standalone = bool(flags & _STANDALONE)
            return BeginEntry(Gtid(domain, event.server_id, number), event.time_s * 1000)
        self._standalone = True  # on MySQL, a following BEGIN resets this
        source, number, time = struct.unpack("<x16sQ17x7s", event.body.read(49))
        committed_us = int.from_bytes(time, "little") & _COMMIT_TIME
        return BeginEntry(SourceGtid(str(uuid.UUID(bytes=source)), number), committed_us // 1000)

    def _statement(self, logged: str, schema: str, sql_mode: int) -> Entry | None:
        if logged == "BEGIN" or logged.startswith("XA "):
            return self._control(logged)
        text = normal_form(logged, sql_mode)
        if why := unlogged_change(text, schema, self._table):
            what = f"journal {self.display_name} {why}"
            return self._unreadable(what, "check that `table` names the journal, and")
        if exchanged_rows(text, schema, self._table) and self._side_effect:
            effect = self._side_effect(text, schema)
            error = self._as_text("ALTER", effect.how) if effect else None
            return EndEntry(True, unreadable=error, effect=effect)
        if self._standalone or text in {"COMMIT", "ROLLBACK"}:
            self._standalone = True
            renamed, drops = renamed_columns(text, schema, self._table), may_drop_triggers(text)
            return EndEntry(text != "ROLLBACK", renamed=renamed, drops_triggers=drops)
        if name := savepoint(text):
            return SavepointEntry(name)
        if name := rollback_target(text):
            return RollbackEntry(name)
        effect = self._side_effect(text, schema) if self._side_effect else None
        # Each statement is an entry, so that their indexes do not depend on the catalog.
        if effect is None:
            return InsertEntry([])
        return InsertEntry([], self._as_text(text.split(maxsplit=1)[0], effect.how), effect)

    def _control(self, text: str) -> EndEntry | None:
        """Interpret BEGIN or an XA statement; the server prints an XA id the same way in each."""
        _, verb, xa_id = [*text.split(maxsplit=2), "", ""][:3]
        if verb in {"COMMIT", "ROLLBACK"}:
            self._standalone = True
            return EndEntry(verb == "COMMIT", completes=xa_id)
        self._standalone, self._xa_id = False, xa_id
        return None

    def _unknown(self, event: BinlogEvent) -> Entry | None:
        if event.kind == _INCIDENT:
            why = "the server says that changes are missing in it"
        elif event.kind == _COMPRESSED_TRANSACTION:
            why = "a transaction is compressed in an unknown format"
        elif event.flags & _IGNORABLE:
            return None
        else:
            why = f"it has an event of the unknown type {event.kind}"
        what = f"journal {self.display_name}: the binary log cannot be read: {why}"
        return self._unreadable(what, "see the server's error log for the cause, and")

    def _as_text(self, verb: str, how: str) -> UnreadableError:
        return UnreadableError(
            f"journal {self.display_name}: a statement ({verb.upper()}) was logged as text, not as "
            f"the rows that it wrote, and {how}",
            "make every session use binlog_format = ROW. If only a privilege is missing, grant it "
            f"and start the relay; otherwise {SKIP_ENTRY}",
            code="log-unreadable",
        )

    def _unreadable(self, what: str, first: str) -> Entry:
        error = UnreadableError(what, f"{first} {SKIP_ENTRY}", code="log-unreadable")
        return EndEntry(True, unreadable=error) if self._standalone else InsertEntry([], error)


def _query(event: BinlogEvent) -> tuple[str, str, int]:
    """Return the start of a statement, and the session's database and `sql_mode`."""
    body, end = event.body, event.end
    schema_length, status_length = _QUERY_HEADER.unpack_from(body.read(event.post_header))
    status = body.read(status_length).ljust(_SQL_MODE.size, b"\xff")
    flags_code, mode_code, sql_mode = _SQL_MODE.unpack_from(status)
    if (flags_code, mode_code) != (0, 1):
        sql_mode = 0
    schema = body.read(schema_length + 1)[:-1]
    if event.kind == _COMPRESSED_QUERY:
        body = inflated = InflatedBody(body.read, end - body.tell())
        end = inflated.end
    text = body.read(min(end - body.tell(), WHOLE_BYTES)).decode("utf-8", "replace")
    text += CUT_OFF if body.tell() < end else ""
    return text, schema.decode("utf-8", "replace"), sql_mode
