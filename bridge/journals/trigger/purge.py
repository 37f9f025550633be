"""Purge an outbox: advance a reader's checkpoint, and find the rows to delete."""

import hashlib
from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from bridge.clock import wall_clock_ms
from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.rows import RowKey
from bridge.journals.ports.outbox import ParkedRange, PurgeCheckpoint
from bridge.journals.shared.lazy_connection import Closeable, LazyConnection
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.shared.state import SqlState
from bridge.journals.trigger.purged_keys import DIGESTS, CopyDigest, appended, keys_in
from bridge.journals.trigger.renumbering import Renumbering

__all__ = [
    "FORGET_ROWS",
    "PURGE_ROWS",
    "SMALL_TABLE",
    "PurgeScan",
    "ScanningOutbox",
    "SqlOutbox",
    "released_positions",
]

PURGE_ROWS = 2_000
"""Rows deleted by one transaction, which then takes some tens of milliseconds."""

FORGET_ROWS = 50_000
"""Keys that one scan of the journal finds for deletion."""

SMALL_TABLE = 10_000
"""A journal with more rows is compared with the keys only if it has fewer rows than keys."""


class SqlOutbox[Handle: Closeable](LazyConnection[Handle]):
    """The checkpoint handling of the `Outbox` port; a subclass deletes the rows.

    Args:
        retention_ms: how long published rows are kept.
        kept: published rows that stay beyond that. Tests use it to stop a purge at a chosen row.
    """

    def __init__(self, state: SqlState[Handle], retention_ms: int, kept: int) -> None:
        self._state = state
        self._witness = Witness(state)
        self._retention_ms = retention_ms
        self._kept = kept
        self._system: str | None = None

    @abstractmethod
    def _run(self, conn: Handle, statement: str, /, **params: object) -> Sequence[Any]:
        """Execute a statement of the backend's `outbox.sql`, and return its rows."""

    def checkpoint(self) -> PurgeCheckpoint | None:
        with self._session() as conn:
            enough = self._run(conn, "row_after", rows=self._kept)
            return self._state.checkpoint(conn) if enough else None

    def forget(self) -> bool:
        """Delete keys of published rows that are gone; return whether there may be more.

        Only a trigger that numbers the events keeps a key for each of them.
        """
        return False

    def purged_keys(self) -> list[RowKey]:
        """Return the keys of the events that were purged last, oldest first."""
        with self._session() as conn:
            return keys_in(self._outbox_state.get_all(conn))

    def is_registered(self) -> bool:
        """Return whether this reader has a checkpoint, as it does once it has read the outbox."""
        with self._session() as conn:
            return self._state.checkpoint(conn) is not None

    def has_had_cursor(self) -> bool:
        """Return whether this reader has committed a cursor, which a refused start does not."""
        with self._session() as conn:
            return self._witness.was_committed(conn)

    def renumbering(self) -> Renumbering | None:
        """Return what `renumber` has stored for this reader."""
        with self._session() as conn:
            found = self._outbox_state.get(conn, self._renumbering_key)
        return None if found is None else Renumbering.parse(found)

    def renumber(self, numbers: Renumbering) -> None:
        """Store the numbers with the outbox's own state, so that any app's uninstall drops them."""
        with self._session() as conn, self._state.locked(conn):
            self._outbox_state.put(conn, self._renumbering_key, numbers.text)

    @property
    def _outbox_state(self) -> SqlState[Handle]:
        return self._state.of_table("bridge_outbox")

    @property
    def _renumbering_key(self) -> str:
        return f"numbers {hashlib.sha256('/'.join(self._state.relay).encode()).hexdigest()[:32]}"

    def release(
        self, checkpoint: PurgeCheckpoint, cursor: Cursor, parked: Sequence[ParkedEntity], /
    ) -> None:
        released = self._state.released_at(cursor.position)
        if released is None:
            return  # during the backfill, a row without a copy counts as unpublished
        with self._session() as conn:
            self._system = self._witness.establish(conn, cursor.identity).system
            now_ms = wall_clock_ms()
            advanced = checkpoint.advanced(released, parked, now_ms, self._retention_ms)
            if advanced != checkpoint:
                self._state.advance(conn, checkpoint, advanced)

    def _keep_keys(self, conn: Handle, keys: Sequence[RowKey]) -> None:
        """Record the keys of the deleted rows, in the deleting transaction and in their order."""
        stored = partial(self._outbox_state.get, conn)
        for key, value in appended(stored, keys).items() if keys else ():
            self._outbox_state.put(conn, key, value)

    def _keep_digests(self, conn: Handle, digests: Sequence[CopyDigest]) -> None:
        """Do as `_keep_keys` for the digests of events with sequence numbers of their own."""
        stored = partial(self._outbox_state.get, conn)
        for key, value in appended(stored, digests, DIGESTS).items() if digests else ():
            self._outbox_state.put(conn, key, value)

    def _released(self, conn: Handle) -> tuple[list[str], frozenset[ParkedRange]]:
        """Return each reader's released position, and the parked events that must stay.

        Call it under the table's lock.
        """
        found = self._state.all_checkpoints(conn)
        parked = frozenset(events for progress in found for events in progress.waiting)
        return released_positions(found, self._system), parked


@dataclass
class PurgeScan[Released, Key]:
    """A scan of the outbox, from its oldest row to the newest one that can be deleted.

    Attributes:
        released, waiting: the position that all readers have released, and the parked events.
        last: sort key of the newest row that can be deleted.
        after: sort key up to which rows have been scanned.
    """

    released: Released
    waiting: frozenset[ParkedRange]
    last: Key
    after: Key


class ScanningOutbox[Handle: Closeable, Released, Key](SqlOutbox[Handle]):
    """An outbox in which rows can become visible below a sort key that a scan has passed."""

    _beginning: Key
    _scan: PurgeScan[Released, Key] | None = None

    @abstractmethod
    def _released_by_all(self, positions: Sequence[str], /) -> Released:
        """Decode the readers' released positions, and return the part that they share."""

    @abstractmethod
    def _newest_to_go(self, conn: Handle, released: Released, /) -> Key | None:
        """Return the sort key of the newest row that can be deleted."""

    @abstractmethod
    def _resume_from(self, scan: PurgeScan[Released, Key], /) -> Key:
        """Return where the scan after this one starts; only parked rows are left before that."""

    def _next_scan(self, conn: Handle) -> PurgeScan[Released, Key] | None:
        """Return the scan to continue; None if no row can be deleted."""
        positions, waiting = self._released(conn)
        if not positions:
            return None
        released, before = self._released_by_all(positions), self._scan
        if before is None or (before.released, before.waiting) != (released, waiting):
            last = self._newest_to_go(conn, released)
            if last is None:
                return None
            self._scan = PurgeScan(released, waiting, last, self._beginning)
            if before is not None and before.waiting == waiting:
                self._scan.after = self._resume_from(before)
        return self._scan


def released_positions(checkpoints: Sequence[PurgeCheckpoint], system: str | None) -> list[str]:
    """Return each reader's released position in this database; none if one needs every row."""
    positions = [
        checkpoint.released
        for checkpoint in checkpoints
        if checkpoint.released and checkpoint.system == system
    ]
    return positions if len(positions) == len(checkpoints) else []
