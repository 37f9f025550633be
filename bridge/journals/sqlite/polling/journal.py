"""The reader for SQLite's `sequence` ordering: the position is the id of the last row.

SQLite has one writer at a time, so ids are allocated in commit order, and AUTOINCREMENT never
reuses the id of a committed row.
"""

import json
import sqlite3
from collections.abc import Callable, Sequence

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.positions import BackfillPosition, Position, SequencePosition
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError, UnavailableError
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import RECENT_EVENTS
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.restores.id_reuse import SENTINEL_KEY, IdReuseDetector, SentinelEvent
from bridge.journals.shared.restores.witness import REANCHOR, Witness
from bridge.journals.sqlite.db.connection import (
    connect,
    database_errors,
    file_id,
    immediate,
    path_of,
)
from bridge.journals.sqlite.db.durability import flush_files
from bridge.journals.sqlite.db.pages import SqlitePageReader
from bridge.journals.sqlite.db.state import SqliteState, read_state
from bridge.journals.sqlite.db.table import OUTBOX, SqliteTable
from bridge.journals.sqlite.setup.inspect import inspect
from bridge.journals.sqlite.setup.trigger_check import audit, is_audited, schema_version
from bridge.journals.trigger.purged_keys import digests_in

__all__ = ["SqliteJournal"]


