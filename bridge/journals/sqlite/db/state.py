"""`bridge_state` in SQLite.

A file has no identifier of its own, so it gets a random one in `bridge_state`. An older copy of the
file has the same one, and only the missing witness reveals it.
"""

import sqlite3
from collections.abc import Mapping
from contextlib import AbstractContextManager
from typing import Any

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import Position, SequencePosition
from bridge.journals.ports.state import StateChange
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.restores.witness import new_token
from bridge.journals.shared.state import SqlState
from bridge.journals.sqlite.db.connection import immediate
from bridge.journals.trigger.interruptions import require_uninterrupted

__all__ = ["SqliteState", "read_state", "write_state"]

_SYSTEM = "system"


def read_state(conn: sqlite3.Connection, app: str, journal: str) -> dict[str, str]:
    """Return the keys and values stored for (app, journal)."""
    return dict(conn.execute(_sql("read"), {"app": app, "journal": journal}))


def write_state(
    conn: sqlite3.Connection, relay: tuple[str, str], values: Mapping[str, str], *, once: bool
) -> None:
    """Store values for (app, journal); with `once`, existing keys keep their values."""
    statement = _sql("write_once" if once else "write")
    app, journal = relay
    for key, value in values.items():
        conn.execute(statement, {"app": app, "journal": journal, "key": key, "value": value})


class SqliteState(SqlState[sqlite3.Connection]):
    """Released positions are row ids. The file's identifier is stored under the table's name."""

    def identity(
        self, conn: sqlite3.Connection, expected: JournalIdentity | None
    ) -> JournalIdentity:
        if _SYSTEM not in read_state(conn, "", self.display_name):
            with immediate(conn):
                write_state(conn, ("", self.display_name), {_SYSTEM: new_token()}, once=True)
        if expected is not None:
            self.require_uninterrupted(conn, expected.system)
        return JournalIdentity(read_state(conn, "", self.display_name)[_SYSTEM], 0, None)

    def require_uninterrupted(self, conn: sqlite3.Connection, system: str) -> None:
        """Raise `OperatorError` if the trigger may have missed rows since the id was `system`."""
        require_uninterrupted(self.display_name, system, read_state(conn, "", self.display_name))

    def update(self, conn: sqlite3.Connection, change: StateChange) -> None:
        with immediate(conn):
            write_state(conn, self.relay, change(self.read(conn)), once=False)

    def locked(self, conn: sqlite3.Connection) -> AbstractContextManager[object]:
        return immediate(conn)

    def released_at(self, position: Position) -> str | None:
        return str(position.after) if isinstance(position, SequencePosition) else None

    def purged_past(self, released: str, position: Position) -> str | None:
        if isinstance(position, SequencePosition) and position.after >= int(released):
            return None
        return f"up to id {released}"

    def _execute(self, conn: sqlite3.Connection, name: str, params: dict[str, str]) -> list[Any]:
        return conn.execute(_sql(name), params).fetchall()


def _sql(name: str) -> str:
    return named_statements("bridge.journals.sqlite", "state")[name]
