"""The reader for the `binlog` ordering: the binary log yields transactions in commit order.

It needs no id and no trigger. Rows from before the start position are read first, from the table.
After that the position is a GTID set in the cursor; the server does not track its readers.
"""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import cast

from bridge.clock import wall_clock_ms
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.gtids import GtidState
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BackfillPosition, BinlogPosition, Position
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers.failures import not_connected
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.log.numbering import Numbering
from bridge.journals.log.reader import LastEventsCheck
from bridge.journals.log.silence import silence_of
from bridge.journals.mysql.binlog.events.rows import UnreadableError
from bridge.journals.mysql.binlog.gaps import below_backfill, last_skipped, overtaken
from bridge.journals.mysql.binlog.gtid_range import GoneError, end_after
from bridge.journals.mysql.binlog.setup.checks import check_log
from bridge.journals.mysql.binlog.setup.numbered_start import (
    numbering_of,
    request_start,
    require_numbering,
)
from bridge.journals.mysql.binlog.setup.reset_detector import (
    end_of_log,
    note_event,
    require_same_log,
)
from bridge.journals.mysql.binlog.setup.start import (
    STOPPED_AT,
    discard_start,
    require_same_start,
    start_position,
)
from bridge.journals.mysql.binlog.stream.parked_rows import BinlogOriginals, logged_originals
from bridge.journals.mysql.binlog.stream.reader import LogReader, open_log
from bridge.journals.mysql.db.backfill import MysqlBackfill
from bridge.journals.mysql.db.durability import SemiSyncBarrier, make_durable
from bridge.journals.mysql.db.gtid_proof import keeps_commit_order
from bridge.journals.mysql.db.row_fetcher import RowFetcher, reading_statements
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import MysqlState, require_primary
from bridge.journals.mysql.db.statements import MysqlStatements
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.setup.inspect import require_fit
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.findings import refuse
from bridge.journals.ports.journal import LivePage
from bridge.journals.ports.losses import STATEMENT_KEY
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.restores.witness import Witness, mismatch

__all__ = ["BinlogJournal", "BinlogOutbox"]

CHECK_PERIOD_S = 2.0
"""Pause between two checks of the server's settings and the table's columns."""


@dataclass(frozen=True)
class _Open:
    """A connection and the objects that depend on it."""

    session: MysqlSession
    sql: MysqlStatements
    rows: RowFetcher
    backfill: MysqlBackfill
    log: LogReader
    began: GtidState
    numbering: Numbering | None
    last_skipped: GtidState


def _log_start(live: _Open) -> BinlogPosition:
    return BinlogPosition(live.began, 0, live.numbering.last if live.numbering else 0)


