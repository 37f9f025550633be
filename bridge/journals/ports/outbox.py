"""The port for purging what a database keeps until it is published: outbox rows, or WAL.

Several apps may read one outbox. Each keeps a purge checkpoint in `bridge_state` that says which
rows it no longer needs, and a row is deleted when no app needs it. Any relay may purge, however
stale it is: a checkpoint never becomes false, and the deleting transaction reads all of them.
"""

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Protocol

from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity

__all__ = ["MAX_UNNUMBERED", "Outbox", "ParkedRange", "PurgeCheckpoint"]

MAX_UNNUMBERED = 50_000
"""Limit for events without sequence numbers that `init` copies under a lock: about a second."""

ParkedRange = tuple[str, int, int]
"""Parked events of an entity: persistence id, first and last sequence number."""


@dataclass(frozen=True, slots=True)
class PurgeCheckpoint:
    """What one reader of the outbox needs no more.

    Attributes:
        life: random, another one for each beginning: who knows an earlier one has to ask again.
        system: identifier of the database that it speaks of: in another one, into which this was
            restored, its places mean nothing.
        released: a place in the adapter's own words: all rows before it are published, and were
            kept as long as wanted; None: every row is needed.
        waiting: parked events before that place; their rows are still needed.
        later, later_at_ms: the next place to be released, and since when everything before it is
            published, milliseconds since 1970-01-01 UTC.
    """

    life: str
    system: str
    released: str | None = None
    waiting: tuple[ParkedRange, ...] = ()
    later: str | None = None
    later_at_ms: int = 0

    @classmethod
    def parse(cls, text: str) -> "PurgeCheckpoint":
        """Read what `text` gave."""
        fields = json.loads(text)
        return cls(**{**fields, "waiting": tuple((p, f, n) for p, f, n in fields["waiting"])})

    @property
    def text(self) -> str:
        """As it is stored; equal claims have equal texts."""
        return json.dumps(asdict(self))

    def moved(
        self, place: str, parked: Iterable[ParkedEntity], now_ms: int, retention_ms: int
    ) -> "PurgeCheckpoint":
        """The claim once everything before `place` is published but what is parked.

        Published rows are kept for `retention_ms` at least, for twice as long at most.
        """
        waiting = tuple(sorted((one.persistence_id, one.first, one.last) for one in parked))
        if retention_ms == 0:
            return PurgeCheckpoint(self.life, self.system, place, waiting)
        if self.later is None or now_ms < self.later_at_ms:  # the clock was set back
            return replace(self, later=place, later_at_ms=now_ms)
        if now_ms - self.later_at_ms < retention_ms:
            return self
        return PurgeCheckpoint(self.life, self.system, self.later, waiting, place, now_ms)


class Outbox(Protocol):
    """The copies that `install: outbox` makes, and their end; used by one thread at a time.

    All methods raise errors of :mod:`bridge.errors`; after one, nothing but `close` may follow.
    """

    def claim(self) -> PurgeCheckpoint | None:
        """What this reader has released; None while there is too little to purge.

        It has to be asked for before the cursors are read that `release` is called with.
        """

    def release(
        self, claim: PurgeCheckpoint, cursor: Cursor, parked: Sequence[ParkedEntity], /
    ) -> None:
        """Note what is needed no more; nothing is noted when the claim has changed meanwhile.

        Args:
            claim: as it was before `cursor` was read.
            cursor: committed, and behind or at that of every shard.
            parked: the entities that were parked when `cursor` was read, or later.
        """

    def purge(self) -> bool:
        """Delete some rows that no reader needs; True when there may be more of them.

        Nothing is deleted before `release` has made sure which database this is.
        """

    def close(self) -> None:
        """Release the connection."""
