"""The reader for PostgreSQL's `wal` ordering: logical decoding yields transactions in commit order.

It needs no column and no trigger. The position is an LSN in the cursor; the journal's slot follows
the cursor, and is never ahead of it.

A slot has one position and one client, and forgets what that client confirms. But several shards
and commands read the same WAL, and a Kafka transaction may be aborted after its rows were read. So
each reader streams from a temporary copy of the slot, and only `WalRetention` moves the slot itself
(decision 30).
"""

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import cast

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.numbering import with_numbers
from bridge.core.model.positions import BackfillPosition, Position, WalPosition
from bridge.core.model.restore_digests import KEPT_EVENTS
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers import postgres
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError
from bridge.journals.log.numbering import Numbering
from bridge.journals.log.reader import LastEventsCheck
from bridge.journals.log.silence import silence_of
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import RECENT_EVENTS, LivePage
from bridge.journals.postgres.db.pages import PostgresPageReader, read_rows
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.reader_base import PostgresReader
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.setup.inspect import inspect
from bridge.journals.postgres.wal.publication.member_watch import MemberWatch
from bridge.journals.postgres.wal.publication.unlisted_tables import for_backfill, unlisted_rows
from bridge.journals.postgres.wal.retention.advancing import KEPT_BYTES
from bridge.journals.postgres.wal.retention.senders import copy_prefix, end_readers
from bridge.journals.postgres.wal.retention.slot_copy import SlotCopy
from bridge.journals.postgres.wal.setup.slot_creation import OVERTAKEN_KEY, create_slot
from bridge.journals.postgres.wal.slot import (
    Slot,
    WalDatabase,
    require_retained,
    require_slot,
    require_undamaged,
)
from bridge.journals.postgres.wal.slot_guard import RelaySlotGuard, SlotGuard
from bridge.journals.postgres.wal.stream.connection import WalStream
from bridge.journals.postgres.wal.stream.conversion import UnfitRowsError, WalRowConverter
from bridge.journals.postgres.wal.stream.decoding import Decoder
from bridge.journals.postgres.wal.stream.parked_rows import WalOriginals, logged_originals
from bridge.journals.postgres.wal.stream.reader import WalReader
from bridge.journals.postgres.wal.stream.rows import WalRow
from bridge.journals.postgres.wal.stream.schema_names import SchemaNames
from bridge.journals.postgres.wal.stream.unfit_tables import rows_of_members
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.restores.witness import mismatch

__all__ = ["WalJournal", "WalOutbox"]

_Conn = Connection[TupleRow]


@dataclass(slots=True)
class _Session:
    """The resources that `attach` has opened.

    Attributes:
        at: the WAL reader's position; None if it is unknown, so that the next read seeks.
        arrived: the LSN that includes a row for which the reader has just waited.
        to_confirm: the LSN that must be durable before the current page is returned.
        overtaken_before: the backfill may be newer than the events before this LSN, so they are
            marked as late.
    """

    database: WalDatabase
    slot: Slot
    pages: PostgresPageReader
    rows: WalRowConverter
    decoder: Decoder
    reader: WalReader
    numbering: Numbering | None
    guard: SlotGuard
    overtaken_before: int
    at: WalPosition | None = None
    arrived: int | None = None
    to_confirm: int = 0
    copy: SlotCopy | None = None

    @property
    def conn(self) -> _Conn:
        return self.database.conn


