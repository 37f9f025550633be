"""How the events of a store without an order were found, and what that says of the settings."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from bridge.config.models import Watermark
from bridge.core.model.discovery_stats import DiscoveryStats
from bridge.core.model.lateness import bucket_ms
from bridge.core.model.positions import Position, WatermarkPosition

__all__ = ["DiscoveryStatus", "discovery_json", "discovery_lines", "discovery_of"]

_QUANTILES = {"p50": 500, "p99": 990, "p99.9": 999}

_ENOUGH_SAMPLES = 1_000
"""Fewer cannot tell that only one event in a thousand is later."""


@dataclass(frozen=True, slots=True)
class DiscoveryStatus:
    """What the cursors of a journal say.

    Attributes:
        ordering: ``change_stream`` while all shards follow one, else ``watermark``.
        tally: the sum of all shards.
    """

    ordering: str
    tally: DiscoveryStats
    settings: Watermark


def discovery_of(positions: Iterable[Position], settings: Watermark) -> DiscoveryStatus | None:
    """From the positions of all shards; None if there are none in a store without an order."""
    shards = [one for one in positions if isinstance(one, WatermarkPosition)]
    if not shards:
        return None
    slowest = min(shards, key=lambda one: one.feed)
    return DiscoveryStatus(
        slowest.ordering, sum((one.tally for one in shards), DiscoveryStats()), settings
    )


def discovery_json(discovery: DiscoveryStatus) -> dict[str, Any]:
    """With stable keys."""
    tally = discovery.tally
    quantiles = {f"{name.replace('.', '')}_ms": ms for name, ms in _quantiles(tally)}
    samples = tally.lateness.samples
    return {
        "found_by": tally.by_name,
        "lateness": {"samples": samples, **quantiles} if samples else None,
        "given_up": tally.given_up,
        "marked_late": tally.marked_late,
        "clock_ahead": {"events": tally.ahead, "most_ms": tally.ahead_ms},
        "sweep_ms": tally.sweep_ms or None,
        "change_streams_lost": tally.feeds_lost,
        "advice": list(_advice(discovery)),
    }


def discovery_lines(discovery: DiscoveryStatus) -> Iterator[tuple[str, str]]:
    """As (label, text) for each line."""
    tally = discovery.tally
    yield "found by", ", ".join(f"{by} {count:,}" for by, count in tally.by_name.items())
    if tally.lateness.samples:
        quantiles = ", ".join(f"{name} {ms:,} ms" for name, ms in _quantiles(tally))
        yield "lateness", f"at most {quantiles} ({tally.lateness.samples:,} samples)"
    yield "given up", f"{tally.given_up:,} numbers, of which {tally.marked_late:,} came after all"
    if tally.ahead:
        ahead = f"up to {tally.ahead_ms:,} ms ahead of the store's clock"
        yield "clock skew", f"{tally.ahead:,} events were {ahead}: see clock_ahead in the log"
    if tally.sweep_ms:
        yield "sweep", f"the last one took {tally.sweep_ms:,} ms"
    if tally.feeds_lost:
        yield "stream", f"lost {tally.feeds_lost:,} times: see change_stream_lost in the log"
    for advice in _advice(discovery):
        yield "advice", advice


def _quantiles(tally: DiscoveryStats) -> Iterator[tuple[str, int]]:
    return ((name, tally.lateness.within_ms(share)) for name, share in _QUANTILES.items())


def _advice(discovery: DiscoveryStatus) -> Iterator[str]:
    tally, settings = discovery.tally, discovery.settings
    if discovery.ordering == "watermark":
        yield from _lateness_advice(tally, settings)
    if tally.sweep_ms > settings.reconcile_period_ms > 0:
        yield (
            f"a sweep takes {tally.sweep_ms:,} ms, reconcile_period_ms is "
            f"{settings.reconcile_period_ms:,}: the bound is not kept; raise it, or sweep_percent"
        )


def _lateness_advice(tally: DiscoveryStats, settings: Watermark) -> Iterator[str]:
    delay_ms = settings.eventual_consistency_delay_ms
    late_ms = tally.lateness.within_ms(_QUANTILES["p99.9"])
    measured = f"p99.9 lateness {late_ms:,} ms"
    both = f"{measured}, eventual_consistency_delay_ms {delay_ms:,}"
    if late_ms > bucket_ms(delay_ms):
        yield f"{both}: raise it if order between entities matters, or look for a slow clock"
    elif 2 * late_ms < delay_ms and tally.lateness.samples >= _ENOUGH_SAMPLES:
        yield f"{both}: you could lower it to {2 * late_ms:,}"
    if late_ms > bucket_ms(delay_ms + settings.backtrack_window_ms):
        window = f"backtrack_window_ms {settings.backtrack_window_ms:,}"
        yield f"{measured}, {window}: raise it, or such events wait for a sweep"
    if late_ms > bucket_ms(settings.hole_timeout_ms):
        timeout = f"hole_timeout_ms {settings.hole_timeout_ms:,}"
        yield f"{measured}, {timeout}: raise it, or such events may be overtaken in their entity"
