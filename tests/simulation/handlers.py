"""The handlers of a world's projection, and how they fail."""

import asyncio
import math
from collections import Counter
from collections.abc import Sequence
from typing import Any

from bridge.records.inbound import Event
from tests.simulation.network import NetworkModel
from tests.simulation.plan import Plan, RandomStreams
from tests.simulation.read_model_oracle import ALL_TOPICS, Delivered
from tests.simulation.second_lives import journal_number

__all__ = ["DeadlockError", "Handlers"]

_BAD_SHARE = 0.15
_BAD_MS = (300.0, 3_000.0, math.inf)
_MOST_FAILURES = 2
"""Of one event, unless there are dead letters: more could use up its attempts."""


class DeadlockError(Exception):
    """The read model's database has rolled the handler's transaction back."""


class Handlers:
    """Appends each sequence number to its entity's list. A failure comes after that change."""

    def __init__(
        self, plan: Plan, streams: RandomStreams, network: NetworkModel, counts: Counter[str]
    ) -> None:
        self._has_bad_events = "bad_event" in plan.faults
        self._rng = streams.of("bad_event")
        self._network = network
        self._counts = counts
        self._failures: Counter[tuple[str, int]] = Counter()
        self._bad_until_ms: dict[tuple[str, int], float] = {}

    async def apply(self, event: Event, tx: dict[Any, Any]) -> None:
        """Handle one event."""
        await self._work()
        self._append(event, tx)

    async def apply_batch(self, events: Sequence[Event], tx: dict[Any, Any]) -> None:
        """Handle a batch."""
        await self._work()
        for event in events:
            self._append(event, tx)

    async def clear(self, tx: dict[Any, Any]) -> None:
        """Empty the read model."""
        tx.clear()
        await self._work()

    async def _work(self) -> None:
        await asyncio.sleep(self._network.handling_ms() / 1000)

    def _append(self, event: Event, tx: dict[Any, Any]) -> None:
        number = Delivered(journal_number(event))
        number.sequence_nr, number.late = event.sequence_nr, event.late
        number.replayed = event.replayed
        for row in (event.topic, event.persistence_id), (ALL_TOPICS, event.persistence_id):
            tx[row] = (*tx.get(row, ()), number)
        key = (event.persistence_id, event.sequence_nr)
        if self._is_bad(key):
            self._counts["bad_event"] += 1
            raise ValueError("this event cannot be applied for a while")
        if self._network.hits("handler_error"):
            if self._network.choose("handler_error", ("raises", "deadlock")) == "deadlock":
                raise DeadlockError
            self._failures[key] += 1
            if self._has_bad_events or self._failures[key] <= _MOST_FAILURES:
                raise ConnectionError("a service that the handler calls is down")

    def _is_bad(self, key: tuple[str, int]) -> bool:
        if not self._has_bad_events or self._network.calm:
            return False
        now_ms = self._network.scheduler.now_ms
        if key not in self._bad_until_ms:
            is_bad = self._rng.random() < _BAD_SHARE
            self._bad_until_ms[key] = now_ms + self._rng.choice(_BAD_MS) if is_bad else 0.0
        return now_ms < self._bad_until_ms[key]