class _Wal(PostgresReader, ABC):
    """The backfill and the log of a table that names its reader; the role needs REPLICATION.

    The two subclasses differ in where an event's sequence number comes from. A command's reader,
    unlike a relay's, leaves the slot alone.
    """

    _keeps_rows = False
    """Whether the decoder keeps each logged row, for the copy of a parked event."""

    def __init__(self, target: SqlTarget[JournalTable], options: ReaderOptions) -> None:
        super().__init__(target, options)
        self._is_relay = options.writes_checkpoint
        self._silence = silence_of(target.relay, options)
        self._query_silence = silence_of(target.relay, options, "responses")
        self._session: _Session | None = None

    def open(self, cursor: Cursor | None) -> JournalIdentity:
        """Connect, and check the database, its witness and the slot."""
        self.close()
        conn = self._connect(unfiltered=True)
        catch_up = self._connect(" catch-up", unfiltered=True)
        with self._errors("opening"):
            self._table = self._state.locate(conn)
            try:
                identity = self._witness.establish(conn, cursor.identity if cursor else None)
            except OperatorError:
                # a promoted standby: `reanchor` alone would not help
                self._require_intact_slot(conn)
                raise
            database, slot = require_slot(conn, self._table)
            self._table = for_backfill(database)
            database = WalDatabase(conn, self._table, database.slot)
            self._queries = ReadQueries(self._table, self._limits)
            # Before the inspection, which would only ask to undo the cause of missed rows.
            guard = (RelaySlotGuard if self._is_relay else SlotGuard)(database)
            self._require_intact_slot(conn)
            inspect(conn, self._table).require_fit()
            self._barrier.reset(identity.timeline)
            self._barrier.wait_for_current(conn)
            if cursor is None:
                slot = self._renew_backfill(database, catch_up, slot)
                identity = self._witness.establish(conn, None)
            self._session = self._open(database, catch_up, slot, cursor, guard)
            return identity

    def read(self, position: Position, *, settle: bool) -> Page:
        session = self._live()
        with self._errors():
            match position:
                case BackfillPosition():
                    page = self._read_backfill(session, position)
                case WalPosition():
                    page = self._read_log(session, position, settle=settle)
                case _:
                    raise wrong_ordering(self.display_name, position)
            self._require_complete(session, position, moves=page.end != position)
            # After that check, whose query has told the barrier of the standbys.
            self._barrier.wait_for(session.conn, session.to_confirm)
            return page

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._renew(self._live().conn, committed)

    def interrupt(self) -> None:
        if self._session is not None:
            self._session.reader.stop()
        super().interrupt()

    def close(self) -> None:
        if self._session is not None:
            self._session.reader.close()
        self._session = None
        super().close()

    @abstractmethod
    def _seek(
        self,
        session: _Session,
        position: WalPosition,
        earlier: int,
        check: LastEventsCheck | None,
        /,
    ) -> list[RowKey]:
        """Open the stream at a position, reading from `earlier`; return `Attached.recent`."""

    @abstractmethod
    def _events(
        self, session: _Session, found: Sequence[WalRow], after: WalPosition, /
    ) -> tuple[Sequence[JournalRow], int]:
        """Convert logged rows; return a page of events, and how many rows it has used."""

    def _renew_backfill(self, _database: WalDatabase, _lock: _Conn, slot: Slot, /) -> Slot:
        """Return the slot from which a reader starts that has no cursor."""
        return slot

    def _reads_whole_table(self, _cursor: Cursor | None, /) -> bool:
        """Return whether the table stands in for the part of the log that the slot has released."""
        return False

    def _finished(
        self, _session: _Session, page: LivePage, _found: Sequence[WalRow], /
    ) -> LivePage:
        """Complete a page of the log."""
        return page

    def _require_intact_slot(self, conn: _Conn) -> None:
        database, slot = require_slot(conn, self._table)
        require_undamaged(self.display_name, slot, database.slot_status())

    def _open(
        self,
        database: WalDatabase,
        catch_up: _Conn,
        slot: Slot,
        cursor: Cursor | None,
        guard: SlotGuard,
    ) -> _Session:
        conn = database.conn
        queries = self._queries = self._queries.on(conn)
        now, numbering = database.slot_status(), database.numbering()
        has_released_log = (now.confirmed or 0) > slot.began
        if has_released_log and self._reads_whole_table(cursor):
            queries = ReadQueries(self._table, self._limits, all_is_backfill=True).on(conn)
            slot = replace(slot, began=now.flushed)
        rows = WalRowConverter(database, self._queries, self._limits)
        open_stream = self._stream_opener(database)
        second_stream = partial(WalStream, self._url, f"{self._label} names", database.slot)
        decoder = Decoder(
            database,
            self._limits.event,
            keeps_rows=self._keeps_rows,
            schemas=SchemaNames(database, second_stream),
            note_skipped=guard.watch.note_skipped if isinstance(guard.watch, MemberWatch) else None,
        )
        flush = partial(self._barrier.wait_for_current, conn)
        reader = WalReader(open_stream, decoder, self._limits, flush)
        pages = PostgresPageReader(conn, catch_up, queries)
        overtaken = int(database.read_state(OVERTAKEN_KEY) or 0)
        return _Session(database, slot, pages, rows, decoder, reader, numbering, guard, overtaken)

    def _stream_opener(self, database: WalDatabase) -> Callable[[int], WalStream]:
        """A relay names its copy of the slot after its shard, and ends its predecessor's."""
        label, messages = f"{self._label} log", bool(self._table.message_prefix)
        opener = partial(
            WalStream, self._url, label, database.slot, messages=messages, silence=self._silence
        )
        if not self._is_relay:
            return opener
        prefix = copy_prefix(database.slot, self._options.shard.number)
        end_readers(database.conn, prefix)
        return partial(opener, copy=prefix)

    def _begin(
        self, session: _Session, position: Position, check: LastEventsCheck | None = None
    ) -> list[RowKey]:
        now = session.database.slot_status()
        require_retained(self.display_name, session.slot, now, position)
        if not isinstance(position, WalPosition):
            return []
        if position.lsn > now.flushed:
            if self._is_relay:  # or a restart would be accepted once the WAL has passed the cursor
                self._state.update(session.conn, lambda witnesses: dict.fromkeys(witnesses, ""))
            raise mismatch(self._state.relay, f"its log ends before the cursor's {position}")
        if isinstance(conn := session.conn, postgres.Connection):  # no long query follows
            conn.timeout_s, conn.waiting = self._query_silence.limit_s, self._query_silence.waiting
        session.at = position
        session.arrived = None
        session.copy = SlotCopy(now)
        earlier = max(now.confirmed or 0, position.lsn - KEPT_BYTES)
        return self._seek(session, position, earlier, check)

    def _read_backfill(self, session: _Session, position: BackfillPosition) -> Page:
        last_number = session.numbering.last if session.numbering else 0
        after_backfill = WalPosition(session.slot.began, 0, last_number)
        return session.pages.read(position, self._barrier, after_backfill)

    def _read_log(self, session: _Session, position: WalPosition, *, settle: bool) -> Page:
        if session.at != position:
            self._begin(session, position)
        flushed, session.arrived = session.arrived, None
        if flushed is None:
            [(flushed,)] = session.database.execute("flushed")
        session.at = None
        found, end, reached = session.reader.read(flushed)
        rows: Sequence[JournalRow] = []
        repeated: list[RowKey] = []
        # Inside a transaction, `lsn` is where its commit begins. A server has the transaction only
        # if its WAL goes beyond that.
        log = end.lsn + 1 if end.rows else end.lsn
        # The server decodes only transactions that it has flushed.
        self._barrier.note_flushed(max(flushed, log if found else 0))
        session.to_confirm = log if found or settle else 0
        if found:
            try:
                rows, taken = self._events(session, found, position)
            except OperatorError:  # name the cause if it is a column list or a generated column
                session.guard.forget()
                self._require_complete(session, position, moves=True)
                raise
            repeated = session.rows.repeated(found[:taken], rows)
            if taken < len(found):
                session.reader.put_back(found[taken:])
                end, reached = WalPosition(*found[taken - 1].sort_key), False
        session.at = end
        if reached:
            self._silence.caught_up()
            self._query_silence.caught_up()
        wait = partial(self._await_row, session)
        page = LivePage(rows, position, end, reached, log=str(log), repeated=repeated, wait=wait)
        if position.lsn < session.overtaken_before:
            page = replace(page, late=_committed_before(session.overtaken_before, found, rows))
        return self._finished(session, page, found)

    def _await_row(self, session: _Session, limit_s: float, wakeup: int) -> None:
        if (at := session.at) is not None:
            session.at = None  # after a failure, the next read seeks
            period_s = self._options.poll_interval_s
            with self._errors():
                session.arrived = session.reader.await_row(
                    limit_s, wakeup, session.guard.has_changed, period_s
                )
            session.at = at

    def _require_complete(self, session: _Session, position: Position, *, moves: bool) -> None:
        """Raise if anything may have hidden rows from a page that has just been read."""
        now = session.guard.check(session.slot, position, moves=moves)
        self._barrier.note_standbys(now.flushed, has_synchronous=now.has_synchronous)
        if session.copy is not None and not session.copy.follow(now, session.conn, session.reader):
            session.at = None  # the next read makes a new copy

    def _live(self) -> _Session:
        if self._session is None or self._session.conn.closed:
            raise not_connected(self.display_name)
        return self._session


