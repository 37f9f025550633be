"""Types shared by all scans of an unordered store."""

import math
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from typing import Any

from bridge.core.model.positions import WatermarkPosition
from bridge.core.watermark.contiguous import Cutoff, ReadyEvent
from bridge.core.watermark.requests import GetTime, StoreRequest

__all__ = ["DutyCycle", "Scan", "ScanResult", "ScanTime", "WatermarkSettings"]


@dataclass(frozen=True, slots=True)
class WatermarkSettings:
    """Discovery settings, in ms. They affect when an event is published, never whether.

    Attributes:
        delay_ms: the age at which events are assumed visible. It orders events of different
            entities as far as the writers' clocks and the store's replicas agree.
        backtrack_window_ms: how far back the index is rescanned.
        backtrack_period_ms: how often it is rescanned.
        reconcile_period_ms: how often a sweep over all entities starts. It bounds the delay of an
            event that every index scan missed.
        hole_timeout_ms: how long a sequence number is missing before later events are published.
        sweep_share: the share of time that the sweep may spend reading; likewise rechecks of holes.
        index_period_ms: the pause after an index scan that reached its end.
    """

    delay_ms: int = 1_000
    backtrack_window_ms: int = 60_000
    backtrack_period_ms: int = 5_000
    reconcile_period_ms: int = 60_000
    hole_timeout_ms: int = 60_000
    sweep_share: float = 0.2
    index_period_ms: int = 100


@dataclass(frozen=True, slots=True)
class ScanTime:
    """The clocks and limits at the start of a scan.

    Attributes:
        now_ms: the monotonic clock.
        store_ms: the store's clock.
        cutoff: decides which events the scan may publish.
        missed_ms: the index scan is past this time, so it has missed any older event.
        delivered_ms: the change feed has delivered all events that were written before this time,
            on the monotonic clock. Without a feed there is nothing to wait for.
        has_baseline: see `WatermarkPosition`.
    """

    now_ms: float
    store_ms: int
    cutoff: Cutoff
    missed_ms: float
    delivered_ms: float = math.inf
    has_baseline: bool = True

    def store_ms_at(self, now_ms: float) -> int:
        """Estimate the store's clock at a later monotonic time."""
        return self.store_ms + int(now_ms - self.now_ms)

    def monotonic_ms_at(self, store_ms: float) -> float:
        """Convert a time of the store's clock to the monotonic clock."""
        return self.now_ms + store_ms - self.store_ms


@dataclass(frozen=True, slots=True)
class ScanResult:
    """The result of a scan.

    Attributes:
        position: the position after the scan; unchanged if rows were left over.
        taken: the events to publish, at most one page.
        busy: there is more to scan immediately.
    """

    position: WatermarkPosition
    taken: Sequence[ReadyEvent] = ()
    busy: bool = False


Scan = Generator[StoreRequest, Any, ScanResult]


class DutyCycle:
    """Limits one kind of scan to a share of the time, in (0, 1]."""

    def __init__(self, share: float) -> None:
        self._share = share
        self._until_ms = float("-inf")

    def rests(self, scan_time: ScanTime) -> bool:
        """Return whether it is too early for the next scan."""
        return scan_time.now_ms < self._until_ms

    def rest(self, began: ScanTime, period_ms: float = 0) -> Generator[StoreRequest, Any, float]:
        """Schedule the next scan, at least `period_ms` after `began`; return the current time."""
        ended_ms: float = yield GetTime()
        rest_ms = (ended_ms - began.now_ms) * (1 / self._share - 1)
        rested_ms = max(ended_ms, self._until_ms) + rest_ms
        self._until_ms = max(rested_ms, began.now_ms + period_ms)
        return ended_ms
