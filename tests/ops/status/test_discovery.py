"""The discovery statistics and tuning advice of `bridge status`."""

from collections import Counter

import pytest

from bridge.config.models import Watermark
from bridge.core.model.discovery_stats import DiscoveryStats, FoundBy
from bridge.core.model.lateness import LatenessHistogram
from bridge.core.model.positions import WatermarkPosition
from bridge.ops.status.discovery import (
    DiscoveryStatus,
    discovery_json,
    discovery_lines,
    discovery_of,
)


@pytest.mark.parametrize(
    ("lateness_ms", "samples", "delay_ms", "advice"),
    [
        (840, 1_000, 10_000, ["900 ms, eventual_consistency_delay_ms 10,000: you could lower it"]),
        (840, 999, 10_000, []),
        (840, 1_000, 1_000, []),
        (1_500, 1_000, 1_500, []),
        (4_000, 1, 1_000, ["delay_ms 1,000: raise it"]),
        (90_000, 1, 1_000, ["delay_ms", "backtrack_window_ms 60,000", "hole_timeout_ms 60,000"]),
    ],
)
def test_advice_follows_the_lateness(
    lateness_ms: int, samples: int, delay_ms: int, advice: list[str]
) -> None:
    tally = DiscoveryStats(lateness=LatenessHistogram.of([lateness_ms] * samples))
    settings = Watermark(eventual_consistency_delay_ms=delay_ms)
    given = discovery_json(DiscoveryStatus("watermark", tally, settings))["advice"]
    assert all(part in sentence for part, sentence in zip(advice, given, strict=True))
    assert discovery_json(DiscoveryStatus("change_stream", tally, settings))["advice"] == []


def test_the_shards_are_shown_together() -> None:
    first = DiscoveryStats(
        Counter({FoundBy.INDEX: 1_000}), LatenessHistogram.of([70]), given_up=3, sweep_ms=61_000
    )
    second = DiscoveryStats(Counter(FoundBy), marked_late=1, ahead=2, ahead_ms=5_000, feeds_lost=2)
    shards = [WatermarkPosition(feed="82", tally=first), WatermarkPosition(tally=second)]
    discovery = discovery_of(shards, Watermark())
    assert discovery is not None
    assert discovery.ordering == "watermark"
    facts = dict(discovery_lines(discovery))
    assert facts["found by"] == "index 1,001, backtracking 1, feed 1, sweep 1, doubt 1"
    assert facts["expired"] == "3 sequence numbers; 1 arrived later"
    assert facts["clock skew"].startswith("2 events were up to 5,000 ms ahead")
    assert facts["stream"].startswith("lost 2 times")
    assert facts["advice"].startswith("a sweep takes 61,000 ms, reconcile_period_ms is 60,000")
    lateness = {"samples": 1, "p50_ms": 70, "p99_ms": 70, "p999_ms": 70}
    assert discovery_json(discovery)["lateness"] == lateness
