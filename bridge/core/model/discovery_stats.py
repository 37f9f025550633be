"""Statistics on how the events of an unordered store were discovered.

They are part of the cursor and committed with the records, so each event is counted exactly once,
even across crashes.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from bridge.core.model.lateness import LatenessHistogram

__all__ = ["DiscoverySample", "DiscoveryStats", "FoundBy"]

_MAX_COUNT = 2**63 - 1
"""The largest value that a cursor can store. Writers may use any sequence number or timestamp."""


class FoundBy(StrEnum):
    """The kind of scan that found an event. ``RECHECK`` is the recheck of a pending hole."""

    INDEX = "index"
    BACKTRACKING = "backtracking"
    FEED = "feed"
    SWEEP = "sweep"
    RECHECK = "doubt"


class DiscoverySample(NamedTuple):
    """The statistics of one event.

    Attributes:
        lateness_ms: time from its timestamp until it was first seen; None if not measured.
        ahead_ms: how far its timestamp was ahead of the store's clock; 0 within the tolerance.
        given_up: how many missing sequence numbers expired directly before it.
        marked_late: its own sequence number had expired.
    """

    by: FoundBy
    lateness_ms: int | None
    ahead_ms: int
    given_up: int
    marked_late: bool


@dataclass(frozen=True, slots=True)
class DiscoveryStats:
    """The statistics of one shard, or the sum of several.

    Attributes:
        found: event counts by kind of scan; never mutated.
        given_up: missing sequence numbers that expired.
        marked_late: events that appeared after their sequence number had expired.
        ahead: events whose timestamp was too far ahead of the store's clock.
        ahead_ms: the largest such difference.
        feeds_lost: how often the change feed could not be resumed.
        sweep_ms: duration of the last complete sweep, pauses included; 0 before the first.
        deleted: events that the application deleted before they were published.
    """

    found: Counter[FoundBy] = field(default_factory=Counter, hash=False)
    lateness: LatenessHistogram = field(default_factory=LatenessHistogram)
    given_up: int = 0
    marked_late: int = 0
    ahead: int = 0
    ahead_ms: int = 0
    feeds_lost: int = 0
    sweep_ms: int = 0
    deleted: int = 0

    @classmethod
    def of(cls, finds: Sequence[DiscoverySample]) -> DiscoveryStats:
        """Aggregate one or more samples."""
        by, lateness_ms, ahead_ms, given_up, marked_late = zip(*finds, strict=True)
        return cls(
            Counter(by),
            LatenessHistogram.of([ms for ms in lateness_ms if ms is not None]),
            given_up=sum(given_up),
            marked_late=sum(marked_late),
            ahead=len(finds) - ahead_ms.count(0),
            ahead_ms=max(ahead_ms),
        )

    def __add__(self, other: DiscoveryStats) -> DiscoveryStats:
        return DiscoveryStats(
            self.found + other.found,
            self.lateness + other.lateness,
            given_up=min(self.given_up + other.given_up, _MAX_COUNT),
            marked_late=self.marked_late + other.marked_late,
            ahead=self.ahead + other.ahead,
            ahead_ms=min(max(self.ahead_ms, other.ahead_ms), _MAX_COUNT),
            feeds_lost=self.feeds_lost + other.feeds_lost,
            sweep_ms=max(self.sweep_ms, other.sweep_ms),
            deleted=self.deleted + other.deleted,
        )

    @property
    def by_name(self) -> dict[str, int]:
        """Event counts by the name of the scan, including zero counts."""
        return {by.value: self.found[by] for by in FoundBy}
