"""What the events of a binary log mean for one table, on MariaDB and on MySQL."""

from typing import Any, NamedTuple

from pymysqlreplication.event import (
    ExecuteLoadQueryEvent,
    GtidEvent,
    MariadbGtidEvent,
    NotImplementedEvent,
    QueryEvent,
    RotateEvent,
    XAPrepareEvent,
    XidEvent,
)
from pymysqlreplication.row_event import TableMapEvent, WriteRowsEvent

from bridge.core.gtids import Gtid, SourceGtid
from bridge.errors import BridgeError
from bridge.journals.mysql.binlog.rows import LoggedRows, UnreadableError, keep_bytes
from bridge.journals.mysql.binlog.statements import (
    changes_unseen,
    savepoint,
    undoes_to,
    writes,
)

__all__ = ["EVENTS", "Begins", "Ends", "Entry", "Inserts", "Interpreter", "Saves", "Undoes"]

_STANDALONE = 1
_IGNORABLE = 0x80
_INCIDENT = 26
_COMPRESSED_TRANSACTION = 40
_COMPRESSED = range(165, 172)

EVENTS = [
    ExecuteLoadQueryEvent,
    GtidEvent,
    MariadbGtidEvent,
    NotImplementedEvent,
    QueryEvent,
    RotateEvent,
    TableMapEvent,
    WriteRowsEvent,
    XAPrepareEvent,
    XidEvent,
]
"""Those that mean something."""


class Begins(NamedTuple):
    """A transaction begins."""

    gtid: Gtid | SourceGtid


class Inserts(NamedTuple):
    """Rows were inserted."""

    rows: LoggedRows


class Saves(NamedTuple):
    """A savepoint was set."""

    name: str


class Undoes(NamedTuple):
    """What came since a savepoint was undone."""

    name: str


class Ends(NamedTuple):
    """The transaction ended."""

    committed: bool


Entry = Begins | Inserts | Saves | Undoes | Ends


class Interpreter:
    """Takes the library's events in the order of the log.

    Args:
        table: database and name, as the server stores them.
    """

    def __init__(self, table: tuple[str, str]) -> None:
        self._shown = ".".join(table)
        self._table = table
        self._standalone = False  # the transaction is one statement, without an end of its own
        self._inserted = False
        self._mapped = False

    def entry(self, event: Any) -> Entry | None:
        """What an event does to the table, if anything.

        Raises:
            UnreadableError: from here on the log does not tell which rows were committed.
        """
        match event:
            case MariadbGtidEvent() | GtidEvent():
                return self._begins(event)
            case RotateEvent():
                self._mapped = False
            case TableMapEvent():
                self._mapped = True
                keep_bytes(event)
            case WriteRowsEvent():
                self._inserted = True
                return Inserts(LoggedRows(event))
            case XidEvent():
                return Ends(committed=True)
            case XAPrepareEvent():
                if self._inserted and not event.one_phase:
                    raise self._unreadable("they were inserted by a prepared transaction (XA)")
                return Ends(committed=event.one_phase)
            case QueryEvent():
                return self._statement(event.query, event.schema.decode())
            case ExecuteLoadQueryEvent():
                raise self._as_text("LOAD DATA")
            case NotImplementedEvent():
                self._require_harmless(event.packet)
        return None

    def _begins(self, event: Any) -> Begins:
        self._inserted = False
        if isinstance(event, MariadbGtidEvent):
            self._standalone = bool(event.flags & _STANDALONE)
            return Begins(Gtid.parse(event.gtid))
        self._standalone = True  # MySQL says otherwise by the statement that follows
        return Begins(SourceGtid(event.gtid.partition(":")[0], event.gno))

    def _statement(self, text: str, schema: str) -> Entry | None:
        if text == "BEGIN" or text.startswith("XA START"):
            self._standalone = False
        if why := changes_unseen(text, schema, self._table):
            raise UnreadableError(
                f"journal {self._shown} {why}",
                "give it back its name or correct `table`, run `bridge init`, then `bridge cursors "
                "reanchor`: it publishes what the topics lack",
                code="log-unreadable",
            )
        if self._standalone or text in {"COMMIT", "ROLLBACK"}:
            return Ends(committed=text != "ROLLBACK")
        if name := savepoint(text):
            return Saves(name)
        if name := undoes_to(text):
            return Undoes(name)
        if writes(text, schema, self._table[0]):
            raise self._as_text(text.split(maxsplit=1)[0])
        return None

    def _require_harmless(self, packet: Any) -> None:
        kind = packet.event_type
        if kind in _COMPRESSED:
            if self._mapped:
                raise self._unreadable("they are compressed (log_bin_compress)")
        elif kind == _COMPRESSED_TRANSACTION:
            raise self._unreadable("a transaction is compressed (binlog_transaction_compression)")
        elif kind == _INCIDENT:
            raise self._unreadable("the server says that changes are missing in its log")
        elif not packet.flags & _IGNORABLE:
            raise self._unreadable(f"the log has an event of the unknown type {kind}")

    def _as_text(self, statement: str) -> BridgeError:
        return self._unreadable(
            f"a statement ({statement.upper()}) was logged as text, not as the rows that it wrote "
            "(binlog_format)"
        )

    def _unreadable(self, why: str) -> BridgeError:
        return UnreadableError(
            f"journal {self._shown}: the binary log does not tell which rows were committed: {why}",
            "see that it does not happen again, run `bridge init`, which makes a new beginning, "
            "then `bridge cursors reanchor`: it publishes what the topics lack; or use `ordering: "
            "gaps`",
            code="log-unreadable",
        )
