"""A rolling restart of two relays under a steady load, and what consumers notice of it."""

import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import quantiles
from types import TracebackType
from typing import Self

import psycopg

from tests.chaos.cluster import Cluster
from tests.chaos.deliveries import Deliveries
from tests.chaos.running import servers
from tests.hostile.events import Event, EventId
from tests.hostile.targets import BRIDGE
from tests.integration.stage import TAG, Stage, let_pass
from tests.waiting import wait_until

__all__ = ["Rolling", "restart_in_turn"]

_PARTITIONS = 4
_BATCH = 20
_ENTITIES = 100
_LIMIT_S = 120.0


@dataclass(frozen=True)
class Rolling:
    """Seconds from a commit to its arrival at a consumer.

    Attributes:
        rows_per_s: the measured write rate.
        before_s, during_s: of the rows committed before, and from the first SIGTERM until a while
            after the last new relay had joined.
    """

    rows_per_s: float
    before_s: Sequence[float]
    during_s: Sequence[float]

    def __str__(self) -> str:
        return "\n".join(
            [
                f"rolling restart of two relays under {self.rows_per_s:,.0f} rows/s: "
                "consumers saw no error, 0 missing, 0 duplicated, 0 out of order",
                f"{'commit to consumer':<20}{'rows':>8}{'p50':>10}{'p99':>10}{'longest':>10}",
                _line("before", self.before_s),
                _line("during", self.during_s),
            ]
        )


def restart_in_turn(folder: Path, rows_per_s: float = 2_000, calm_s: float = 10.0) -> Rolling:
    """Stop each of two relays with SIGTERM and start a new one, one after the other.

    Args:
        calm_s: how long rows flow before, between and after.
    """
    with (
        servers(folder, _PARTITIONS, shards=2) as (stage, _, _),
        Cluster(stage, relays=2) as cluster,
        Deliveries(stage.servers, stage.topic(), _PARTITIONS) as deliveries,
    ):
        wait_until(
            lambda: len(cluster.leaders()) == len(cluster.relays()), _LIMIT_S, "their shards"
        )
        with _Stream(stage, rows_per_s) as stream:
            deliveries.wait_for_more(_BATCH, _LIMIT_S)
            let_pass(3 * calm_s)  # caches and compilers of the servers are warm by then
            began_s = time.monotonic()
            for name in cluster.relays():
                assert cluster.process(name).terminate() == 0
                cluster.start(name)
                wait_until(partial(_leads, cluster, name), _LIMIT_S, "its shard")
                let_pass(calm_s)
        deliveries.wait_for(list(stream.committed_s), _LIMIT_S)
        assert not deliveries.errors, deliveries.errors
        assert not cluster.ended
        stage.judge()
        stage.bridge.verify()
        return _measured(stream, deliveries, began_s, calm_s)


def _leads(cluster: Cluster, name: str) -> bool:
    return name in cluster.leaders()


def _measured(stream: _Stream, deliveries: Deliveries, began_s: float, calm_s: float) -> Rolling:
    before, during = [], []
    for event, committed_s in stream.committed_s.items():
        latency_s = deliveries.arrivals_s[event] - committed_s
        if committed_s >= began_s:
            during.append(latency_s)
        elif committed_s >= began_s - calm_s:
            before.append(latency_s)
    return Rolling(stream.rate, before, during)


class _Stream:
    """Small transactions at a steady rate; a context manager.

    Attributes:
        committed_s: monotonic time at which the commit of each event had returned.
    """

    def __init__(self, stage: Stage, rows_per_s: float) -> None:
        self._url = stage.url
        self._interval_s = _BATCH / rows_per_s
        self._stopped = threading.Event()
        self._errors: list[BaseException] = []
        self.committed_s: dict[EventId, float] = {}
        self._thread = threading.Thread(target=self._run, daemon=True)

    @property
    def rate(self) -> float:
        """Rows per s, over all."""
        moments = self.committed_s.values()
        return len(moments) / (max(moments) - min(moments))

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._stopped.set()
        self._thread.join(30)
        if self._errors:
            raise AssertionError("the writer failed") from self._errors[0]

    def _run(self) -> None:
        heads = dict.fromkeys(range(_ENTITIES), 0)
        due_s = time.monotonic()
        try:
            with psycopg.connect(self._url, autocommit=True) as connection:
                while not self._stopped.wait(max(0.0, due_s - time.monotonic())):
                    due_s += self._interval_s
                    chosen = [
                        n % _ENTITIES
                        for n in range(len(self.committed_s), len(self.committed_s) + _BATCH)
                    ]
                    events = []
                    for n in chosen:
                        heads[n] += 1
                        events.append(Event(EventId(f"s-{n}", heads[n]), (TAG,), None, heads[n]))
                    with connection.transaction():
                        BRIDGE.append(connection, events)
                    now_s = time.monotonic()
                    self.committed_s.update((event.id, now_s) for event in events)
        except Exception as error:  # noqa: BLE001 - raised again where the stream ends
            self._errors.append(error)


def _line(what: str, seconds: Sequence[float]) -> str:
    cuts = quantiles(seconds, n=100)
    return (
        f"{what:<20}{len(seconds):>8}{cuts[49] * 1000:>7.0f} ms{cuts[98] * 1000:>7.0f} ms"
        f"{max(seconds) * 1000:>7.0f} ms"
    )