class _Binlog:
    """The backfill and the log of a table that names its reader.

    The two subclasses differ in where an event's sequence number comes from.
    """

    def __init__(self, target: SqlTarget[MysqlTable], options: ReaderOptions) -> None:
        self._url = target.url
        self._table = table = target.table
        self.display_name = table.table
        self._reader = target.relay
        self._start = target.start
        self._limits = options.limits
        self._shard = options.shard.number
        self._writes_checkpoint = options.writes_checkpoint
        self._state = MysqlState(target.relay, table.table)
        self._witness = Witness(self._state, shard=self._shard)
        self._silence = silence_of(target.relay, options)
        self._query_silence = silence_of(target.relay, options, "responses")
        waits = options.writes_checkpoint and target.standbys == "synchronous"
        self._replica = SemiSyncBarrier(target.relay, is_wanted=waits)
        self._open: _Open | None = None
        self._follows_log = False
        self._next_check_s = 0.0
        self._timeline: int | None = None
        self._has_new_primary = False

    def open(self, cursor: Cursor | None) -> JournalIdentity:
        """Connect, and check the database, its witness and its log."""
        self.close()
        session = self._connect(cursor is not None and isinstance(cursor.position, BinlogPosition))
        with session.closed_on_error():
            require_primary(session)
            require_fit(session, self._table)
            end = end_of_log(session)
            with self._requesting_start(session, cursor.position if cursor else None):
                identity = self._witness.establish(session, cursor.identity if cursor else None)
                require_same_log(session, self._reader, self._table.table)
            if cursor is None:
                note_event(session, self._reader, end)
            self._open = live = self._prepare(session)
            self._next_check_s = time.monotonic() + CHECK_PERIOD_S
        self._timeline = identity.timeline
        self._has_new_primary = cursor is not None and cursor.identity.timeline != self._timeline
        if cursor is not None and self._has_new_primary:
            with self._requesting_start(session, cursor.position):
                self._require_same_transaction(live, cursor)
        return identity

    def read(self, position: Position, *, settle: bool) -> Page:  # noqa: ARG002
        """`settle` needs no work: the server sends only durable transactions."""
        live = self._live()
        match position:
            case BackfillPosition():
                return self._read_backfill(live, position)
            case BinlogPosition():
                return self._read_log(live if self._follows_log else self._reopen(), position)
            case _:
                raise wrong_ordering(self._table.table, position)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        session = self._live().session
        require_primary(session, self._timeline)  # `read_only` spares administrators
        require_same_log(session, self._reader, self._table.table)
        end = end_of_log(session)
        identity = self._witness.renew(session, committed)
        note_event(session, self._reader, end)
        make_durable(session, self._reader)
        return identity

    def interrupt(self) -> None:
        live = self._open
        if live is not None:
            with suppress(BridgeError):
                live.session.interrupt()
            with suppress(BridgeError):
                live.log.interrupt()

    def close(self) -> None:
        if self._open is not None:
            self._open.log.close()
            self._open.session.close()
            self._open = None

    def _connect(self, follows_log: bool) -> MysqlSession:
        """Open a session that allows for the long queries of a backfill, or one that does not."""
        self._follows_log = follows_log or not self._writes_checkpoint
        silence = self._query_silence if follows_log else None
        return connect(self._url, f"journal {self._table.table}", silence)

    def _reopen(self) -> _Open:
        """Replace the session of the backfill: mysqlclient cannot change its time limit."""
        self.close()
        session = self._connect(follows_log=True)
        with session.closed_on_error():
            require_primary(session, self._timeline)
            require_same_log(session, self._reader, self._table.table)
            self._open = self._prepare(session)
        return self._open

    def _prepare(self, session: MysqlSession) -> _Open:
        began = start_position(session, self._reader)
        numbering = numbering_of(session, self._reader)
        if began is None or (numbering is not None) != self._table.is_unnumbered:
            raise SetupError(
                f"journal {self._table.table}: it has no start position in the binary log",
                "run `bridge init`",
                code="journal-unfit",
            )
        sql = reading_statements(session, self._table, self._limits)
        rows = RowFetcher(session, self._table.row_maker, sql)
        log = open_log(session, self._url, self._table, self._limits, silence=self._silence)
        backfill, skipped = MysqlBackfill(session, sql, rows), last_skipped(session, self._reader)
        return _Open(session, sql, rows, backfill, log, began, numbering, skipped)

    @contextmanager
    def _requesting_start(
        self,
        session: MysqlSession,
        position: Position | None,
        errors: tuple[type[OperatorError], ...] = (OperatorError,),
    ) -> Iterator[None]:
        """Ask for higher numbers if a cursor that counts from the current ones cannot continue.

        Counting from the same start again could give other events the numbers that it has used.
        """
        try:
            yield
        except errors as e:
            with suppress(BridgeError):  # the cause is the better message
                numbering = numbering_of(session, self._reader)
                if numbering is not None and last_number(position) >= numbering.last:
                    request_start(session, self._reader, e.what)
                elif isinstance(e, GoneError) and isinstance(position, BinlogPosition):
                    self._state.put(session, STOPPED_AT, str(position.taken))
            raise

    def _read_log(self, live: _Open, position: BinlogPosition) -> LivePage:
        first = position.last_number + 1 if live.numbering else None
        try:
            with self._requesting_start(live.session, position, (GoneError, UnreadableError)):
                until = end_after(live.session, self._table.table, position.taken)
                rows, end, reached = live.log.read(position, until, first)
        except UnreadableError as e:
            numbering = numbering_of(live.session, self._reader)
            if numbering is None or position.last_number >= numbering.last:  # else it is replaced
                discard_start(live.session, self._reader, e.what, position.taken)
            raise
        if live.log.take_possible_miss() and self._writes_checkpoint:
            self._state.put(live.session, STATEMENT_KEY, str(wall_clock_ms()))
        if reached:
            self._silence.caught_up()
            self._query_silence.caught_up()
        self._watch_settings(live.session)
        if rows:
            self._replica.wait(live.session)
        log, wait = str(until if end.rows else end.taken), live.log.await_row
        page = LivePage(
            rows, position, end, reached, log=log, wait=wait if live.log.can_wait else None
        )
        late = overtaken(page, live.last_skipped)
        return replace(page, late=late) if late else page

    def _require_same_transaction(self, live: _Open, cursor: Cursor) -> None:
        """Refuse a new primary whose log may continue with another transaction than the old one's.

        A position inside a transaction counts the rows of whichever transaction is next.
        """
        position = cursor.position
        if not (isinstance(position, BinlogPosition) and position.rows):
            return
        end_after(live.session, self._table.table, position.taken)
        known = GtidState.parse(cursor.identity.log or "")
        if not (
            keeps_commit_order(live.session) and known.covers(live.log.after_next(position.taken))
        ):
            raise mismatch(
                self._reader,
                "the cursor is inside a transaction, and the new primary may have logged its "
                "transactions in another order",
            )

    def _watch_settings(self, session: MysqlSession) -> None:
        """Periodically repeat the checks; a change that hides rows at once shows in the log."""
        if time.monotonic() >= self._next_check_s:
            require_primary(session, self._timeline)
            refuse(check_log(session, self._table))
            self._next_check_s = time.monotonic() + CHECK_PERIOD_S

    def _read_backfill(self, live: _Open, position: BackfillPosition) -> Page:
        rows, more = live.backfill.read(position, self._limits)
        if live.numbering is not None:
            require_numbering(live.session, self._reader, live.numbering)
        if rows:
            make_durable(live.session, self._reader)
        end: Position = position.after_row(rows[-1].place) if more else _log_start(live)
        return Page(rows, position, end, drained=False, log=self._state.log_position(live.session))

    def _live(self) -> _Open:
        if self._open is None:
            raise not_connected(self._table.table)
        return self._open


