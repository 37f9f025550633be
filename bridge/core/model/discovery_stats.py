"""How the events of a store without an order were found.

The counts are part of the cursor: committed with the records, they count each event exactly once,
however often relays die.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from bridge.core.model.lateness import LatenessHistogram

__all__ = ["DiscoverySample", "DiscoveryStats", "FoundBy"]

_MAX_COUNT = 2**63 - 1
"""What a cursor can hold. Numbers and times are the writers': they may be anything."""


class FoundBy(StrEnum):
    """The kind of look that an event was published by."""

    INDEX = "index"
    BACKTRACKING = "backtracking"
    FEED = "feed"
    SWEEP = "sweep"
    DOUBT = "doubt"


class DiscoverySample(NamedTuple):
    """What is counted of one event.

    Attributes:
        lateness_ms: how long after its own time it was first seen; None: not measured.
        ahead_ms: how far its time was ahead of the store's clock; 0 within what is tolerated.
        given_up: how many numbers were given up right before it.
        marked_late: its own number had been given up.
    """

    by: FoundBy
    lateness_ms: int | None
    ahead_ms: int
    given_up: int
    marked_late: bool


@dataclass(frozen=True, slots=True)
class DiscoveryStats:
    """Counts of one shard, or the sum of several.

    Attributes:
        found: events by what found them; never changed in place.
        given_up: numbers that were given up.
        marked_late: events that appeared under such a number after all.
        ahead: events whose time was further ahead of the store's clock than is tolerated.
        ahead_ms: how far, at most.
        feeds_lost: how often the place in the change feed was lost.
        sweep_ms: how long the last whole sweep took, its rests included; 0: none has ended.
    """

    found: Counter[FoundBy] = field(default_factory=Counter, hash=False)
    lateness: LatenessHistogram = field(default_factory=LatenessHistogram)
    given_up: int = 0
    marked_late: int = 0
    ahead: int = 0
    ahead_ms: int = 0
    feeds_lost: int = 0
    sweep_ms: int = 0

    @classmethod
    def of(cls, finds: Sequence[DiscoverySample]) -> "DiscoveryStats":
        """The counts of these events, one at least."""
        by, lateness_ms, ahead_ms, given_up, marked_late = zip(*finds, strict=True)
        return cls(
            Counter(by),
            LatenessHistogram.of([one for one in lateness_ms if one is not None]),
            given_up=sum(given_up),
            marked_late=sum(marked_late),
            ahead=len(finds) - ahead_ms.count(0),
            ahead_ms=max(ahead_ms),
        )

    def __add__(self, other: "DiscoveryStats") -> "DiscoveryStats":
        return DiscoveryStats(
            self.found + other.found,
            self.lateness + other.lateness,
            given_up=min(self.given_up + other.given_up, _MAX_COUNT),
            marked_late=self.marked_late + other.marked_late,
            ahead=self.ahead + other.ahead,
            ahead_ms=min(max(self.ahead_ms, other.ahead_ms), _MAX_COUNT),
            feeds_lost=self.feeds_lost + other.feeds_lost,
            sweep_ms=max(self.sweep_ms, other.sweep_ms),
        )

    @property
    def by_name(self) -> dict[str, int]:
        """Events by the name of what found them, every kind of look among them."""
        return {by.value: self.found[by] for by in FoundBy}
