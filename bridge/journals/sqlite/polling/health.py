"""The health queries of a SQLite journal."""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from bridge.core.model.positions import BackfillPosition, Position, SequencePosition
from bridge.journals.ports.health import Blocker, Lag, OutboxSize
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.health import SqlHealth
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.rows.mapper import distinct_tags
from bridge.journals.shared.state import CHECKPOINT_KEY
from bridge.journals.sqlite.db.connection import connect, database_errors
from bridge.journals.sqlite.db.lookups import sort_key_params
from bridge.journals.sqlite.db.state import SqliteState
from bridge.journals.sqlite.db.table import SqliteTable

__all__ = ["SqliteHealth"]

_FILE = "health"


class SqliteHealth(SqlHealth[sqlite3.Connection]):
    """A `JournalHealth` over its own read-only connection."""

    def __init__(self, target: SqlTarget[SqliteTable]) -> None:
        self._url = target.url
        self._table = table = target.table
        super().__init__(SqliteState(target.relay, table.table), has_outbox=bool(table.install))

    def ping(self) -> None:
        with self._session() as conn:
            conn.execute("PRAGMA schema_version")

    def lag(self, position: Position | None, limit: int) -> Lag:
        statement, params = self._rows_after(position)
        with self._session() as conn:
            found = conn.execute(statement, {**params, "limit": limit}).fetchone()
        rows, oldest_ms, newest_ms = found
        return Lag(rows, rows >= limit, oldest_ms, newest_ms)

    def blockers(self) -> Sequence[Blocker]:
        """Return none: SQLite does not show who holds its write lock."""
        return []

    def outbox(self, limit: int) -> OutboxSize | None:
        """Report no bytes: SQLite does not show a single table's size."""
        if not self._has_outbox:
            return None
        with self._session() as conn:
            rows = conn.execute(self._table.sql(_FILE, "outbox_rows"), {"limit": limit}).fetchone()
            found = conn.execute(self._table.sql(_FILE, "outbox_readers"), {"key": CHECKPOINT_KEY})
            return OutboxSize(rows[0], rows[0] >= limit, None, tuple(name for (name,) in found))

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        with self._session() as conn:
            lists = conn.execute(self._table.sql(_FILE, "tag_lists"), {"rows": row_limit})
            return distinct_tags(self._table.layout, (text for (text,) in lists), tag_limit)

    def _rows_after(self, position: Position | None) -> tuple[str, dict[str, Any]]:
        match position:
            case None if self._table.install is None:
                return self._rows_after(SequencePosition(0))
            case None:
                return self._rows_after(BackfillPosition(by_entity=True))
            case BackfillPosition(by_entity, after):
                condition = self._table.sql(_FILE, "after_entity" if by_entity else "after_time")
                statement = self._table.sql(
                    _FILE, "lag_backfill", after=condition if after else "1"
                )
                return statement, sort_key_params(after or ())
            case SequencePosition(number):
                return self._table.sql(_FILE, "lag"), {"after": number}
            case _:
                raise wrong_ordering(self._table.table, position)

    def _connect(self) -> sqlite3.Connection:
        return connect(self._url)

    def _prepare(self, conn: sqlite3.Connection) -> None:
        conn.execute("PRAGMA query_only = ON")

    @contextmanager
    def _session(self) -> Iterator[sqlite3.Connection]:
        conn = self._connected()
        with database_errors(f"querying journal {self._table.table}"):
            yield conn
