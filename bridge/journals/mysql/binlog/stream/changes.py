"""Interpret binlog events as changes of one table, on MariaDB and on MySQL."""

import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from bridge.core.model.gtids import Gtid, SourceGtid
from bridge.journals.mysql.binlog.events import kinds
from bridge.journals.mysql.binlog.events.compression import InflatedBody
from bridge.journals.mysql.binlog.events.gtid_event import gtid_fields, gtid_of, is_standalone
from bridge.journals.mysql.binlog.events.replaced_rows import ReplacedRows
from bridge.journals.mysql.binlog.events.rows import (
    SKIP_ENTRY,
    LoggedRows,
    RowDecoder,
    UnreadableError,
)
from bridge.journals.mysql.binlog.events.table_map import logged_name
from bridge.journals.mysql.binlog.events.wire import QUERY_HEADER, WHOLE_BYTES, BinlogEvent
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

_IGNORABLE = 0x80
_HARMLESS = kinds.WITHOUT_EFFECT | kinds.ABOUT_FILES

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
        events: how many of the log's events it stands for.
    """

    rows: LoggedRows | None = None
    unreadable: UnreadableError | None = None
    effect: SideEffect | None = None
    events: int = 1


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

    Attributes:
        descriptions: the table's maps from after its name, by table id, within one binlog file.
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
        self._names = logged_name(table)
        self.descriptions: dict[bytes, bytes] = {}

    def entry(self, event: BinlogEvent, *, with_rows: bool = True) -> Entry | None:
        """Return an event's effect on the table, if it has one.

        Args:
            with_rows: if False, an insert has no rows, and only its columns are checked.
        """
        kind = event.kind
        if kind in kinds.WRITE_ROWS:
            return self._inserts(event, with_rows=with_rows)
        if kind in kinds.UPDATE_ROWS:
            return self._updates(event, with_rows=with_rows)
        if kind in kinds.GTIDS:
            return self._begins(event)
        if kind in kinds.QUERIES:
            return self._statement(*_query(event))
        if kind in (kinds.XID, kinds.XA_PREPARE):
            self._standalone = True
            committed = kind == kinds.XID or event.body.read(1) != b"\0"  # in one phase
            return EndEntry(committed, prepares=None if committed else self._xa_id)
        if kind == kinds.TABLE_MAP:
            self._map(event)
        elif kind == kinds.ROTATE:  # a server that was restarted gives tables other ids
            self.descriptions.clear()
        elif kind not in _HARMLESS:
            return self._unknown(event)
        return None

    def _map(self, event: BinlogEvent) -> None:
        table_id = event.body.read(event.post_header)[:6]
        rest = event.body.read(event.end - event.body.tell())
        if rest.startswith(self._names):
            self.descriptions[table_id] = rest[len(self._names) :]
        else:
            self.descriptions.pop(table_id, None)

    def _inserts(self, event: BinlogEvent, *, with_rows: bool) -> InsertEntry | None:
        description = self.descriptions.get(event.body.read(6))
        if description is None:
            return None
        return self._decoded(event, description, with_rows=with_rows)

    def _decoded(self, event: BinlogEvent, description: bytes, *, with_rows: bool) -> InsertEntry:
        if self._decoder is None:
            return InsertEntry()
        try:
            return InsertEntry(self._decoder.rows(event, description, decode=with_rows))
        except UnreadableError as e:
            return InsertEntry(None, e)

    def _updates(self, event: BinlogEvent, *, with_rows: bool) -> InsertEntry | None:
        """Return an entry for each update of the table, so that all streams count the same."""
        description = self.descriptions.get(event.body.read(6))
        if description is None:
            return None
        insert = self._replaced.as_insert(event, description) if self._replaced else None
        if insert is None:
            return InsertEntry()
        entry = self._decoded(insert, description, with_rows=with_rows)
        if rows := entry.rows:
            entry.rows = rows._replace(form=rows.form._replace(is_update=True))
        return entry

    def _begins(self, event: BinlogEvent) -> BeginEntry:
        body = event.body.read(event.end - event.body.tell())
        origin, number, committed_ms = gtid_fields(event.kind, event.server_id, event.time_s, body)
        self._standalone = is_standalone(event.kind, body)
        return BeginEntry(gtid_of(origin, number), committed_ms)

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
            return InsertEntry()
        return InsertEntry(None, self._as_text(text.split(maxsplit=1)[0], effect.how), effect)

    def _control(self, text: str) -> EndEntry | None:
        """Interpret BEGIN or an XA statement; the server prints an XA id the same way in each."""
        _, verb, xa_id = [*text.split(maxsplit=2), "", ""][:3]
        if verb in {"COMMIT", "ROLLBACK"}:
            self._standalone = True
            return EndEntry(verb == "COMMIT", completes=xa_id)
        self._standalone, self._xa_id = False, xa_id
        return None

    def _unknown(self, event: BinlogEvent) -> Entry | None:
        if event.kind == kinds.INCIDENT:
            why = "the server says that changes are missing in it"
        elif event.kind == kinds.COMPRESSED_TRANSACTION:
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
        return EndEntry(True, unreadable=error) if self._standalone else InsertEntry(None, error)


def _query(event: BinlogEvent) -> tuple[str, str, int]:
    """Return the start of a statement, and the session's database and `sql_mode`."""
    body, end = event.body, event.end
    schema_length, status_length = QUERY_HEADER.unpack_from(body.read(event.post_header))
    status = body.read(status_length).ljust(_SQL_MODE.size, b"\xff")
    flags_code, mode_code, sql_mode = _SQL_MODE.unpack_from(status)
    if (flags_code, mode_code) != (0, 1):
        sql_mode = 0
    schema = body.read(schema_length + 1)[:-1]
    if event.kind == kinds.COMPRESSED_QUERY:
        body = inflated = InflatedBody(body.read, end - body.tell())
        end = inflated.end
    text = body.read(min(end - body.tell(), WHOLE_BYTES)).decode("utf-8", "replace")
    text += CUT_OFF if body.tell() < end else ""
    return text, schema.decode("utf-8", "replace"), sql_mode
