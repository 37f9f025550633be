"""Measuring the delay until events are visible."""

from dataclasses import replace

import pytest

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.lateness import LatenessHistogram, bucket_ms
from tests.core.watermark.unordered_world import SETTINGS, UnorderedWorld


@pytest.mark.parametrize(
    ("ms", "bound"), [(-5, 10), (11, 20), (840, 900), (901, 1_000), (100, 100)]
)
def test_times_are_rounded_up(ms: int, bound: int) -> None:
    assert bucket_ms(ms) == bound


@pytest.mark.parametrize(("slow", "within_ms"), [(1, 10), (2, 5_000)])
def test_one_in_a_thousand_is_beyond_the_quantile(slow: int, within_ms: int) -> None:
    assert LatenessHistogram.of([10] * (1_000 - slow) + [5_000] * slow).within_ms(999) == within_ms


def test_old_samples_fade() -> None:
    lateness = LatenessHistogram(((9_000, 100_000),))
    for _ in range(12):
        lateness += LatenessHistogram(((10, 100_000),))
    assert lateness.within_ms(999) == 10


@pytest.mark.parametrize(
    ("visible_ms", "most_ms", "by"),
    [
        (0, 200, FoundBy.INDEX),
        (440, 600, FoundBy.INDEX),
        (1_500, 2_000, FoundBy.BACKTRACKING),
        (3_000, 9_000, FoundBy.SWEEP),
    ],
)
def test_lateness_is_measured_on_both_sides_of_the_delay(
    visible_ms: int, most_ms: int, by: FoundBy
) -> None:
    world = UnorderedWorld(settings=replace(SETTINGS, delay_ms=1_000))
    world.settle(3_000)
    [event] = world.claim("p", 1)
    world.settle(visible_ms, pause_ms=20)
    world.show(event)
    world.settle(6_000, pause_ms=20)
    tally = world.position.tally
    assert (tally.found, tally.lateness.samples) == ({by: 1}, 1)
    assert visible_ms <= tally.lateness.within_ms(999) <= most_ms


def test_relay_downtime_and_waiting_for_a_hole_do_not_count_as_lateness() -> None:
    world = UnorderedWorld()
    world.write("old")
    world.show(*world.claim("unindexed", 1), indexed=False)
    world.now_ms += 3_600_000
    world.settle(1_000)
    world.claim("p", 1)
    world.write("p")
    world.settle(2 * SETTINGS.hole_timeout_ms)
    tally = world.position.tally
    assert tally.found == {FoundBy.INDEX: 1, FoundBy.SWEEP: 1, FoundBy.RECHECK: 1}
    assert tally.lateness.samples == 1
    assert tally.lateness.within_ms(999) <= SETTINGS.delay_ms