class BinlogJournal(_Binlog):
    """Reads an event-sourcing journal; ``start: now`` means when `bridge init` ran."""

    def attach(self, cursor: Cursor | None) -> Attached:
        identity = self.open(cursor)
        live = self._live()
        position = self._first_position(live) if cursor is None else cursor.position
        return Attached(identity, position, self._begin(live, position))

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        live = self._live()
        query = live.sql.for_entity("entity_journal", persistence_id, first, last)
        return live.rows.page(*query, self._limits)

    def _first_position(self, live: _Open) -> Position:
        if self._start == "now":
            return BinlogPosition(live.began)  # the same for every shard, whenever it starts
        return live.backfill.beginning()

    def _begin(self, live: _Open, position: Position) -> Sequence[RowKey]:
        """Check that everything after the position can still be read."""
        if isinstance(position, BinlogPosition):
            with self._requesting_start(live.session, position, (GoneError,)):
                return live.log.begin(position, live.began)
        if isinstance(position, BackfillPosition) and self._writes_checkpoint:
            require_same_start(live.session, self._reader, self._shard, position, str(live.began))
            live.log.check(BinlogPosition(live.began))
            live.log.close()  # the server would drop a reader that idles during the backfill
        return ()

    def _read_log(self, live: _Open, position: BinlogPosition) -> LivePage:
        page = super()._read_log(live, position)
        if not page.late:
            return page
        return replace(page, late=below_backfill(live.session, self._table, set(page.late)))


class BinlogOutbox(_Binlog):
    """The `OutboxLog` of a table.

    Every `overtaken` event is late: the backfill lists no entities, and its rows may be deleted.
    """

    def numbering(self) -> Numbering:
        return cast("Numbering", self._live().numbering)  # `_prepare` has found it

    def resumption(self) -> None:
        """Only `bridge init` replaces a start whose log is purged."""

    def seek(self, position: Position, check: LastEventsCheck | None) -> None:
        live = self._live()
        if isinstance(position, BinlogPosition):
            with self._requesting_start(live.session, position):
                if check and not self._has_new_primary:  # which may log in another order
                    live.log.begin(position, live.began)
                    check(live.log.preceding)
                live.log.check(position)
        elif isinstance(position, BackfillPosition):
            require_numbering(live.session, self._reader, self.numbering())
            with self._requesting_start(live.session, _log_start(live)):
                live.log.check(_log_start(live))
            live.log.close()
            if self._writes_checkpoint:  # a new backfill may precede the same GTIDs
                start = f"{live.began} {self.numbering().last}"
                require_same_start(live.session, self._reader, self._shard, position, start)

    def count_listed(self, after: int, last: int) -> int:
        return self._live().backfill.count_listed(self._table, after, last)

    def originals(self) -> BinlogOriginals:
        return BinlogOriginals(self._url, self._table, self._limits)

    def _read_log(self, live: _Open, position: BinlogPosition) -> LivePage:
        page = super()._read_log(live, position)
        logged = partial(logged_originals, self._table.layout, live.log.last_rows)
        return replace(page, originals=partial(self.originals().with_references, logged))
