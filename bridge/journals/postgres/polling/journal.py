"""The reader for PostgreSQL's `snapshot` ordering: the position is a transaction snapshot.

A window holds the rows that a new snapshot sees and the previous one did not, sorted by an id that
is allocated at insert. Each row is in exactly one window, an open transaction delays no other, and
causality holds: a row written after A's commit was inserted later, or became visible later.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple, cast

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.losses import LossCause
from bridge.core.model.pg_snapshot import GENESIS
from bridge.core.model.positions import BackfillPosition, Position, WindowPosition
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError
from bridge.journals.log.numbering import other_start, warn_of_older_rows
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import RECENT_EVENTS, LivePage
from bridge.journals.postgres.db.pages import PostgresPageReader, read_rows
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.polling.catalog_watch import CatalogWatch
from bridge.journals.postgres.polling.outbox import PostgresPurgedEvents
from bridge.journals.postgres.polling.probe import RowProbe
from bridge.journals.postgres.polling.reader_base import PollingReader
from bridge.journals.postgres.polling.repeated_rows import RepeatedRows
from bridge.journals.postgres.polling.windows import WindowReader
from bridge.journals.postgres.setup.bypassed_rows import rows_without_number
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.restores.witness import REANCHOR
from bridge.journals.trigger.duplicate_filter import DuplicateFilter
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = ["PostgresJournal"]

_log = get_logger("bridge.journals")


class _Readers(NamedTuple):
    backfill: PostgresPageReader
    windows: WindowReader
    probe: RowProbe


class PostgresJournal(PollingReader):
    """A `JournalReader` that reads the backfill, if there is one, and then window after window."""

    def __init__(self, target: SqlTarget[JournalTable], options: ReaderOptions) -> None:
        super().__init__(target, options)
        self._conn: Connection[TupleRow] | None = None

        self._readers: _Readers | None = None
        self._watch: CatalogWatch | None = None
        self._duplicates: DuplicateFilter | None = None
        self._repeats: RepeatedRows | None = None
        self._own_window: WindowPosition | None = None
        self._window_end = 0  # a position of the barrier
        self._empty: WindowPosition | None = None  # known to have no rows

    def attach(self, cursor: Cursor | None) -> Attached:
        self.close()
        self._conn = conn = self._connect()
        catch_up = self._connect(" catch-up")
        with self._errors("opening"):
            self._table = self._state.locate(conn)
            if cursor is None and self._options.needs_old_rows:
                self._require_first_rows(conn)
            identity = self._establish(conn, cursor)
            self._watch = CatalogWatch(conn, self._table)
            self._queries = ReadQueries(self._table, self._limits).on(conn)
            if self._table.install == "outbox":
                if self._options.writes_checkpoint:
                    self._state.register(conn, identity.system, cursor)
                # A number that the trigger assigns is always new: SQL drops such second copies.
                if self._table.layout.sequence_nr:
                    purged = PostgresPurgedEvents(conn, self._table)
                    self._duplicates = DuplicateFilter(purged)
                elif self._table.layout.identity:
                    self._repeats = RepeatedRows(conn, self._table)
            _, self._window_end = self._durability.now(conn)  # includes a window that is resumed
            self._own_window = self._empty = None
            self._readers = _Readers(
                PostgresPageReader(conn, catch_up, self._queries),
                WindowReader(conn, catch_up, self._queries, self._options.only),
                RowProbe(conn, self._table, self._watch),
            )
            position = self._first_position(conn) if cursor is None else cursor.position
            if cursor is None:
                log = self._state.log_position(conn) or self._durability.log(None)
                identity = replace(identity, log=log)
            return Attached(identity, position, self._recent(conn, position))

    def read(self, position: Position, *, settle: bool) -> Page:
        conn, readers, watch = self._live()
        with self._errors():
            match position:
                case BackfillPosition():
                    then, barrier = WindowPosition(GENESIS), self._durability
                    return watch.guarded(lambda: readers.backfill.read(position, barrier, then))
                case WindowPosition():
                    if self._durability.writes:
                        page = self._read_and_commit_marker(conn, position)
                    else:
                        page = self._read_and_await_flush(conn, position, settle=settle)
                    seen = cast("WindowPosition", page.end).old
                    return LivePage(**vars(page), probe=partial(readers.probe.after_snapshot, seen))
                case _:
                    raise wrong_ordering(self.display_name, position)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        conn, _, watch = self._live()
        with self._errors():
            query = self._queries.entity(persistence_id, first, last)
            return watch.guarded(lambda: read_rows(conn, self._queries, self._limits, query))

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        conn, *_ = self._live()
        return self._renew(conn, committed)

    def close(self) -> None:
        super().close()
        self._conn = self._readers = None

    def _require_first_rows(self, conn: Connection[TupleRow]) -> None:
        """Refuse a first start at rows that have no copy. Lost cursors must stay recoverable."""
        if self._start == "now" or self._table.layout.sequence_nr:
            return
        has_run = any(key.startswith("witness") for key in self._state.read(conn))
        floor = self._state.of_table(self._table.table).get(conn, "floor")
        if floor is not None and not has_run:
            raise other_start(self.display_name, self._start, "now")

    def _warn_of_lost_numbers(self, conn: Connection[TupleRow]) -> None:
        if self._table.layout.sequence_nr:
            return
        if self._state.of_table(self._table.table).get(conn, "floor") is not None:
            warn_of_older_rows(self.display_name)  # `bridge init` ran with `start: now`
        elif rows := rows_without_number(conn, self._table):
            report_loss(_log.warning, LossCause.PURGED_ROWS, table=self.display_name, rows=rows)

    def _first_position(self, conn: Connection[TupleRow]) -> Position:
        if self._start == "now":
            snapshot, position = self._durability.now(conn)
            self._durability.wait_for(conn, position)
            return WindowPosition(snapshot)
        if not self._queries.has_backfill:
            return WindowPosition(GENESIS)
        if self._options.needs_old_rows:
            self._warn_of_lost_numbers(conn)
        return self._backfill_beginning(conn)

    def _recent(self, conn: Connection[TupleRow], position: Position) -> list[RowKey]:
        if not isinstance(position, WindowPosition):
            return []
        keys = [
            RowKey(pid, seq)
            for query in self._queries.recent(position, RECENT_EVENTS)
            for pid, seq in conn.execute(query.text, query.params)
        ]
        return keys[::-1]

    def _read_and_await_flush(
        self, conn: Connection[TupleRow], position: WindowPosition, *, settle: bool
    ) -> Page:
        """Read a page, and wait until the server has flushed the WAL up to its snapshot.

        An empty page needs no wait, unless its position is about to be committed.
        """
        page = self._read_window(position) or Page((), position, position, drained=True)
        if page.rows or page.skipped or settle:
            self._durability.wait_for(conn, self._window_end)
        return self._finished(page)

    def _read_and_commit_marker(self, conn: Connection[TupleRow], position: WindowPosition) -> Page:
        """Read a page, and make it durable with a commit, on a server without usable LSNs.

        That commit opens a new window. So the position never moves past an empty window: an idle
        relay would otherwise commit forever.
        """
        page = self._read_window(position)
        if page is not None:
            is_whole_window = page.drained and not position.new
            if page.rows or page.skipped or page.repeated or not is_whole_window:
                self._durability.wait_for(conn, self._window_end)
                return self._finished(page)
            self._empty = self._own_window
        return self._finished(Page((), position, position, drained=True))

    def _read_window(self, position: WindowPosition) -> Page | None:
        """Return a page that may not be durable yet; None if there is no new window."""
        conn, readers, watch = self._live()
        window = position if position.new else self._next_window(conn, position)
        if window is None:
            return None
        rows, skipped, last = watch.guarded(lambda: readers.windows.read(window))
        end = WindowPosition(window.new or window.old) if last is None else window.after_row(last)
        is_own = self._own_window is not None and self._own_window.new == window.new
        drained = is_own and last is None
        return Page(rows, window, end, drained, skipped=skipped, repeated=self._repeated_in(window))

    def _finished(self, page: Page) -> Page:
        """Add the log position for the cursor, and drop second copies of purged events."""
        page = replace(page, log=self._durability.log(self._window_end))
        return self._duplicates.filtered(page) if self._duplicates else page

    def _repeated_in(self, window: WindowPosition) -> Sequence[RowKey]:
        """Return the repeated rows of the whole window with its first page."""
        if self._repeats is None or window.after is not None:
            return ()
        return self._repeats.in_window(self._queries.window_keys(window))

    def _next_window(
        self, conn: Connection[TupleRow], position: WindowPosition
    ) -> WindowPosition | None:
        """Return the window up to now; None if no transaction has ended since the last one."""
        snapshot, self._window_end = self._durability.now(conn)
        if snapshot == position.old:
            return None
        if not snapshot.follows(position.old):
            raise OperatorError(
                f"journal {self.display_name}: the server's snapshot {snapshot} is older "
                f"than the cursor's {position.old}",
                f"the database was restored or replaced; {REANCHOR}",
                code="database-changed",
            )
        self._own_window = WindowPosition(position.old, snapshot)
        return None if self._own_window == self._empty else self._own_window

    def _live(self) -> tuple[Connection[TupleRow], _Readers, CatalogWatch]:
        if self._conn is None or self._readers is None or self._watch is None or self._conn.closed:
            raise not_connected(self.display_name)
        return self._conn, self._readers, self._watch
