"""An application that deletes after snapshots, against a model."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.core.watermark.unordered_world import SETTINGS, UnorderedWorld

_WRITE = st.tuples(st.just("write"), st.sampled_from("abc"), st.integers(1, 7))
_COMPACT = st.tuples(st.just("compact"), st.sampled_from("abc"), st.integers(0, 2))
_RELAY = st.sampled_from(["read", "read", "die", "forget", "wait"])


def _play(world, steps):
    for step in steps:
        match step:
            case (action, pid, count):
                getattr(world, action)(pid, count)
            case "read":
                world.commit(world.read())
            case "wait":
                world.settle(500)
            case "die":
                world.commit(world.read(), 1)
                world.restart()
            case "forget":
                world.read()
                world.fail()
            case "trim":
                world.trim_feed()


def _deleted(deleted_to):
    return {(pid, nr) for pid, last in deleted_to.items() for nr in range(1, last + 1)}


def _caught_up(world):
    while not ((page := world.read()).drained and not page.pending):
        world.commit(page)
        world.now_ms += 150 if page.rests else 1
    world.commit(page)
    world.position = page.end


@settings(max_examples=300, deadline=None)
@given(
    st.lists(_WRITE | _COMPACT, max_size=8),
    st.lists(_WRITE | _COMPACT | _RELAY | st.just("trim"), max_size=30),
    st.booleans(),
    st.booleans(),
)
def test_each_event_is_published_or_counted_unless_it_was_deleted_before_init(
    before, after, has_index, has_feed
):
    world = UnorderedWorld(has_index, has_feed, records_deletions=True)
    _play(world, before)
    world.init()
    _play(world, after)
    world.restart()
    _caught_up(world)
    published = [key for key, _ in world.published]
    assert len(set(published)) == len(published)
    assert not any(late for _, late in world.published)
    lost = world.events.keys() - _deleted(world.at_init) - set(published)
    assert lost <= _deleted(world.deleted_to)
    assert world.lost == lost
    assert (world.position.tally.deleted, world.position.tally.given_up) == (len(lost), 0)
    assert world.position.has_baseline


@settings(max_examples=200, deadline=None)
@given(
    st.lists(_WRITE | _COMPACT, max_size=8),
    st.lists(_WRITE | _COMPACT | st.sampled_from(["read", "wait"]), max_size=10),
    st.lists(_WRITE | _COMPACT | _RELAY, max_size=20),
    st.booleans(),
)
def test_every_event_that_the_feed_has_is_published(before, catching_up, following, is_noted):
    world = UnorderedWorld(has_feed=True, records_deletions=True)
    _play(world, before)
    if is_noted:
        world.init()
    world.commit(world.read())  # it notes the feed's end
    earlier = set(world.events)
    _play(world, catching_up)
    world.settle(1_000)
    assert world.position.feed
    _play(world, following)
    world.settle(2 * SETTINGS.reconcile_period_ms)
    assert world.events.keys() - earlier <= {key for key, _ in world.published}
    assert world.lost <= earlier


@pytest.mark.parametrize("has_feed", [False, True])
def test_without_notes_of_init_the_first_sweep_decides_what_is_no_loss(has_feed):
    world = UnorderedWorld(has_feed=has_feed, records_deletions=True)
    for pid, keep in (("kept", 1), ("wiped", 0)):
        world.write(pid, 3)
        world.compact(pid, keep)
    _caught_up(world)
    assert (world.published, world.lost) == ([(("kept", 3), False)], set())
    world.write("wiped")
    world.write("new", 2)
    world.compact("wiped")
    world.compact("new")
    world.trim_feed()
    world.restart()
    _caught_up(world)
    assert world.lost == {("wiped", 4), ("new", 1), ("new", 2)}


def test_a_loss_is_reported_once():
    world = UnorderedWorld(records_deletions=True)
    world.init()
    world.write("p", 2)
    world.compact("p")
    _caught_up(world)
    assert world.lost == {("p", 1), ("p", 2)}
    world.lost.clear()
    world.restart()
    _caught_up(world)
    assert (world.lost, world.position.tally.deleted) == (set(), 2)


def test_deleted_events_wait_for_the_feed_and_do_not_expire():
    world = UnorderedWorld(has_feed=True, records_deletions=True)
    world.init()
    world.list_ms = SETTINGS.hole_timeout_ms  # so the relay takes long to reach the feed
    for pid in "bcdefg":
        world.write(pid)
    world.commit(world.read())
    world.write("a", 3)
    world.compact("a", keep=1)
    _caught_up(world)
    assert [(nr, late) for (pid, nr), late in world.published if pid == "a"] == [
        (1, False),
        (2, False),
        (3, False),
    ]
