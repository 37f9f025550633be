"""Health, metrics and status of a projection process."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any

from prometheus_client import Counter, Histogram, Metric

from bridge import __version__
from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.projections import Event, Projection
from bridge.projections.worker.loop import Worker
from bridge.projections.worker.ports import PartitionId, WorkerObserver
from bridge.service.health import Health, HealthLog, ProcessState
from bridge.service.metrics import (
    LATENCY_BUCKETS,
    TRANSACTION_BUCKETS,
    gauge,
    health_gauges,
    new_registry,
)
from bridge.service.periodic import OVERDUE_S, CheckOutcome, failure_of, overdue

__all__ = ["STUCK_S", "ProjectionMonitor"]

STUCK_S = 240.0
"""An event loop that is blocked for this long is stuck, probably in a blocking handler."""

_TICK_S = 0.5
_CHECKS_PER_COUNT = 6
"""Dead letters are counted less often than lag is measured, because there may be many."""

_SUBJECT = "the brokers and the read model"
_STATES: Sequence[ProcessState] = (
    "starting",
    "running",
    "unavailable",
    "needs_operator",
    "stopping",
)


class ProjectionMonitor(WorkerObserver):
    """Counts the events that a worker applies, and measures its lag with separate queries."""

    def __init__(self, projection: Projection, config: Config) -> None:
        self._projection = projection
        self._worker: Worker | None = None
        self._config = config
        self._log = HealthLog()
        self._health = Health("starting")
        self._turned_s = time.monotonic()
        self._lag: CheckOutcome[Mapping[PartitionId, int]] = CheckOutcome()
        self._owned: frozenset[PartitionId] = frozenset()
        self._applied = 0
        self._dead_letters: int | None = None
        self._committed_at_ms: int | None = None
        self.registry = registry = new_registry(self._gauges)

        def counter(name: str, description: str, *labels: str) -> Counter:
            names = ("projection", *labels)
            return Counter(f"bridge_projection_{name}", description, names, registry=registry)

        def histogram(name: str, description: str, buckets: tuple[float, ...]) -> Histogram:
            full = f"bridge_projection_{name}"
            family = Histogram(
                full, description, ["projection"], registry=registry, buckets=buckets
            )
            return family.labels(projection.name)

        transactions = counter("transactions", "Transactions of the read model.", "outcome")
        self._commits = transactions.labels(projection.name, "committed")
        self._failures = transactions.labels(projection.name, "failed")
        self._events = counter("events_applied", "Events applied.").labels(projection.name)
        duplicates = counter("duplicates_dropped", "Records that had been applied before.")
        self._duplicates = duplicates.labels(projection.name)
        self._latency = histogram(
            "end_to_end_latency_seconds",
            "From the event time of a batch's first event to its commit.",
            LATENCY_BUCKETS,
        )
        self._duration = histogram(
            "transaction_commit_seconds", "Duration of a batch.", TRANSACTION_BUCKETS
        )

    def committed(self, events: Sequence[Event], duration_s: float) -> None:
        self._committed_at_ms = now_ms = wall_clock_ms()
        self._commits.inc()
        if events:
            self._applied += len(events)
            self._events.inc(len(events))
            self._duration.observe(duration_s)
            self._latency.observe(max(0, now_ms - events[0].timestamp_ms) / 1000)

    def failed(self) -> None:
        self._failures.inc()

    def dropped(self, duplicates: int) -> None:
        self._duplicates.inc(duplicates)

    @asynccontextmanager
    async def checking(self, worker: Worker) -> AsyncIterator[None]:
        """Follow the worker, in its event loop, while the block runs."""
        self._worker = worker
        works = (self._follow, self._measure, self._count_dead_letters)
        tasks = [asyncio.create_task(work(worker)) for work in works]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            self._health = self._log.note(Health("stopping"))

    def stuck(self) -> str | None:
        silent_s = time.monotonic() - self._turned_s
        return None if silent_s <= STUCK_S else f"the event loop is blocked for {silent_s:.0f} s"

    def health(self) -> Health:
        blocked_s = time.monotonic() - self._turned_s - _TICK_S
        if self._worker and (error := self._worker.blocking_call(blocked_s)):
            return Health.failing(error)
        return self._health

    def status(self) -> dict[str, Any]:
        lags = self._lag.value
        return {
            "kind": "projection",
            "version": __version__,
            "app": self._config.app,
            "projection": self._projection.name,
            **self.health().as_json(),
            "tags": list(self._projection.tags),
            "delivery": self._projection.delivery,
            "events_applied": self._applied,
            "committed_at_ms": self._committed_at_ms,
            "lag": None if lags is None else sum(lags.values()),
            "partitions": [
                {
                    "topic": topic,
                    "partition": partition,
                    "lag": lag,
                    "owned": (topic, partition) in self._owned,
                }
                for (topic, partition), lag in sorted((lags or {}).items())
            ],
        }

    async def _follow(self, worker: Worker) -> None:
        while True:
            self._turned_s, self._owned = time.monotonic(), worker.owned
            if worker.stopping:
                health = Health("stopping")
            elif error := worker.error or self._lag.error:
                health = Health.failing(error)
            else:
                health = Health("starting" if self._lag.value is None else "running")
            self._health = self._log.note(health)
            await asyncio.sleep(_TICK_S)

    async def _measure(self, worker: Worker) -> None:
        while True:
            # Do not cancel an overdue measurement: its threads would pile up.
            measuring = asyncio.create_task(worker.lag())
            try:
                await asyncio.wait({measuring}, timeout=OVERDUE_S)
                if not measuring.done():
                    self._lag = CheckOutcome(error=self._lag.error or overdue(_SUBJECT, OVERDUE_S))
                self._lag = CheckOutcome(await measuring)
            except Exception as error:  # noqa: BLE001 - monitoring must not end the process
                self._lag = CheckOutcome(error=failure_of(_SUBJECT, error, self._lag.error))
            finally:
                measuring.cancel()
            await asyncio.sleep(self._config.service.check_interval_ms / 1000)

    async def _count_dead_letters(self, worker: Worker) -> None:
        while True:
            with suppress(Exception):  # the measurement of the lag reports the same error
                self._dead_letters = await worker.dead_letters()
            await asyncio.sleep(_CHECKS_PER_COUNT * self._config.service.check_interval_ms / 1000)

    def _gauges(self) -> Iterator[Metric]:
        labels, at_ms = {"projection": self._projection.name}, self._committed_at_ms
        yield from health_gauges("bridge_projection", labels, _STATES, self.health())
        yield gauge(
            "bridge_projection_lag_records",
            "Offsets between the stored one and the high watermark, transaction markers included.",
            [
                ({**labels, "topic": topic, "partition": partition}, lag)
                for (topic, partition), lag in (self._lag.value or {}).items()
            ],
        )
        yield gauge(
            "bridge_projection_dead_letters",
            "Events that wait as dead letters.",
            [(labels, self._dead_letters)],
        )
        yield gauge(
            "bridge_projection_last_commit_timestamp_seconds",
            "When this process last stored an offset.",
            [(labels, at_ms and at_ms / 1000)],
        )
