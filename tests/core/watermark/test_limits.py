"""Limits of the `watermark` ordering: holes, waiting entities, and time spent sweeping."""

from dataclasses import replace

import pytest

from bridge.core.model.published_head import MAX_HOLES, PublishedHead
from bridge.core.watermark.pending_holes import MAX_PENDING_HOLES, PendingHoles
from tests.core.watermark.unordered_world import SETTINGS, UnorderedWorld


def test_an_entity_waits_at_one_hole_too_many_until_another_is_filled() -> None:
    world = UnorderedWorld()
    unwritten = []
    for _ in range(MAX_HOLES + 1):
        unwritten += world.claim("p", 1)
        world.write("p")
    world.settle(MAX_HOLES // 2 * SETTINGS.hole_timeout_ms, pause_ms=1_000)
    assert len(world.published) == MAX_HOLES
    world.show(unwritten[0], indexed=False)
    world.settle(4 * SETTINGS.reconcile_period_ms, pause_ms=1_000)
    assert world.published[MAX_HOLES:] == [(("p", 1), True), (("p", 2 * MAX_HOLES + 2), False)]


def test_an_application_may_delete_ahead_of_the_relay_any_number_of_times() -> None:
    world = UnorderedWorld(records_deletions=True)
    for _ in range(MAX_HOLES + 1):
        [deleted] = world.claim("p", 1)
        world.deleted_to["p"] = deleted.key[1]
        world.write("p")
        world.settle(600)
    assert len(world.published) == MAX_HOLES + 1
    assert world.heads["p"] == PublishedHead(2 * MAX_HOLES + 2), "nothing is looked for again"


def test_entities_beyond_the_pending_hole_limit_get_their_turn() -> None:
    pending_holes, over_ms = PendingHoles(SETTINGS.hole_timeout_ms), SETTINGS.hole_timeout_ms
    for number in range(MAX_PENDING_HOLES + 1):
        pending_holes.missing(str(number), (1, 1), 1, 2, 0)
    assert not pending_holes.has_timed_out(str(MAX_PENDING_HOLES), (1, 1), over_ms)
    pending_holes.settled("0")
    pending_holes.missing(str(MAX_PENDING_HOLES), (1, 1), 1, 2, over_ms)
    assert pending_holes.has_timed_out(str(MAX_PENDING_HOLES), (1, 1), 2 * over_ms)


@pytest.mark.parametrize("share", [0.05, 0.2, 0.5])
def test_sweeps_that_follow_each_other_keep_to_their_share_of_the_time(share: float) -> None:
    world = UnorderedWorld(has_index=False, settings=replace(SETTINGS, sweep_share=share))
    for number in range(10):
        world.write(f"entity-{number}")
    world.settle(1_000)
    world.list_ms, began_ms = 50, world.now_ms
    world.settle(60_000, pause_ms=5)
    allowed_ms = share * (world.now_ms - began_ms)
    assert 0.9 * allowed_ms < world.listing_ms <= allowed_ms + world.list_ms


def _caught_up(world: UnorderedWorld):
    """Read until a page would end `relay --until-caught-up`, and return it."""
    for _ in range(20_000):
        page = world.read()
        world.commit(page)
        if page.drained and not page.pending:
            return page
        world.now_ms += 1_000 if page.rests else 1
    pytest.fail("never caught up")


@pytest.mark.parametrize("waited_for", [MAX_PENDING_HOLES, 2])
def test_it_is_not_caught_up_while_events_wait_for_deleted_ones(waited_for, monkeypatch) -> None:
    monkeypatch.setattr("bridge.core.watermark.pending_holes.MAX_PENDING_HOLES", waited_for)
    world = UnorderedWorld()
    for pid in "abcde":
        world.claim(pid, 3)
        world.write(pid, 2)
    assert _caught_up(world).blocked is None
    assert sorted(key for key, _ in world.published) == [(p, n) for p in "abcde" for n in (4, 5)]


def test_a_blocked_entity_is_reported_when_all_others_are_caught_up() -> None:
    world = UnorderedWorld()
    for _ in range(MAX_HOLES + 1):
        world.claim("p", 1)
        world.write("p")
    assert "1 entity, such as 'p'" in _caught_up(world).blocked
