"""Hostile writers for a store without transactions: late, skewed, and crashing mid-append."""

import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from enum import StrEnum
from itertools import count
from random import Random

from tests.hostile.events import Event, EventId
from tests.hostile.plans import ALL_EVENTS, draw_tags
from tests.journals.unordered import UnorderedSubject

__all__ = ["Hostility", "StoreWriters", "now_ms"]

_WRITERS = 6
_SKEW_MS = 5_000
_LONG_AGO_MS = 86_400_000
_APPENDS = (1, 3, 12)
"""Appends per entity, after which it is never written again."""


class Hostility(StrEnum):
    """The fault injected into an append."""

    NONE = "none"
    CLOCK_BEHIND = "clock behind"
    CLOCK_AHEAD = "clock ahead"
    LATE = "late"
    REVERSED = "later events first"
    PARTIAL = "partial batch"
    CRASHED_CLAIM = "crashed claim"


def now_ms() -> int:
    """The clock of this machine, and so of the test servers."""
    return time.time_ns() // 1_000_000


class StoreWriters:
    """Threads that each write one entity after the other.

    Args:
        pause_s: longest pause of a thread between two appends.
        latest_s: longest time from taking an event's time to writing it.

    Attributes:
        written: each stored event, with the ms from the claim of its number until it was stored.
        after_holes: those of them that follow a number which was never written.
        newest_ms: no event has a later time.
    """

    def __init__(self, subject: UnorderedSubject, pause_s: float, latest_s: float) -> None:
        self._subject = subject
        self._pause_s = pause_s
        self._latest_s = latest_s
        self._ending = threading.Event()
        self._lock = threading.Lock()
        self._holed: set[str] = set()
        self.written: dict[Event, int] = {}
        self.after_holes: set[EventId] = set()
        self.done: Counter[Hostility] = Counter()
        self.newest_ms = 0

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the writers during the block, and raise any error that they hit."""
        with ThreadPoolExecutor(_WRITERS) as pool:
            threads = [pool.submit(self._run, number) for number in range(_WRITERS)]
            try:
                yield
            finally:
                self._ending.set()
                for thread in threads:
                    thread.result()
        self.newest_ms = now_ms() + _SKEW_MS

    def write_long_ago(self) -> None:
        """Write an entity's only event, with a timestamp older than any look-back reaches."""
        event = Event(EventId("long-ago", 1), (ALL_EVENTS,), None, _WRITERS)
        self._subject.write((*event.id, event.payload, event.tags, now_ms() - _LONG_AGO_MS))
        self.written[event] = 0

    def _run(self, writer: int) -> None:
        rng = Random(writer)
        for entity in count():
            pid, last = f"entity-{writer}-{entity}", 0
            for _ in range(rng.choice(_APPENDS)):
                if self._ending.wait(rng.uniform(0, self._pause_s)):
                    return
                numbers = range(last + 1, last + 1 + rng.choice((1, 1, 2, 4)))
                tags = tuple(sorted(draw_tags(rng)))  # some stores keep them as a set
                self._append([Event(EventId(pid, n), tags, None, writer) for n in numbers], rng)
                last = numbers[-1]

    def _append(self, events: list[Event], rng: Random) -> None:
        hostility = rng.choices(list(Hostility), weights=(6, 3, 3, 2, 2, 1, 1))[0]
        skews = {Hostility.CLOCK_BEHIND: -_SKEW_MS, Hostility.CLOCK_AHEAD: _SKEW_MS}
        pid, claimed_ms = events[0].id.persistence_id, now_ms()
        time_ms = claimed_ms + skews.get(hostility, 0)
        self._subject.claim(*events[-1].id)
        stored = _stored(events, hostility)
        for event in stored:
            if event is stored[-1] and hostility in {Hostility.LATE, Hostility.REVERSED}:
                self._ending.wait(rng.uniform(0, self._latest_s))
            self._subject.write((*event.id, event.payload, event.tags, time_ms))
            self.written[event] = now_ms() - claimed_ms
        with self._lock:
            self.done[hostility] += 1
            if pid in self._holed:
                self.after_holes.update(event.id for event in stored)
            if len(stored) < len(events):
                self._holed.add(pid)


def _stored(events: list[Event], hostility: Hostility) -> list[Event]:
    """Which events of an append reach the store, in the order in which they do."""
    match hostility:
        case Hostility.REVERSED:
            return events[::-1]
        case Hostility.PARTIAL:
            return events[:-1]
        case Hostility.CRASHED_CLAIM:
            return []
        case _:
            return events
