"""The reader for PostgreSQL's `wal` ordering: logical decoding yields transactions in commit order.

It needs no column and no trigger. The position is an LSN in the cursor; the journal's slot follows
the cursor, and is never ahead of it.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, replace

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.config.values import StandbyCount
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.positions import BackfillPosition, Position, WalPosition
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError, SetupError
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.connection import connect, database_errors, interrupt
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.journals.postgres.db.pages import PostgresPageReader, read_backfill
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.row_fetcher import read_rows
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.setup.inspect import inspect
from bridge.journals.postgres.wal.decoding import Decoder
from bridge.journals.postgres.wal.publication_watch import TableWatch
from bridge.journals.postgres.wal.reader import WalReader
from bridge.journals.postgres.wal.retention import KEPT_BYTES
from bridge.journals.postgres.wal.rows import WalRowConverter
from bridge.journals.postgres.wal.slot import (
    Slot,
    WalNames,
    keep_alive,
    require_retained,
    require_slot,
    require_undamaged,
    slot_status,
)
from bridge.journals.postgres.wal.slot_creation import create_slot
from bridge.journals.postgres.wal.stream import WalStream
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.witness import Witness, new_token

__all__ = ["WalJournal"]

_KEEP_ALIVE_SHARE = 0.25
"""The share of `idle_replication_slot_timeout` after which the slot is used again."""


class WalJournal:
    """A `JournalReader` on the writable primary; the role needs REPLICATION.

    Args:
        table: must name its reader.
        start: where to start without a cursor: ``beginning``, or ``now`` for the slot's start.
        standbys: how many standbys must have flushed a row before it is returned.
        token: creates witnesses; only tests replace it.
        renews: whether to recreate a slot that has advanced past the backfill's snapshot. A caller
            that only inspects the journal passes False, and reads the whole table instead.
    """

    def __init__(
        self,
        *,
        app: str,
        name: str,
        url: str,
        table: JournalTable,
        limits: PageLimits,
        start: str = "beginning",
        standbys: StandbyCount = 0,
        token: Callable[[], str] = new_token,
        shard: int = 0,
        renews: bool = True,
    ) -> None:
        self._url = url
        self._table = table
        self._limits = limits
        self._start = start
        self._renews = renews
        self._label = f"bridge relay {app}/{name}"
        self._state = PostgresState((app, name), table)
        self._witness = Witness(self._state, token, shard)
        self._barrier = DurabilityBarrier(standbys)
        self._queries = ReadQueries(table, limits)
        self._connections: list[Connection[TupleRow]] = []
        self._session: _Session | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        self.close()
        conn, catch_up = self._connect(""), self._connect(" catch-up")
        with database_errors(f"opening journal {self._table.display_name}"):
            self._table = self._state.locate(conn)
            self._queries = ReadQueries(self._table, self._limits)
            try:
                identity = self._witness.establish(conn, cursor.identity if cursor else None)
            except OperatorError:
                # a promoted standby: `reanchor` alone would not help
                self._require_intact_slot(conn)
                raise
            names, slot = require_slot(conn, self._table)
            # Before the inspection, which would only ask to undo the cause of missed rows.
            watch = TableWatch(conn, self._table, names) if self._renews else None
            if watch is not None:
                watch.check()
            self._require_intact_slot(conn)
            errors = inspect(conn, self._table).errors
            if errors:
                raise SetupError(
                    "; ".join(e.what for e in errors), errors[0].hint, code="journal-unfit"
                )
            self._barrier.reset(identity.timeline)
            self._barrier.wait_for_current(conn)
            self._session = session = self._open(conn, catch_up, names, slot, cursor)
            session.watch = watch
            names.prepare_checks(conn)
            position = self._first_position(session) if cursor is None else cursor.position
            if cursor is None:  # the slot may be new
                identity = replace(identity, log=self._state.log_position(conn))
            return Attached(identity, position, self._begin(session, position))

    def read(self, position: Position, *, settle: bool) -> Page:
        session = self._live()
        with database_errors(f"reading journal {self._table.display_name}"):
            match position:
                case BackfillPosition():
                    then = WalPosition(session.slot.began)
                    page = read_backfill(session.conn, session.pages, self._barrier, position, then)
                case WalPosition():
                    page = self._read_log(session, position, settle=settle)
                case _:
                    raise wrong_ordering(self._table.display_name, position)
            self._require_complete(session, position, moves=page.end != position)
            return page

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[list[JournalRow], bool]:
        session = self._live()
        with database_errors(f"reading journal {self._table.display_name}"):
            query = self._queries.entity(persistence_id, first, last)
            return read_rows(session.conn, self._queries, self._limits, query)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        session = self._live()
        with database_errors("writing the witness"):
            identity = self._witness.renew(session.conn, committed)
            self._barrier.wait_for_witness(session.conn)
            return identity

    def interrupt(self) -> None:
        if self._session is not None:
            self._session.reader.stop()
        interrupt(*self._connections)

    def close(self) -> None:
        if self._session is not None:
            self._session.reader.close()
        self._session = None
        while self._connections:
            self._connections.pop().close()

    def _require_intact_slot(self, conn: Connection[TupleRow]) -> None:
        names, slot = require_slot(conn, self._table)
        require_undamaged(self._table.display_name, slot, slot_status(conn, names))

    def _connect(self, purpose: str) -> Connection[TupleRow]:
        conn = connect(self._url, self._label + purpose, unfiltered=True)
        self._connections.append(conn)
        return conn

    def _open(
        self,
        conn: Connection[TupleRow],
        catch_up: Connection[TupleRow],
        names: WalNames,
        slot: Slot,
        cursor: Cursor | None,
    ) -> "_Session":
        queries = self._queries = self._queries.on(conn)
        now = slot_status(conn, names)
        from_table = (
            isinstance(cursor.position, BackfillPosition) if cursor else self._start != "now"
        )
        if from_table and (now.confirmed or 0) > slot.began:
            if not self._renews:
                queries = ReadQueries(self._table, self._limits, all_is_backfill=True).on(conn)
                slot = replace(slot, began=now.flushed)
            elif cursor is None:
                slot = create_slot(conn, self._url, names)
        rows = WalRowConverter(conn, self._table, names, self._queries, self._limits)
        reader = WalReader(
            lambda begin: WalStream(self._url, f"{self._label} log", names.slot, begin),
            Decoder(conn, self._table, names, self._limits.event),
            self._limits,
            lambda: self._barrier.wait_for_current(conn),
        )
        pages = PostgresPageReader(conn, catch_up, queries, self._limits)
        return _Session(conn, names, slot, pages, rows, reader)

    def _first_position(self, session: "_Session") -> Position:
        if self._start == "now":
            return WalPosition(session.slot.began)
        query = self._queries.times_go_back()
        row = session.conn.execute(query.text, query.params).fetchone()
        return BackfillPosition(by_entity=bool(row and row[0]))

    def _begin(self, session: "_Session", position: Position) -> list[RowKey]:
        now = slot_status(session.conn, session.names)
        require_retained(self._table.display_name, session.slot, now, position)
        if not isinstance(position, WalPosition):
            return []
        session.at = position
        passed = session.reader.begin(position, max(now.confirmed or 0, position.lsn - KEPT_BYTES))
        keys = session.rows.keys(passed, published=True)
        return [RowKey(key.persistence_id, key.sequence_nr) for key in keys]

    def _read_log(self, session: "_Session", position: WalPosition, *, settle: bool) -> Page:
        if session.at != position:
            self._begin(session, position)
        [(flushed,)] = session.conn.execute(session.names.statement("flushed").encode())
        self._barrier.note_flushed(flushed)
        session.at = None
        found, end, reached = session.reader.read(flushed)
        rows: list[JournalRow] = []
        log = end.lsn + (end.rows > 0)  # inside a transaction, `lsn` is where its commit begins
        if found or settle:
            self._barrier.wait_for(session.conn, log)
        if found:
            try:
                rows, taken = session.rows.rows(found)
            except OperatorError:  # name the cause if it is a column list or a generated column
                self._require_complete(session, position, moves=True)
                raise
            if taken < len(found):
                session.reader.put_back(found[taken:])
                end, reached = WalPosition(*found[taken - 1].sort_key), False
        session.at = end
        return Page(rows, position, end, drained=reached, log=str(log))

    def _require_complete(self, session: "_Session", position: Position, *, moves: bool) -> None:
        """Raise if anything may have hidden rows from a page that has just been read."""
        if session.watch is not None and moves:
            session.watch.check()
        now = slot_status(session.conn, session.names)
        if self._renews or isinstance(position, WalPosition):
            require_retained(self._table.display_name, session.slot, now, position)
        due = session.kept_alive + now.idle_limit_s * _KEEP_ALIVE_SHARE
        if now.idle_limit_s and self._renews and time.monotonic() > due:
            keep_alive(session.conn, session.names)
            session.kept_alive = time.monotonic()

    def _live(self) -> "_Session":
        if self._session is None or self._session.conn.closed:
            raise not_connected(self._table.display_name)
        return self._session


@dataclass(slots=True)
class _Session:
    """The resources that `attach` has opened; `at` is the WAL reader's position."""

    conn: Connection[TupleRow]
    names: WalNames
    slot: Slot
    pages: PostgresPageReader
    rows: WalRowConverter
    reader: WalReader
    at: WalPosition | None = None
    watch: TableWatch | None = None
    kept_alive: float = float("-inf")
