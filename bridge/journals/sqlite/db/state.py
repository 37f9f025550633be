"""`bridge_state` in SQLite: a `StateTable` and a `CheckpointTable`.

A file has no identifier of its own, so it gets a random one in `bridge_state`. An older copy of the
file has the same one, and only the missing witness reveals it.
"""

import sqlite3
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import Position, SequencePosition
from bridge.journals.ports.state import StateChange
from bridge.journals.shared.checkpoints import CHECKPOINT_KEY
from bridge.journals.shared.interruptions import require_uninterrupted
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.witness import new_token
from bridge.journals.sqlite.db.connection import immediate

__all__ = ["SqliteState", "read_state", "write_state"]

_SYSTEM = "system"


def read_state(conn: sqlite3.Connection, app: str, journal: str) -> dict[str, str]:
    """Return the keys and values stored for (app, journal)."""
    return dict(conn.execute(_sql("state", "read"), {"app": app, "journal": journal}))


def write_state(
    conn: sqlite3.Connection, relay: tuple[str, str], values: Mapping[str, str], *, once: bool
) -> None:
    """Store values for (app, journal); with `once`, existing keys keep their values."""
    statement = _sql("state", "write_once" if once else "write")
    app, journal = relay
    for key, value in values.items():
        conn.execute(statement, {"app": app, "journal": journal, "key": key, "value": value})


@dataclass(frozen=True)
class SqliteState:
    """The rows of one relay, (app, journal). Released positions are row ids.

    Attributes:
        display_name: the journal's table, under whose name the file's identifier is stored.
        token: creates that identifier.
    """

    relay: tuple[str, str]
    display_name: str
    token: Callable[[], str] = new_token

    def identity(
        self, conn: sqlite3.Connection, expected: JournalIdentity | None
    ) -> JournalIdentity:
        if _SYSTEM not in read_state(conn, "", self.display_name):
            with immediate(conn):
                write_state(conn, ("", self.display_name), {_SYSTEM: self.token()}, once=True)
        if expected is not None:
            self.require_uninterrupted(conn, expected.system)
        return JournalIdentity(read_state(conn, "", self.display_name)[_SYSTEM], 0, None)

    def require_uninterrupted(self, conn: sqlite3.Connection, system: str) -> None:
        """Raise `OperatorError` if the trigger may have missed rows since the id was `system`."""
        require_uninterrupted(self.display_name, system, read_state(conn, "", self.display_name))

    def read(self, conn: sqlite3.Connection) -> dict[str, str]:
        return read_state(conn, *self.relay)

    def update(self, conn: sqlite3.Connection, change: StateChange) -> None:
        with immediate(conn):
            write_state(conn, self.relay, change(self.read(conn)), once=False)

    def locked(self, conn: sqlite3.Connection) -> AbstractContextManager[object]:
        return immediate(conn)

    def own_checkpoint(self, conn: sqlite3.Connection) -> str | None:
        return self.read(conn).get(CHECKPOINT_KEY)

    def all_checkpoints(self, conn: sqlite3.Connection) -> Sequence[str]:
        found = conn.execute(_sql("outbox", "checkpoints"), {"key": CHECKPOINT_KEY})
        return [value for (value,) in found]

    def write_checkpoint(self, conn: sqlite3.Connection, checkpoint: str) -> None:
        write_state(conn, self.relay, {CHECKPOINT_KEY: checkpoint}, once=False)

    def replace_checkpoint(self, conn: sqlite3.Connection, before: str, after: str) -> None:
        row = {"app": self.relay[0], "journal": self.relay[1], "key": CHECKPOINT_KEY}
        conn.execute(
            _sql("outbox", "replace_checkpoint"), {**row, "before": before, "value": after}
        )

    def was_purged(self, conn: sqlite3.Connection) -> bool:
        return bool(conn.execute(_sql("outbox", "was_purged")).fetchone()[0])

    def released_at(self, position: Position) -> str | None:
        return str(position.after) if isinstance(position, SequencePosition) else None

    def purged_past(self, released: str, position: Position) -> str | None:
        if isinstance(position, SequencePosition) and position.after >= int(released):
            return None
        return f"up to id {released}"


def _sql(file: str, name: str) -> str:
    return named_statements("bridge.journals.sqlite", file)[name]