class SqliteJournal:
    """A `JournalReader` for one table of an existing file.

    Args:
        flush: makes the files at a path durable; only tests replace it.
    """

    def __init__(
        self,
        target: SqlTarget[SqliteTable],
        options: ReaderOptions,
        flush: Callable[[str], None] = flush_files,
    ) -> None:
        self._url = target.url
        self._table = table = target.table
        self._limits = options.limits
        self._start = target.start
        self._state = SqliteState(target.relay, table.table)
        self._witness = Witness(self._state, shard=options.shard.number)
        self._writes_checkpoint = options.writes_checkpoint and table.install == "outbox"
        self._flush = flush
        self._conn: sqlite3.Connection | None = None
        self._pages: SqlitePageReader | None = None
        self._id_reuse: IdReuseDetector | None = None
        self._path = self._system = ""
        self._schema_version = 0
        self._file: tuple[int, int] | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        self.close()
        self._path = path_of(self._url)
        self._conn = conn = connect(self._url)
        self._file = file_id(self._path)
        with database_errors(f"opening journal {self._table.table} in {self._path}"):
            self._schema_version = self._check_schema(conn)
            identity = self._witness.establish(conn, cursor.identity if cursor else None)
            self._system = identity.system
            if self._writes_checkpoint:
                self._state.register(conn, identity.system, cursor)
            self._pages = SqlitePageReader(conn, self._table, self._limits)
            position = self._first_position(conn) if cursor is None else cursor.position
            if isinstance(position, SequencePosition):
                self._require_not_reset(conn, position)
            begun = isinstance(position, SequencePosition) and cursor is not None
            begun = begun and position != SequencePosition(0)
            sentinels = _Sentinels(conn, self._table, self._state)
            self._id_reuse = IdReuseDetector(
                f"{self._table.table} in {self._path}", sentinels, begun=begun
            )
            self._id_reuse.check()
            return Attached(identity, position, self._recent(conn, position))

    def read(self, position: Position, *, settle: bool) -> Page:  # noqa: ARG002
        """`settle` needs no work: an empty page keeps the position of an earlier, durable row."""
        conn, pages, id_reuse = self._live()
        with database_errors(f"reading journal {self._table.table} in {self._path}"):
            match position:
                case BackfillPosition():
                    page = self._read_backfill(pages, position)
                case SequencePosition():
                    page = self._read_rows(conn, pages, id_reuse, position)
                case _:
                    raise wrong_ordering(self._table.table, position)
            self._watch_schema(conn)
            return page

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        _, pages, _ = self._live()
        with database_errors(f"reading journal {self._table.table} in {self._path}"):
            return pages.read_entity(persistence_id, first, last)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        conn, _, id_reuse = self._live()
        with database_errors(f"writing the witness into {self._path}"):
            id_reuse.renew()
            self._watch_schema(conn)
            if self._table.install is not None:
                with immediate(conn):
                    audit(conn, self._table)
                self._state.require_uninterrupted(conn, self._system)
            return self._witness.renew(conn, committed)

    def interrupt(self) -> None:
        if self._conn is not None:
            self._conn.interrupt()

    def close(self) -> None:
        if self._conn is not None:
            self._conn.close()
        self._conn = self._pages = self._id_reuse = None

    def _watch_schema(self, conn: sqlite3.Connection) -> None:
        """Raise if a change of the schema may have hidden rows."""
        if schema_version(conn) != self._schema_version:
            version = self._check_schema(conn)
            self._state.require_uninterrupted(conn, self._system)
            self._schema_version = version

    def _check_schema(self, conn: sqlite3.Connection) -> int:
        """Inspect the file, and return the schema version that passed."""
        version = schema_version(conn)
        inspect(conn, self._table).require_fit()
        if self._table.install is not None and not is_audited(conn, self._table):
            with immediate(conn):
                audit(conn, self._table)
        return version

    def _first_position(self, conn: sqlite3.Connection) -> Position:
        if self._start == "now":
            highest = self._highest(conn)
            self._make_durable()
            return SequencePosition(highest)
        if self._table.install is None:
            return SequencePosition(0)
        row = conn.execute(self._table.sql("read", "times_go_back")).fetchone()
        return BackfillPosition(by_entity=bool(row[0]))

    def _recent(self, conn: sqlite3.Connection, position: Position) -> list[RowKey]:
        if not isinstance(position, SequencePosition):
            return []
        params = {"after": position.after, "limit": RECENT_EVENTS}
        found = conn.execute(self._table.sql("read", "recent"), params).fetchall()
        return [RowKey(pid, nr) for pid, nr in reversed(found)]

    def _read_backfill(self, pages: SqlitePageReader, position: BackfillPosition) -> Page:
        rows, more = pages.read(position)
        if rows:
            self._make_durable()
        end: Position = position.after_row(rows[-1].place) if more else SequencePosition(0)
        return Page(rows, position, end, drained=False)

    def _read_rows(
        self,
        conn: sqlite3.Connection,
        pages: SqlitePageReader,
        id_reuse: IdReuseDetector,
        position: SequencePosition,
    ) -> Page:
        rows, more = pages.read(position)
        if not rows:
            self._require_not_reset(conn, position)
            return Page((), position, position, drained=True)
        id_reuse.check()
        self._make_durable()
        end, repeated = position.after_row(rows[-1].place), {}
        if self._table.install is not None:
            repeated = self._repeated(conn, position.after, end.after)
            rows = [row for row in rows if row.place[0] not in repeated] if repeated else rows
        return Page(rows, position, end, drained=not more, repeated=[*repeated.values()])

    def _repeated(self, conn: sqlite3.Connection, after: int, last: int) -> dict[int, RowKey]:
        """Return the keys of the copies that equal a purged event, by id. The others are parked."""
        bounds = {"after": after, "last": last}
        found = conn.execute(self._table.sql("read", "repeats"), bounds).fetchall()
        purged = digests_in(read_state(conn, "", OUTBOX)) if found else ()
        known = {event[:3] for event in purged}
        return {
            id_: RowKey(pid, nr) for id_, pid, nr, digest in found if (pid, nr, digest) in known
        }

    def _require_not_reset(self, conn: sqlite3.Connection, position: SequencePosition) -> None:
        """Refuse ids that have restarted: they would be below the cursor, and never be read."""
        highest = self._highest(conn)
        if highest < position.after:
            raise OperatorError(
                f"journal {self._table.table} in {self._path}: its ids go up to "
                f"{highest}, but the cursor is after id {position.after}",
                "the table was recreated, its sqlite_sequence was reset, or the file was restored; "
                f"{REANCHOR}",
                code="ids-reused",
            )

    def _highest(self, conn: sqlite3.Connection) -> int:
        params = {"read_table": self._table.read_table}
        return int(conn.execute(self._table.sql("read", "highest"), params).fetchone()[0])

    def _make_durable(self) -> None:
        try:
            self._flush(self._path)
        except OSError as e:
            raise UnavailableError(
                f"SQLite: flushing {self._path}: {e}", "check the disk", code="database-unavailable"
            ) from e

    def _live(self) -> tuple[sqlite3.Connection, SqlitePageReader, IdReuseDetector]:
        if self._conn is None or self._pages is None or self._id_reuse is None:
            raise not_connected(self._table.table)
        if file_id(self._path) != self._file:
            # The open file is no longer the one that the application writes to.
            raise UnavailableError(
                f"file {self._path} was replaced or removed",
                "check that the file is the journal",
                code="database-unavailable",
            )
        return self._conn, self._pages, self._id_reuse


class _Sentinels:
    """The `SentinelStore` with which `IdReuseDetector` checks the journal."""

    def __init__(self, conn: sqlite3.Connection, table: SqliteTable, state: SqliteState) -> None:
        self._conn = conn
        self._table = table
        self._state = state

    def note(self) -> str | None:
        return self._state.get(self._conn, SENTINEL_KEY)

    def write_note(self, note: str) -> None:
        self._state.put(self._conn, SENTINEL_KEY, note)

    def newest_events(self, limit: int) -> Sequence[SentinelEvent]:
        return self._conn.execute(self._table.sql("read", "newest"), {"limit": limit}).fetchall()

    def handed_out(self) -> int | None:
        """Return None: a lowered `sqlite_sequence` has no effect below the highest row."""
        return None

    def events_with(self, ids: Sequence[int]) -> Sequence[SentinelEvent]:
        statement = self._table.sql("read", "with_ids")
        return self._conn.execute(statement, {"ids": json.dumps(ids)}).fetchall()
