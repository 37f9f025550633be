"""What the readers of an outbox claim, in the `bridge_state` of an SQLite file."""

import sqlite3
from collections.abc import Callable

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import Position, SequencePosition
from bridge.journals.ports.outbox import (
    CHECKPOINT_KEY,
    NO_CHECKPOINT,
    PurgeCheckpoint,
    purged_past_cursor,
)
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.witness import new_token
from bridge.journals.sqlite.db.session import immediate
from bridge.journals.sqlite.db.state import read_state, write_state

__all__ = ["ClaimKeeper"]


class ClaimKeeper:
    """The claims on one outbox, and that of one reader.

    Args:
        app, journal: the reader.
        table: the journal, as errors name it.
        token: makes the id of a new life.
    """

    def __init__(
        self, app: str, journal: str, table: str, token: Callable[[], str] = new_token
    ) -> None:
        self._reader = (app, journal)
        self._table = table
        self._token = token

    def enter(self, conn: sqlite3.Connection, system: str, cursor: Cursor | None) -> None:
        """Make sure that nothing behind the cursor is purged from now on, nor was before.

        Args:
            system: identifier of this database.
            cursor: None for a reader that begins: it needs every row, whatever was claimed before.

        Raises:
            OperatorError: rows behind the cursor may be purged.
        """
        found = None if cursor is None else self.own(conn)
        if cursor is not None and found is not None and found.system == system:
            if why := _passed(found, cursor.position):
                raise purged_past_cursor(self._table, why)
            return
        with immediate(conn):
            forgotten_at = cursor.position if cursor is not None and found is None else None
            if forgotten_at is not None and (why := self.problem(conn, forgotten_at)):
                raise purged_past_cursor(self._table, why)
            claim = {CHECKPOINT_KEY: PurgeCheckpoint(self._token(), system).text}
            write_state(conn, self._reader, claim, once=False)

    def problem(self, conn: sqlite3.Connection, position: Position) -> str | None:
        """Why rows behind a position may be purged; None if they are not."""
        if found := self.own(conn):
            return _passed(found, position)
        return NO_CHECKPOINT if conn.execute(_sql("was_purged")).fetchone()[0] else None

    def own(self, conn: sqlite3.Connection) -> PurgeCheckpoint | None:
        """The reader's claim; None: it never began, or was forgotten."""
        found = read_state(conn, *self._reader).get(CHECKPOINT_KEY)
        return None if found is None else PurgeCheckpoint.parse(found)

    def replace(
        self, conn: sqlite3.Connection, before: PurgeCheckpoint, after: PurgeCheckpoint
    ) -> None:
        """Change the reader's claim if it is still the one from before."""
        app, journal = self._reader
        values = {"app": app, "journal": journal, "key": CHECKPOINT_KEY}
        conn.execute(_sql("replace_claim"), {**values, "before": before.text, "value": after.text})

    def all(self, conn: sqlite3.Connection) -> list[PurgeCheckpoint]:
        """The claims of all readers."""
        rows = conn.execute(_sql("claims"), {"key": CHECKPOINT_KEY})
        return [PurgeCheckpoint.parse(value) for (value,) in rows]


def _passed(claim: PurgeCheckpoint, position: Position) -> str | None:
    released = claim.released
    if released is None or (
        isinstance(position, SequencePosition) and position.after >= int(released)
    ):
        return None
    return f"up to number {released}, the cursor is at {position}"


def _sql(name: str) -> str:
    return named_statements("bridge.journals.sqlite", "outbox")[name]
