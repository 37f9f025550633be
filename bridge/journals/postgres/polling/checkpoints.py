"""What the readers of an outbox claim, in PostgreSQL's `bridge_state`."""

from collections.abc import Callable

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.cursor import Cursor
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import Position, WindowPosition
from bridge.journals.ports.outbox import (
    CHECKPOINT_KEY,
    NO_CHECKPOINT,
    PurgeCheckpoint,
    purged_past_cursor,
)
from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.db.table import PURGED_TABLE, STATE_TABLE, JournalTable
from bridge.journals.shared.witness import new_token

__all__ = ["ClaimKeeper"]


class ClaimKeeper:
    """The claims on one outbox, and that of one reader.

    Args:
        app, journal: the reader.
        token: makes the id of a new life.
    """

    def __init__(
        self, app: str, journal: str, table: JournalTable, token: Callable[[], str] = new_token
    ) -> None:
        self._reader = {"app": app, "journal": journal, "key": CHECKPOINT_KEY}
        self._table = table
        self._token = token

    def enter(self, conn: Connection[TupleRow], system: str, cursor: Cursor | None) -> None:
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
                raise purged_past_cursor(self._table.shown, why)
            return
        with conn.transaction():
            conn.execute("SET LOCAL synchronous_commit = local")
            self.lock(conn)
            forgotten_at = cursor.position if cursor is not None and found is None else None
            if forgotten_at is not None and (why := self.problem(conn, forgotten_at)):
                raise purged_past_cursor(self._table.shown, why)
            claim = {"value": PurgeCheckpoint(self._token(), system).text}
            conn.execute(self._sql("write_claim"), {**self._reader, **claim})

    def problem(self, conn: Connection[TupleRow], position: Position) -> str | None:
        """Why rows behind a position may be purged; None if they are not."""
        if found := self.own(conn):
            return _passed(found, position)
        row = conn.execute(self._sql("was_purged"), {}).fetchone()
        return NO_CHECKPOINT if row and row[0] else None

    def lock(self, conn: Connection[TupleRow]) -> None:
        """Keep others from purging and from beginning until the transaction ends."""
        conn.execute(self._sql("lock"), {})

    def own(self, conn: Connection[TupleRow]) -> PurgeCheckpoint | None:
        """The reader's claim; None: it never began, or was forgotten."""
        row = conn.execute(self._sql("own_claim"), self._reader).fetchone()
        return None if row is None else PurgeCheckpoint.parse(row[0])

    def replace(
        self, conn: Connection[TupleRow], before: PurgeCheckpoint, after: PurgeCheckpoint
    ) -> None:
        """Change the reader's claim if it is still the one from before."""
        values = {"before": before.text, "value": after.text}
        conn.execute(self._sql("replace_claim"), {**self._reader, **values})

    def all(self, conn: Connection[TupleRow]) -> list[PurgeCheckpoint]:
        """The claims of all readers."""
        rows = conn.execute(self._sql("claims"), self._reader).fetchall()
        return [PurgeCheckpoint.parse(value) for (value,) in rows]

    def _sql(self, name: str) -> str:
        schema = self._table.schema
        return compose(
            "outbox",
            name,
            state=parameter_safe(schema, STATE_TABLE),
            purged=parameter_safe(schema, PURGED_TABLE),
            schema_text=sql.Literal(schema.replace("%", "%%")),
        )


def _passed(claim: PurgeCheckpoint, position: Position) -> str | None:
    if claim.released is None:
        return None
    released = PgSnapshot.parse(claim.released)
    if isinstance(position, WindowPosition) and position.old.follows(released):
        return None
    return f"up to {released}, the cursor is at {position}"
