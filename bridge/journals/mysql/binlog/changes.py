"""Interpret binlog events as changes of one table, on MariaDB and on MySQL."""

import struct
import uuid
from dataclasses import dataclass
from io import SEEK_CUR

from bridge.core.model.gtids import Gtid, SourceGtid
from bridge.errors import BridgeError
from bridge.journals.mysql.binlog.rows import LoggedRow, RowDecoder, UnreadableError
from bridge.journals.mysql.binlog.statements import (
    rollback_target,
    savepoint,
    unlogged_change,
    writes,
)
from bridge.journals.mysql.binlog.wire import WHOLE_BYTES, BinlogEvent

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
_WRITE_ROWS = (23, 30)
_BEGINS, _ENDS = (_MARIADB_GTID, _GTID), (_XID, _XA_PREPARE)
_COMPRESSED = range(165, 172)
_HARMLESS = frozenset(
    {3, 5, 13, 14, 15, 17, 24, 25, 27, 29, 31, 32, 35, 39, 41, 160, 161, 163, 164}
)
"""Updates and deletes, heartbeats, variables of statements, and events about the log's files."""

_QUERY_HEADER = struct.Struct("<8xB2xH")


@dataclass(slots=True)
class BeginEntry:
    gtid: Gtid | SourceGtid
    committed_ms: int


@dataclass(slots=True)
class InsertEntry:
    rows: list[LoggedRow]


@dataclass(slots=True)
class SavepointEntry:
    name: str


@dataclass(slots=True)
class RollbackEntry:
    name: str


@dataclass(slots=True)
class EndEntry:
    committed: bool


Entry = BeginEntry | InsertEntry | SavepointEntry | RollbackEntry | EndEntry


class Interpreter:
    """Interprets events, which must be passed in log order.

    Args:
        table: database and name, as the server stores them.
    """

    def __init__(self, table: tuple[str, str], decoder: RowDecoder) -> None:
        self._decoder = decoder
        self._display_name = ".".join(table)
        self._table = table
        self._standalone = False  # the transaction is one statement, without a commit event
        self._inserted = False
        self._names = b"".join(bytes([len(n)]) + n + b"\0" for n in map(str.encode, table))
        self._descriptions: dict[bytes, bytes] = {}  # by table id, within one binlog file

    def entry(self, event: BinlogEvent, *, with_rows: bool = True) -> Entry | None:
        """Return an event's effect on the table, if it has one.

        Args:
            with_rows: if False, an insert has no rows, and only its columns are checked.

        Raises:
            UnreadableError: from here on, the log does not show which rows were committed.
        """
        kind = event.kind
        if kind in _WRITE_ROWS:
            return self._inserts(event, with_rows=with_rows)
        if kind in _BEGINS:
            return self._begins(event)
        if kind == _QUERY:
            return self._statement(*_query(event))
        if kind in _ENDS:
            committed = kind == _XID or event.body.read(1) != b"\0"  # in one phase
            if self._inserted and not committed:
                raise self._unreadable("they were inserted by a prepared transaction (XA)")
            return EndEntry(committed)
        if kind == _TABLE_MAP:
            self._map(event)
        elif kind == _ROTATE:  # a server that was restarted gives tables other ids
            self._descriptions.clear()
        elif kind not in _HARMLESS:
            self._require_ignorable(event)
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
        self._inserted = True
        return InsertEntry(self._decoder.rows(event, description, decode=with_rows))

    def _begins(self, event: BinlogEvent) -> BeginEntry:
        self._inserted = False
        if event.kind == _MARIADB_GTID:
            number, domain, flags = struct.unpack("<QIB", event.body.read(13))
            self._standalone = bool(flags & _STANDALONE)
            return BeginEntry(Gtid(domain, event.server_id, number), event.time_s * 1000)
        self._standalone = True  # on MySQL, a following BEGIN resets this
        source, number, time = struct.unpack("<x16sQ17x7s", event.body.read(49))
        committed_us = int.from_bytes(time, "little") & _COMMIT_TIME
        return BeginEntry(SourceGtid(str(uuid.UUID(bytes=source)), number), committed_us // 1000)

    def _statement(self, text: str, schema: str) -> Entry | None:
        if text == "BEGIN" or text.startswith("XA START"):
            self._standalone = False
        if why := unlogged_change(text, schema, self._table):
            raise UnreadableError(
                f"journal {self._display_name} {why}",
                "check that `table` names the journal, run `bridge init`, then `bridge cursors "
                "reanchor`: it publishes the missing events",
                code="log-unreadable",
            )
        if self._standalone or text in {"COMMIT", "ROLLBACK"}:
            return EndEntry(committed=text != "ROLLBACK")
        if name := savepoint(text):
            return SavepointEntry(name)
        if name := rollback_target(text):
            return RollbackEntry(name)
        if writes(text, schema, self._table[0]):
            raise self._as_text(text.split(maxsplit=1)[0])
        return None

    def _require_ignorable(self, event: BinlogEvent) -> None:
        kind = event.kind
        if kind == _LOAD_DATA:
            raise self._as_text("LOAD DATA")
        if kind in _COMPRESSED:
            if self._descriptions:
                raise self._unreadable("they are compressed (log_bin_compress)")
        elif kind == _COMPRESSED_TRANSACTION:
            raise self._unreadable("a transaction is compressed (binlog_transaction_compression)")
        elif kind == _INCIDENT:
            raise self._unreadable("the server says that changes are missing in its log")
        elif not event.flags & _IGNORABLE:
            raise self._unreadable(f"the log has an event of the unknown type {kind}")

    def _as_text(self, statement: str) -> BridgeError:
        return self._unreadable(
            f"a statement ({statement.upper()}) was logged as text, not as the rows that it wrote "
            "(binlog_format)"
        )

    def _unreadable(self, why: str) -> BridgeError:
        return UnreadableError(
            f"journal {self._display_name}: the binary log does not show which rows were "
            f"committed: {why}",
            "remove the cause, run `bridge init`, which sets a new start position, "
            "then `bridge cursors reanchor`: it publishes the missing events; or use `ordering: "
            "gaps`",
            code="log-unreadable",
        )


def _query(event: BinlogEvent) -> tuple[str, str]:
    """Return the start of a statement, and the session's database."""
    body = event.body
    schema_length, status_length = _QUERY_HEADER.unpack_from(body.read(event.post_header))
    body.seek(status_length, SEEK_CUR)
    schema = body.read(schema_length + 1)[:-1]
    text = body.read(min(event.end - body.tell(), WHOLE_BYTES))
    return text.decode("utf-8", "replace"), schema.decode("utf-8", "replace")
