"""The queries with which `IdReuseDetector` checks a SQLite journal."""

import json
import sqlite3
from collections.abc import Sequence

from bridge.journals.shared.id_reuse import SENTINEL_KEY, SentinelEvent
from bridge.journals.sqlite.db.state import read_state, write_state
from bridge.journals.sqlite.db.table import SqliteTable

__all__ = ["SqliteSentinels"]


class SqliteSentinels:
    """A `SentinelStore` for the relay (app, journal)."""

    def __init__(
        self, conn: sqlite3.Connection, table: SqliteTable, relay: tuple[str, str]
    ) -> None:
        self._conn = conn
        self._table = table
        self._relay = relay

    def note(self) -> str | None:
        return read_state(self._conn, *self._relay).get(SENTINEL_KEY)

    def write_note(self, note: str) -> None:
        write_state(self._conn, self._relay, {SENTINEL_KEY: note}, once=False)

    def newest_events(self, limit: int) -> Sequence[SentinelEvent]:
        return self._conn.execute(self._table.sql("read", "newest"), {"limit": limit}).fetchall()

    def handed_out(self) -> int | None:
        """Return None: a lowered `sqlite_sequence` has no effect below the highest row."""
        return None

    def events_with(self, ids: Sequence[int]) -> Sequence[SentinelEvent]:
        statement = self._table.sql("read", "with_ids")
        return self._conn.execute(statement, {"ids": json.dumps(ids)}).fetchall()