def _committed_before(
    lsn: int, logged: Sequence[WalRow], events: Sequence[JournalRow]
) -> set[RowKey]:
    """Return the keys of the events whose logged rows were committed before an LSN."""
    earlier = {row.sort_key for row in logged if row.sort_key[0] < lsn}
    return {
        RowKey(event.persistence_id, event.sequence_nr)
        for event in events
        if event.place[:2] in earlier  # an event's sort key also has its number
    }


class WalJournal(_Wal):
    """Reads an event-sourcing journal: its rows have sequence numbers, and stay in the table.

    ``start: now`` means the slot's start. If the slot has advanced past the backfill's snapshot, a
    relay without a cursor lists the table again, and a command reads all of it.
    """

    def attach(self, cursor: Cursor | None) -> Attached:
        identity = self.open(cursor)
        session = self._live()
        with self._errors("opening"):
            position = self._first_position(session) if cursor is None else cursor.position
            return Attached(identity, position, self._begin(session, position))

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        session = self._live()
        with self._errors():
            query = self._queries.entity(persistence_id, first, last)
            return read_rows(session.conn, self._queries, self._limits, query)

    def _first_position(self, session: _Session) -> Position:
        if self._start == "now":
            return WalPosition(session.slot.began)
        return self._backfill_beginning(session.conn)

    def _seek(
        self, session: _Session, position: WalPosition, earlier: int, _: LastEventsCheck | None, /
    ) -> list[RowKey]:
        recent = deque[RowKey](maxlen=RECENT_EVENTS)

        def keep_keys(passed: Sequence[WalRow]) -> None:
            keys = session.rows.keys(passed, published=True)
            recent.extend(RowKey(key.persistence_id, key.sequence_nr) for key in keys)

        session.reader.begin(position, earlier, keep_keys)
        return list(recent)

    def _events(
        self, session: _Session, found: Sequence[WalRow], _after: WalPosition, /
    ) -> tuple[Sequence[JournalRow], int]:
        return session.rows.rows(found)

    def _renew_backfill(self, database: WalDatabase, lock: _Conn, slot: Slot, /) -> Slot:
        """List the table again if the slot has advanced, unless another shard has just done so."""
        lists = self._is_relay and self._start != "now"
        if not lists or (database.slot_status().confirmed or 0) <= slot.began:
            return slot
        with lock.transaction():
            lock.execute(database.statement("lock_backfill").encode())
            if (current := require_slot(database.conn, self._table)[1]) != slot:
                return current
            # A restored cursor would skip the new backfill's rows.
            database.execute("forget_witnesses")
            return create_slot(database, self._url, self._start)

    def _reads_whole_table(self, cursor: Cursor | None, /) -> bool:
        if self._is_relay:
            return False
        return isinstance(cursor.position, BackfillPosition) if cursor else self._start != "now"


