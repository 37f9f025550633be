"""Purge checkpoints: register a reader, advance its checkpoint, and find the rows to delete."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any, Generic

from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import Position
from bridge.core.model.rows import RowKey
from bridge.errors import OperatorError
from bridge.journals.ports.outbox import ParkedRange, PurgeCheckpoint
from bridge.journals.ports.state import CheckpointTable, Conn
from bridge.journals.shared.purged_keys import appended, keys_in
from bridge.journals.shared.witness import Witness, new_token

__all__ = [
    "CHECKPOINT_KEY",
    "PURGE_ROWS",
    "Checkpoints",
    "PurgePolicy",
    "SqlOutbox",
    "released_positions",
]

CHECKPOINT_KEY = "outbox"
"""Key of a relay's checkpoint in `bridge_state`."""

PURGE_ROWS = 2_000
"""Rows deleted by one transaction, which then takes some tens of milliseconds."""

_NO_CHECKPOINT = "bridge_state holds no purge checkpoint of this app"


@dataclass(frozen=True)
class Checkpoints(Generic[Conn]):
    """The purge checkpoint of one relay."""

    table: CheckpointTable[Conn]
    token: Callable[[], str] = new_token

    def own(self, conn: Conn) -> PurgeCheckpoint | None:
        """Return the checkpoint; None if the relay never registered, or its row was deleted."""
        stored = self.table.own_checkpoint(conn)
        return None if stored is None else PurgeCheckpoint.parse(stored)

    def register(self, conn: Conn, system: str, cursor: Cursor | None) -> None:
        """Ensure that no row after the cursor has been purged, or will be.

        Args:
            system: this database's identifier.
            cursor: None for a new reader, which needs every row whatever it released before.

        Raises:
            OperatorError: rows after the cursor may have been purged.
        """
        found = None if cursor is None else self.own(conn)
        if cursor is not None and found is not None and found.system == system:
            self._refuse(self._purged_past(found, cursor.position))
            return
        with self.table.locked(conn):
            if cursor is not None and found is None:
                self._refuse(self.problem(conn, cursor.position))
            self.table.write_checkpoint(conn, PurgeCheckpoint(self.token(), system).text)

    def problem(self, conn: Conn, position: Position) -> str | None:
        """Return why rows after a position may have been purged; None if none was."""
        if found := self.own(conn):
            return self._purged_past(found, position)
        return _NO_CHECKPOINT if self.table.was_purged(conn) else None

    def _purged_past(self, checkpoint: PurgeCheckpoint, position: Position) -> str | None:
        if checkpoint.released is None:
            return None
        purged = self.table.purged_past(checkpoint.released, position)
        return purged and f"{purged}, the cursor is at {position}"

    def _refuse(self, why: str | None) -> None:
        if why:
            raise OperatorError(
                f"the outbox of journal {self.table.display_name} was purged beyond the cursor: "
                f"{why}",
                "the cursor topic was restored from an older state, or this app's checkpoint in "
                "bridge_state was deleted; run `bridge cursors reanchor`, "
                "which publishes the events that the topics lack and the journal still has; a "
                "journal that started with `start: now` has to be reset",
                code="outbox-purged",
            )


@dataclass(frozen=True)
class PurgePolicy:
    """How many published rows stay in the outbox.

    Attributes:
        retention_ms: how long published rows are kept.
        kept: published rows that stay beyond their retention.
        slack: further rows that must have accumulated before a purge runs.
    """

    retention_ms: int = 0
    kept: int = 0
    slack: int = 0


class SqlOutbox(ABC, Generic[Conn]):
    """The checkpoint handling of the `Outbox` port; a subclass deletes the rows."""

    def __init__(
        self, witness: Witness[Conn], table: CheckpointTable[Conn], policy: PurgePolicy
    ) -> None:
        self._witness = witness
        self._state = table
        self._policy = policy
        self._system: str | None = None

    @abstractmethod
    def _session(self) -> AbstractContextManager[Conn]:
        """Connect if necessary, and translate the driver's errors."""

    @abstractmethod
    def _run(self, conn: Conn, statement: str, /, **params: object) -> Sequence[Any]:
        """Execute a statement of the backend's `outbox.sql`, and return its rows."""

    @abstractmethod
    def close(self) -> None: ...

    def checkpoint(self) -> PurgeCheckpoint | None:
        with self._session() as conn:
            enough = self._run(conn, "row_after", rows=self._policy.kept + self._policy.slack)
            return Checkpoints(self._state).own(conn) if enough else None

    def purged_keys(self) -> list[RowKey]:
        """Return the keys of the events that were purged last, oldest first."""
        with self._session() as conn:
            return keys_in(dict(self._run(conn, "all_keys")))

    def release(
        self, checkpoint: PurgeCheckpoint, cursor: Cursor, parked: Sequence[ParkedEntity], /
    ) -> None:
        released = self._state.released_at(cursor.position)
        if released is None:
            return  # during the backfill, a row without a copy counts as unpublished
        with self._session() as conn:
            self._system = self._witness.establish(conn, cursor.identity).system
            now_ms = time.time_ns() // 1_000_000
            advanced = checkpoint.advanced(released, parked, now_ms, self._policy.retention_ms)
            if advanced != checkpoint:
                self._state.replace_checkpoint(conn, checkpoint.text, advanced.text)

    def _keep_keys(self, conn: Conn, keys: Sequence[RowKey]) -> None:
        """Record the keys of the deleted rows, in the deleting transaction and in their order."""

        def stored(key: str) -> str | None:
            return next((value for (value,) in self._run(conn, "read_keys", key=key)), None)

        for key, value in appended(stored, keys).items() if keys else ():
            self._run(conn, "write_keys", key=key, value=value)

    def _released(self, conn: Conn) -> tuple[list[str], frozenset[ParkedRange]]:
        """Return each reader's released position, and the parked events that must stay.

        Call it under the table's lock.
        """
        found = [PurgeCheckpoint.parse(one) for one in self._state.all_checkpoints(conn)]
        parked = frozenset(events for one in found for events in one.waiting)
        return released_positions(found, self._system), parked


def released_positions(checkpoints: Sequence[PurgeCheckpoint], system: str | None) -> list[str]:
    """Return each reader's released position in this database; none if one needs every row."""
    positions = [one.released for one in checkpoints if one.released and one.system == system]
    return positions if len(positions) == len(checkpoints) else []
