"""Prometheus helpers shared by relays and projections."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from prometheus_client import CollectorRegistry, Metric, ProcessCollector
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from bridge import __version__
from bridge.service.health import Health, ProcessState

__all__ = ["LATENCY_BUCKETS", "TRANSACTION_BUCKETS", "gauge", "health_gauges", "new_registry"]

LATENCY_BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 15, 60, 300, 3600)
TRANSACTION_BUCKETS = (0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 15)

Sample = tuple[Mapping[str, object], float | None]
"""Labels and value. None omits the series, because an unknown value is not 0."""


class _Gauges(Collector):
    def __init__(self, gauges: Callable[[], Iterable[Metric]]) -> None:
        self._gauges = gauges

    def collect(self) -> Iterator[Metric]:
        yield gauge("bridge_build_info", "The running version.", [({"version": __version__}, 1)])
        yield from self._gauges()


def new_registry(gauges: Callable[[], Iterable[Metric]]) -> CollectorRegistry:
    """Return a registry that calls `gauges` at each scrape, and has the process's own metrics.

    It is not the default registry, which belongs to the code of a projection's handler.
    """
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    registry.register(_Gauges(gauges))
    return registry


def gauge(name: str, description: str, samples: Iterable[Sample]) -> Metric:
    """Return a gauge with the samples whose value is known."""
    family = GaugeMetricFamily(name, description)
    for labels, value in samples:
        if value is not None:
            family.add_sample(name, {key: str(text) for key, text in labels.items()}, value)
    return family


def health_gauges(
    prefix: str, labels: Mapping[str, str], states: Sequence[ProcessState], health: Health
) -> Iterator[Metric]:
    """Yield ``{prefix}_state`` and ``{prefix}_error``."""
    yield gauge(
        f"{prefix}_state",
        "1 for the current state of the process, 0 for the others.",
        [({**labels, "state": state}, state == health.state) for state in states],
    )
    yield gauge(
        f"{prefix}_error",
        "1 with the code of the error that makes the process unready.",
        [({**labels, "code": health.code}, 1)] if health.code else [],
    )