class WalOutbox(_Wal):
    """The `OutboxLog` of a table, a pattern of tables, or logical decoding messages."""

    _keeps_rows = True

    def numbering(self) -> Numbering:
        return cast("Numbering", self._live().numbering)  # `require_slot` has found it

    def resumption(self) -> Position | None:
        """The slot may hold an event's only copy, so a new cursor starts where the slot is."""
        session = self._live()
        with self._errors("opening"):
            confirmed = session.database.slot_status().confirmed or 0
            if confirmed <= session.slot.began:
                return None
            # The count of the released events is unknown. A number from the clock is above all of
            # them, so no consumer takes a new event for a duplicate.
            [(now_us,)] = session.database.execute("clock_us")
            return WalPosition(confirmed, 0, now_us)

    def seek(self, position: Position, check: LastEventsCheck | None) -> None:
        with self._errors("opening"):
            self._begin(self._live(), position, check)

    def count_listed(self, after: int, last: int) -> int:
        bounds = {"after": sql.Literal(after), "last": sql.Literal(last)}
        with self._errors():
            [(count,)] = self._live().database.execute("count_listed", **bounds)
        return int(count)

    def originals(self) -> WalOriginals:
        return WalOriginals(self._url, self._label, self._live().database, self._limits)

    def _seek(
        self,
        session: _Session,
        position: WalPosition,
        earlier: int,
        check: LastEventsCheck | None,
        /,
    ) -> list[RowKey]:
        if check is None:
            session.reader.begin(position, position.lsn)
            return []
        last = deque[WalRow](maxlen=KEPT_EVENTS)
        earlier = max(earlier, session.slot.began)
        session.reader.begin(position, earlier, last.extend, keys_only=False)
        with suppress(UnfitRowsError):  # their columns have changed, so they prove nothing
            check([event for row in last for event in session.rows.rows([row])[0]])
        return []

    def _events(
        self, session: _Session, found: Sequence[WalRow], after: WalPosition, /
    ) -> tuple[Sequence[JournalRow], int]:
        first = after.last_number + 1
        if not self._table.is_pattern:
            return session.rows.rows(found, first)
        rows, taken = rows_of_members(session.rows, session.decoder, found)
        return with_numbers(rows, first), taken

    def _finished(self, session: _Session, page: LivePage, found: Sequence[WalRow], /) -> LivePage:
        return replace(page, originals=partial(logged_originals, session.decoder, found))

    def _read_backfill(self, session: _Session, position: BackfillPosition) -> Page:
        page = super()._read_backfill(session, position)
        is_last = isinstance(page.end, WalPosition)
        if is_last and self._is_relay:
            return replace(page, missing=unlisted_rows(session.database))
        return page
