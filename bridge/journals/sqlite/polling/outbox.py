"""The outbox in an SQLite file, and its purge.

SQLite has one writer at a time, so a purge is a short transaction, and leaves the writers room
before the next one. Freed pages are used again: the file does not grow, nor does it shrink.
"""

import sqlite3
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import SequencePosition
from bridge.errors import UnavailableError
from bridge.journals.ports.journal import RECENT_EVENTS
from bridge.journals.ports.outbox import (
    PURGE_ROWS,
    SLACK_ROWS,
    ParkedRange,
    PurgeCheckpoint,
    released_positions,
)
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.sqlite.db.session import connect, database_errors, file_id, immediate, path_of
from bridge.journals.sqlite.db.state import IdentityKeeper
from bridge.journals.sqlite.db.table import SqliteTable
from bridge.journals.sqlite.polling.checkpoints import ClaimKeeper

__all__ = ["SqliteOutbox"]


class SqliteOutbox:
    """See :class:`bridge.journals.ports.outbox.Outbox`.

    Args:
        app, name: the reader.
        url: ``sqlite:///path`` of an existing file.
        retention_ms: how long published rows are kept.
        kept: how many published rows stay in any case, so that a relay that starts knows what was
            published last.
        slack: how many more have to be there before a purge is worth its while.
    """

    def __init__(
        self,
        *,
        app: str,
        name: str,
        url: str,
        table: SqliteTable,
        retention_ms: int = 0,
        kept: int = RECENT_EVENTS,
        slack: int = SLACK_ROWS,
    ) -> None:
        self._url = url
        self._shown = table.table
        self._page = table.sql("outbox", "page")
        self._retention_ms = retention_ms
        self._kept = kept
        self._slack = slack
        self._claims = ClaimKeeper(app, name, table.table)
        self._identity = IdentityKeeper(app, name, table.table)
        self._conn: sqlite3.Connection | None = None
        self._path = path_of(url)
        self._file: tuple[int, int] | None = None
        self._system: str | None = None
        self._after = 0
        self._waiting: set[ParkedRange] = set()

    def claim(self) -> PurgeCheckpoint | None:
        """See the port."""
        with self._session() as conn:
            first, last = conn.execute(_sql("numbers")).fetchone()
            enough = last - first >= self._kept + self._slack
            return self._claims.own(conn) if enough else None

    def release(
        self, claim: PurgeCheckpoint, cursor: Cursor, parked: Sequence[ParkedEntity]
    ) -> None:
        """See the port."""
        if not isinstance(cursor.position, SequencePosition):
            return  # in the history, a row without a copy counts as not published
        with self._session() as conn:
            self._system = self._identity.establish(conn, cursor.identity).system
            now_ms = time.time_ns() // 1_000_000
            place = str(cursor.position.after)
            moved = claim.moved(place, parked, now_ms, self._retention_ms)
            if moved != claim:
                self._claims.replace(conn, claim, moved)

    def purge(self) -> bool:
        """See the port."""
        with self._session() as conn, immediate(conn):
            claims = self._claims.all(conn)
            released = [int(place) for place in released_positions(claims, self._system)]
            if not released:
                return False
            self._leave({one for claim in claims for one in claim.waiting}, conn)
            last = min(released) - self._kept
            params = {"after": self._after, "last": last, "limit": PURGE_ROWS}
            conn.execute(_sql("forget_page"))
            conn.execute(self._page, params)
            rows, end = conn.execute(_sql("page_end")).fetchone()
            for statement in ("leave_waiting", "note", "delete"):
                conn.execute(_sql(statement))
        self._after = end or self._after
        return bool(rows == PURGE_ROWS)

    def close(self) -> None:
        """See the port."""
        if self._conn is not None:
            self._conn.close()
            self._conn = None

    def _leave(self, waiting: set[ParkedRange], conn: sqlite3.Connection) -> None:
        """Know what is parked; when that has changed, older rows may go as well."""
        if waiting == self._waiting:
            return
        conn.execute(_sql("forget_waiting"))
        conn.executemany(_sql("add_waiting"), waiting)
        self._waiting, self._after = waiting, 0

    @contextmanager
    def _session(self) -> Iterator[sqlite3.Connection]:
        with database_errors(f"purging the outbox of journal {self._shown}"):
            if self._conn is None:
                self._file = file_id(self._path)
                self._conn = self._connected()
            elif file_id(self._path) != self._file:
                # Side files are found by name: writing on could damage the file that is there now.
                raise UnavailableError(
                    f"file {self._path} was replaced or removed", code="database-unavailable"
                )
            yield self._conn

    def _connected(self) -> sqlite3.Connection:
        conn = connect(self._url)
        if conn.execute("PRAGMA journal_mode").fetchone()[0] == "wal":
            # Writers wait for no flush of ours: a purge that a power failure takes back is done
            # again. In other modes less flushing could damage the file.
            conn.execute("PRAGMA synchronous = NORMAL")
        conn.execute(_sql("page_table"))
        conn.execute(_sql("waiting_table"))
        self._waiting, self._after = set(), 0
        return conn


def _sql(name: str) -> str:
    return named_statements("bridge.journals.sqlite", "outbox")[name]
