"""What all kinds of looks at a store without an order share: settings, time, result, pace."""

from collections.abc import Generator, Sequence
from dataclasses import dataclass
from typing import Any

from bridge.core.model.positions import WatermarkPosition
from bridge.core.watermark.contiguous import Cutoff, ReadyEvent
from bridge.core.watermark.requests import GetTime, StoreRequest

__all__ = ["DutyCycle", "Scan", "ScanResult", "ScanTime", "WatermarkSettings"]


@dataclass(frozen=True, slots=True)
class WatermarkSettings:
    """How events are looked for; times in ms. None of them decides whether one is published.

    Attributes:
        delay_ms: age at which events are taken to be visible. It orders those of different
            entities as well as the writers' clocks and the store's replicas agree.
        backtrack_window_ms: how far back the index is looked through again.
        backtrack_period_ms: how often.
        reconcile_period_ms: how often a sweep over all entities begins: the bound on how late an
            event can be published that every look at the index has missed.
        hole_timeout_ms: how long a number is missing before the events behind it are published.
        sweep_share: how much of the time a sweep may read, and looks for missing numbers as well.
        index_period_ms: pause between two looks at the index that have come to its end.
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
    """When a look begins.

    Attributes:
        now_ms: by a clock that does not jump.
        store_ms: by the store's clock.
        ripeness: which events the look may publish.
        missed_ms: the index was looked through beyond this time: what is older was missed there.
    """

    now_ms: float
    store_ms: int
    ripeness: Cutoff
    missed_ms: float

    def store_ms_at(self, now_ms: float) -> int:
        """The store's clock at a later time of the other one."""
        return self.store_ms + int(now_ms - self.now_ms)


@dataclass(frozen=True, slots=True)
class ScanResult:
    """What a look came upon.

    Attributes:
        position: behind everything looked at; the one before where rows were left over.
        taken: events to publish, a page at most.
        busy: there is more to look at, at once.
    """

    position: WatermarkPosition
    taken: Sequence[ReadyEvent] = ()
    busy: bool = False


Scan = Generator[StoreRequest, Any, ScanResult]


class DutyCycle:
    """Keeps a kind of look to a share of the time, above 0 and up to 1."""

    def __init__(self, share: float) -> None:
        self._share = share
        self._until_ms = float("-inf")

    def rests(self, moment: ScanTime) -> bool:
        """Whether it is too early for the next look."""
        return moment.now_ms < self._until_ms

    def rest(self, began: ScanTime, period_ms: float = 0) -> Generator[StoreRequest, Any, float]:
        """A look has ended; the next one begins `period_ms` after it at least. Returns the time."""
        ended_ms: float = yield GetTime()
        rest_ms = (ended_ms - began.now_ms) * (1 / self._share - 1)
        rested_ms = max(ended_ms, self._until_ms) + rest_ms
        self._until_ms = max(rested_ms, began.now_ms + period_ms)
        return ended_ms
