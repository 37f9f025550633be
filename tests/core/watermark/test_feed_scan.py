"""The ordering `change_stream` against a model: commit order, and a lost resume token."""

from hypothesis import given, settings
from hypothesis import strategies as st

from bridge.core.model.discovery_stats import FoundBy
from tests.core.watermark.unordered_world import SETTINGS, UnorderedWorld

_WRITES = st.tuples(st.sampled_from("abc"), st.integers(1, 7), st.sampled_from([0, -5_000, 5_000]))


def _following() -> UnorderedWorld:
    world = UnorderedWorld(has_feed=True)
    world.settle(1_000)
    assert world.position.ordering == "change_stream"
    return world


@settings(max_examples=100, deadline=None)
@given(st.lists(_WRITES | st.sampled_from(["read", "die", "wait"]), max_size=30))
def test_no_sweep_overtakes_the_feed(steps: list[tuple[str, int, int] | str]) -> None:
    world = _following()
    for step in steps:
        if isinstance(step, tuple):
            world.write(*step)
        elif step == "read":
            world.commit(world.read())
        elif step == "wait":
            world.now_ms += SETTINGS.reconcile_period_ms
        else:
            world.commit(world.read(), 1)
            world.restart()
    world.settle(1_000)
    assert [key for key, _ in world.published] == world.feed
    assert world.position.tally.found[FoundBy.FEED] == len(world.feed)


def test_an_idle_reader_commits_its_resume_token_periodically() -> None:
    world, committed = _following(), set()
    for _ in range(25):
        world.feed.append(None)
        world.settle(1_000)
        committed.add(world.position.feed)
    assert len(committed) == 3


def test_events_of_a_lost_feed_are_found_and_the_feed_is_followed_again() -> None:
    world = _following()
    world.write("p", skew_ms=-60_000)
    world.write("fast clock", skew_ms=SETTINGS.delay_ms * 3)
    world.trim_feed()
    world.settle(1_000)
    world.write("p")
    world.settle(300)
    tally = world.position.tally
    assert (len(world.published), tally.found[FoundBy.FEED], tally.feeds_lost) == (3, 1, 1)


def test_a_store_without_its_feed_falls_back_to_the_index() -> None:
    world = _following()
    world.has_feed = False
    world.restart()
    world.write("p")
    world.settle(1_000)
    assert (world.position.ordering, world.position.tally.feeds_lost) == ("watermark", 1)
    assert world.position.tally.found == {FoundBy.INDEX: 1}
