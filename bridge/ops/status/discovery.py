"""Statistics and tuning advice on how events were found in a store without a commit order."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from bridge.config.models import Watermark
from bridge.core.model.discovery_stats import DiscoveryStats
from bridge.core.model.lateness import bucket_ms
from bridge.core.model.positions import Position, WatermarkPosition
from bridge.core.plurals import count_of

__all__ = ["DiscoveryStatus", "discovery_json", "discovery_lines", "discovery_of"]

_QUANTILES = {"p50": 500, "p99": 990, "p99.9": 999}

_ENOUGH_SAMPLES = 1_000
"""The fewest samples for a meaningful p99.9."""


@dataclass(frozen=True, slots=True)
class DiscoveryStatus:
    """The discovery statistics in a journal's cursors.

    Attributes:
        ordering: ``change_stream`` while all shards follow one, else ``watermark``.
        stats: the sum over all shards.
    """

    ordering: str
    stats: DiscoveryStats
    settings: Watermark


def discovery_of(positions: Iterable[Position], settings: Watermark) -> DiscoveryStatus | None:
    """Sum the statistics of all shards. Return None if no position is a watermark."""
    shards = [position for position in positions if isinstance(position, WatermarkPosition)]
    if not shards:
        return None
    slowest = min(shards, key=lambda position: position.feed)
    return DiscoveryStatus(
        slowest.ordering, sum((shard.tally for shard in shards), DiscoveryStats()), settings
    )


def discovery_json(discovery: DiscoveryStatus) -> dict[str, Any]:
    """Return the statistics as JSON with stable keys."""
    stats = discovery.stats
    quantiles = {f"{name.replace('.', '')}_ms": ms for name, ms in _quantiles(stats)}
    samples = stats.lateness.samples
    return {
        "found_by": stats.by_name,
        "lateness": {"samples": samples, **quantiles} if samples else None,
        "given_up": stats.given_up,
        "deleted_unpublished": stats.deleted,
        "marked_late": stats.marked_late,
        "clock_ahead": {"events": stats.ahead, "most_ms": stats.ahead_ms},
        "sweep_ms": stats.sweep_ms or None,
        "change_streams_lost": stats.feeds_lost,
        "advice": list(_advice(discovery)),
    }


def discovery_lines(discovery: DiscoveryStatus) -> Iterator[tuple[str, str]]:
    """Yield a (label, value) pair for each line of `bridge status`."""
    stats = discovery.stats
    yield "found by", ", ".join(f"{by} {count:,}" for by, count in stats.by_name.items())
    if stats.lateness.samples:
        quantiles = ", ".join(f"{name} {ms:,} ms" for name, ms in _quantiles(stats))
        yield "lateness", f"at most {quantiles} ({stats.lateness.samples:,} samples)"
    numbers = count_of(stats.given_up, "sequence number")
    yield "expired", f"{numbers}; {stats.marked_late:,} arrived later"
    if stats.deleted:
        events = count_of(stats.deleted, "unpublished event")
        yield "deleted", f"{events}: see deleted_unpublished in the log"
    if stats.ahead:
        ahead = f"up to {stats.ahead_ms:,} ms ahead of the store's clock"
        counted = count_of(stats.ahead, "event was", "events were")
        yield "clock skew", f"{counted} {ahead}: see clock_ahead in the log"
    if stats.sweep_ms:
        yield "sweep", f"the last one took {stats.sweep_ms:,} ms"
    if stats.feeds_lost:
        times = count_of(stats.feeds_lost, "time")
        yield "stream", f"lost {times}: see change_stream_lost in the log"
    for advice in _advice(discovery):
        yield "advice", advice


def _quantiles(stats: DiscoveryStats) -> Iterator[tuple[str, int]]:
    return ((name, stats.lateness.within_ms(share)) for name, share in _QUANTILES.items())


def _advice(discovery: DiscoveryStatus) -> Iterator[str]:
    stats, settings = discovery.stats, discovery.settings
    if discovery.ordering == "watermark":
        yield from _lateness_advice(stats, settings)
    if stats.sweep_ms > settings.reconcile_period_ms > 0:
        yield (
            f"a sweep takes {stats.sweep_ms:,} ms, reconcile_period_ms is "
            f"{settings.reconcile_period_ms:,}: raise it or sweep_percent to meet the bound"
        )


def _lateness_advice(stats: DiscoveryStats, settings: Watermark) -> Iterator[str]:
    delay_ms = settings.eventual_consistency_delay_ms
    late_ms = stats.lateness.within_ms(_QUANTILES["p99.9"])
    measured = f"p99.9 lateness {late_ms:,} ms"
    both = f"{measured}, eventual_consistency_delay_ms {delay_ms:,}"
    if late_ms > bucket_ms(delay_ms):
        yield f"{both}: raise it if order between entities matters, or look for a slow clock"
    elif 2 * late_ms < delay_ms and stats.lateness.samples >= _ENOUGH_SAMPLES:
        yield f"{both}: you could lower it to {2 * late_ms:,}"
    if late_ms > bucket_ms(delay_ms + settings.backtrack_window_ms):
        window = f"backtrack_window_ms {settings.backtrack_window_ms:,}"
        yield f"{measured}, {window}: raise it, or such events wait for a sweep"
    if late_ms > bucket_ms(settings.hole_timeout_ms):
        timeout = f"hole_timeout_ms {settings.hole_timeout_ms:,}"
        yield f"{measured}, {timeout}: raise it, or such events may be overtaken in their entity"
