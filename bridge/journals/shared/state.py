"""A relay's rows in `bridge_state` of PostgreSQL, MySQL or SQLite, with its purge checkpoint."""

from abc import abstractmethod
from collections.abc import Sequence
from contextlib import AbstractContextManager
from copy import copy
from typing import Any, Self

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import Position
from bridge.errors import OperatorError
from bridge.journals.log.gap import LOG_GAP_KEY, unread_flag
from bridge.journals.ports.losses import TRIGGER_REPAIRED
from bridge.journals.ports.outbox import PurgeCheckpoint
from bridge.journals.ports.state import StateTable
from bridge.journals.shared.restores.witness import new_token

__all__ = ["CHECKPOINT_KEY", "SqlState"]

CHECKPOINT_KEY = "outbox"
"""Key of a relay's checkpoint in `bridge_state`."""

_NO_CHECKPOINT = "bridge_state holds no purge checkpoint of this app"


class SqlState[Conn](StateTable[Conn]):
    """A `StateTable`; a subclass adds the statements, the lock and its format of positions.

    Args:
        display_name: the journal's name in messages.
    """

    def __init__(self, relay: tuple[str, str], display_name: str) -> None:
        self._relay = relay
        self.display_name = display_name

    @property
    def relay(self) -> tuple[str, str]:
        return self._relay

    def of_table(self, table: str) -> Self:
        """Return the rows that describe a table, which all relays share."""
        other = copy(self)
        other._relay = "", table
        return other

    @abstractmethod
    def locked(self, conn: Conn, /) -> AbstractContextManager[object]:
        """Start a transaction that excludes purges and other readers' registration."""

    @abstractmethod
    def released_at(self, position: Position, /) -> str | None:
        """Encode the rows that are published at a position; None during the backfill."""

    @abstractmethod
    def purged_past(self, released: str, position: Position, /) -> str | None:
        """Describe `released` if it covers rows that `position` has not published; else None."""

    @abstractmethod
    def _execute(self, conn: Conn, name: str, params: dict[str, str], /) -> Sequence[Any]:
        """Execute one of the backend's statements on `bridge_state`, and return its rows."""

    def get(self, conn: Conn, key: str) -> str | None:
        found = self._rows(conn, "get", key=key)
        return str(found[0][0]) if found else None

    def get_all(self, conn: Conn) -> dict[str, str]:
        return dict(self._rows(conn, "read"))

    def read(self, conn: Conn, /) -> dict[str, str]:
        return self.get_all(conn)

    def is_unused(self, conn: Conn, /) -> bool:
        """Implement `KnowsUse`."""
        # A repair by `bridge init` deletes the witnesses, but leaves one of these traces.
        has_history = (
            self.get(conn, CHECKPOINT_KEY)
            or self.get(conn, LOG_GAP_KEY)
            or self.all_values(conn, TRIGGER_REPAIRED)
        )
        return not has_history and bool(unread_flag(self.read(conn)))

    def all_values(self, conn: Conn, key: str) -> list[str]:
        """Return the values that all relays and tables have for this key."""
        return [value for (value,) in self._rows(conn, "all_values", key=key)]

    def put(self, conn: Conn, key: str, value: str) -> None:
        self._rows(conn, "write", key=key, value=value)

    def checkpoint(self, conn: Conn) -> PurgeCheckpoint | None:
        """Return the checkpoint; None if the relay never registered, or its row was deleted."""
        stored = self.get(conn, CHECKPOINT_KEY)
        return None if stored is None else PurgeCheckpoint.parse(stored)

    def all_checkpoints(self, conn: Conn) -> list[PurgeCheckpoint]:
        """Return the checkpoints of all relays that read this outbox."""
        return list(map(PurgeCheckpoint.parse, self.all_values(conn, CHECKPOINT_KEY)))

    def advance(self, conn: Conn, before: PurgeCheckpoint, after: PurgeCheckpoint) -> None:
        """Compare and set the checkpoint."""
        self._rows(
            conn, "compare_and_set", key=CHECKPOINT_KEY, before=before.text, value=after.text
        )

    def register(self, conn: Conn, system: str, cursor: Cursor | None) -> None:
        """Ensure that no row after the cursor has been purged, or will be.

        Args:
            system: this database's identifier.
            cursor: None for a new reader, which needs every row whatever it released before.

        Raises:
            OperatorError: rows after the cursor may have been purged.
        """
        found = None if cursor is None else self.checkpoint(conn)
        if cursor is not None and found is not None and found.system == system:
            self._refuse(self._problem_at(found, cursor.position))
            return
        with self.locked(conn):
            if cursor is not None and found is None:
                self._refuse(self.purge_problem(conn, cursor.position))
            self.put(conn, CHECKPOINT_KEY, PurgeCheckpoint(new_token(), system).text)

    def purge_problem(self, conn: Conn, position: Position) -> str | None:
        """Return why rows after a position may have been purged; None if none was."""
        if found := self.checkpoint(conn):
            return self._problem_at(found, position)
        return _NO_CHECKPOINT if self._rows(conn, "was_purged")[0][0] else None

    def _problem_at(self, checkpoint: PurgeCheckpoint, position: Position) -> str | None:
        if checkpoint.released is None:
            return None
        purged = self.purged_past(checkpoint.released, position)
        return purged and f"{purged}, the cursor is at {position}"

    def _refuse(self, why: str | None) -> None:
        if why:
            raise OperatorError(
                f"the copy table of {self.display_name} was purged beyond the cursor: {why}",
                "the cursor topic was restored from an older state, or this app's checkpoint in "
                "bridge_state was deleted; run `bridge cursors reanchor`, "
                "which publishes the events that the topics lack and the journal still has",
                code="outbox-purged",
            )

    def _rows(self, conn: Conn, name: str, **values: str) -> Sequence[Any]:
        app, journal = self.relay
        return self._execute(conn, name, {"app": app, "journal": journal, **values})
