"""The port for purging what a database keeps until it is published: copies, or WAL.

It is named after the copy table, `bridge_outbox`. The application's table has `OutboxTable`.

Several apps may read one copy table. Each keeps a purge checkpoint in `bridge_state` that says
which rows it no longer needs, and a row is deleted when no app needs it. Any relay may purge,
however stale it is: a checkpoint never becomes false, and the deleting transaction reads them all.
"""

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Protocol, runtime_checkable

from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity

__all__ = ["MAX_UNNUMBERED", "KeyedOutbox", "Outbox", "ParkedRange", "PurgeCheckpoint"]

MAX_UNNUMBERED = 50_000
"""Most events without sequence numbers that `init` copies under a lock: about a second."""

ParkedRange = tuple[str, int, int]
"""Parked events of an entity: persistence id, first and last sequence number."""


@dataclass(frozen=True, slots=True)
class PurgeCheckpoint:
    """The outbox rows that one reader no longer needs. The field names are a stored format.

    Attributes:
        life: the incarnation: a random id that changes whenever the reader starts without a cursor,
            so that an update based on an earlier incarnation fails its compare-and-set.
        system: the database's identifier. After a restore into another database, the positions have
            no meaning.
        released: a position in the backend's format; all rows before it are published and past
            their retention. None: every row is needed.
        waiting: parked events before that position, whose rows are still needed.
        later, later_at_ms: the next position to release, and since when (epoch milliseconds) all
            rows before it are published.
    """

    life: str
    system: str
    released: str | None = None
    waiting: tuple[ParkedRange, ...] = ()
    later: str | None = None
    later_at_ms: int = 0

    @classmethod
    def parse(cls, text: str) -> PurgeCheckpoint:
        """Decode a stored checkpoint."""
        fields = json.loads(text)
        return cls(**{**fields, "waiting": tuple((p, f, n) for p, f, n in fields["waiting"])})

    @property
    def text(self) -> str:
        """The stored form; equal checkpoints have equal strings."""
        return json.dumps(asdict(self))

    def advanced(
        self, position: str, parked: Iterable[ParkedEntity], now_ms: int, retention_ms: int
    ) -> PurgeCheckpoint:
        """Return the checkpoint after all rows before `position` were published or parked.

        Published rows are kept for at least `retention_ms`, and at most twice as long.
        """
        waiting = tuple(
            sorted(
                (parked_range.persistence_id, parked_range.first, parked_range.last)
                for parked_range in parked
            )
        )
        if retention_ms == 0:
            return PurgeCheckpoint(self.life, self.system, position, waiting)
        if self.later is None or now_ms < self.later_at_ms:  # the clock was set back
            return replace(self, later=position, later_at_ms=now_ms)
        if now_ms - self.later_at_ms < retention_ms:
            return self
        return PurgeCheckpoint(self.life, self.system, self.later, waiting, position, now_ms)


class Outbox(Protocol):
    """Purges one journal's outbox; used by one thread at a time.

    All methods raise errors of :mod:`bridge.errors`; after one, only `close` may be called.
    """

    def checkpoint(self) -> PurgeCheckpoint | None:
        """Return this reader's checkpoint; None while there is nothing to purge.

        Call it before reading the cursors that are passed to `release`.
        """

    def release(
        self, checkpoint: PurgeCheckpoint, cursor: Cursor, parked: Sequence[ParkedEntity], /
    ) -> None:
        """Advance the checkpoint, unless it has changed in the meantime.

        Args:
            checkpoint: as it was before `cursor` was read.
            cursor: committed, and not ahead of any shard's.
            parked: the entities that were parked when `cursor` was read, or later.
        """

    def purge(self) -> bool:
        """Delete a batch of rows that no reader needs; return whether there may be more.

        Nothing is deleted until `release` has checked the database's identity.
        """

    def close(self) -> None: ...


@runtime_checkable
class KeyedOutbox(Outbox, Protocol):
    """An outbox whose trigger may keep a key for each row."""

    def forget(self) -> bool:
        """Delete keys of published rows that are gone; return whether there may be more."""
