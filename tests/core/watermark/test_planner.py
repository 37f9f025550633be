"""The `watermark` ordering against a store that shows events late, in parts, twice or never."""

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.watermark.pending_holes import PendingHoles
from tests.core.watermark.unordered_world import SETTINGS, UnorderedWorld

_ENTITIES = st.sampled_from(["a", "b", "c"])
_BOUND_MS = SETTINGS.reconcile_period_ms + 1_500
"""With the time that a sweep takes."""

_LONG_MS = 3 * (SETTINGS.hole_timeout_ms + SETTINGS.reconcile_period_ms)


class UnorderedStore(RuleBasedStateMachine):
    """Writers, a store with arbitrary visibility, and a relay that can crash at any time."""

    @initialize(has_index=st.booleans(), has_feed=st.booleans(), caught_up=st.booleans())
    def begin(self, has_index: bool, has_feed: bool, caught_up: bool) -> None:
        self.world = UnorderedWorld(has_index, has_feed)
        self.world.settle(1_000 * caught_up)
        self._checked = 0
        self._last: dict[str, int] = {}
        self._seen: set[tuple[str, int]] = set()

    @rule(pid=_ENTITIES, count=st.integers(1, 6), skew_ms=st.sampled_from([0, -5_000, 5_000, 20]))
    def write(self, pid: str, count: int, skew_ms: int) -> None:
        self.world.write(pid, count, skew_ms)

    @rule(pid=_ENTITIES, count=st.integers(1, 3), seen=st.integers(0, 2), indexed=st.booleans())
    def write_in_part(self, pid: str, count: int, seen: int, indexed: bool) -> None:
        """Some replicas or the rest of a batch are late, or the writer has died."""
        for event in self.world.claim(pid, count)[:seen]:
            self.world.show(event, indexed=indexed)

    @rule(data=st.data(), indexed=st.booleans())
    def show(self, data: st.DataObject, indexed: bool) -> None:
        hidden = [key for key, event in self.world.events.items() if event.seen_at_ms is None]
        if hidden:
            event = self.world.events[data.draw(st.sampled_from(hidden))]
            self.world.show(event, indexed=indexed)

    @rule(ms=st.sampled_from([1, 60, 400, 2_000, 6_000]))
    def wait(self, ms: int) -> None:
        self.world.now_ms += ms

    @rule()
    def read_and_commit(self) -> None:
        self.world.commit(self.world.read())

    @rule(count=st.integers(0, 3))
    def read_and_commit_a_part(self, count: int) -> None:
        page = self.world.read()
        self.world.commit(page, min(count, len(page.rows)))
        self.world.fail()

    @rule()
    def read_ahead_and_lose_it(self) -> None:
        self.world.read()
        self.world.read()
        self.world.fail()

    @rule()
    def restart(self) -> None:
        self.world.restart()

    @precondition(lambda self: self.world.has_feed)
    @rule()
    def trim_the_feed(self) -> None:
        self.world.trim_feed()

    @invariant()
    def each_event_is_counted_once(self) -> None:
        tally, published = self.world.position.tally, self.world.published
        assert tally.found.total() == len(published)
        assert tally.marked_late == sum(late for _, late in published)
        holes = sum(head.holes.size for head in self.world.heads.values())
        assert tally.given_up - tally.marked_late == holes

    @precondition(lambda self: self._checked < len(self.world.published))
    @invariant()
    def each_event_once_and_in_order(self) -> None:
        for (pid, number), late in self.world.published[self._checked :]:
            assert (pid, number) not in self._seen, "published twice"
            last = self._last.get(pid, 0)
            assert late == (number < last), "late events are marked, and no others"
            if number > last + 1:
                since_ms = min(  # any event after the hole has revealed it
                    event.seen_at_ms
                    for (known, later), event in self.world.events.items()
                    if known == pid and later >= number and event.seen_at_ms is not None
                )
                waited_ms = self.world.now_ms - since_ms
                assert waited_ms >= SETTINGS.hole_timeout_ms, "expired too early"
            self._seen.add((pid, number))
            self._last[pid] = max(last, number)
        self._checked = len(self.world.published)

    def teardown(self) -> None:
        """Check that every readable event is eventually published, without a further write."""
        if not hasattr(self, "world"):
            return
        there = {key for key, event in self.world.events.items() if event.seen_at_ms is not None}
        ripe_ms = self.world.now_ms - SETTINGS.delay_ms
        ripe = {key for key in there if self.world.events[key].time_ms < ripe_ms}
        due = {
            (pid, number)
            for pid, number in ripe
            if all((pid, n) in ripe for n in range(self._last.get(pid, 0) + 1, number))
        }
        self._settle(_BOUND_MS)
        assert due <= self._seen, "what waits for nothing is published within one period"
        for _ in there:  # each may have to wait for a hole of its own
            if self._seen != there:
                self._settle(_LONG_MS)
        assert self._seen == there

    def _settle(self, passing_ms: int) -> None:
        self.world.settle(passing_ms)
        self.each_event_once_and_in_order()


TestUnorderedStore = UnorderedStore.TestCase
TestUnorderedStore.settings = settings(max_examples=150, stateful_step_count=40)


def test_the_last_event_of_an_entity_comes_late_and_nothing_follows_it() -> None:
    world = UnorderedWorld()
    world.write("p", 2)
    (third,) = world.claim("p", 1)
    for _ in range(20):
        world.write("q")
        world.settle(500)
    assert [key for key, _ in world.published if key[0] == "p"] == [("p", 1), ("p", 2)]
    third.seen_at_ms = world.now_ms
    world.settle(2 * SETTINGS.reconcile_period_ms)
    assert world.published[-1] == (("p", 3), False)
    assert world.position.tally.found[FoundBy.SWEEP] == 1


def test_an_event_whose_sequence_number_expired_is_marked_late() -> None:
    world = UnorderedWorld()
    (first,) = world.claim("p", 1)
    world.write("p")
    world.settle(SETTINGS.hole_timeout_ms // 2)
    assert world.published == []
    world.settle(2 * SETTINGS.hole_timeout_ms)
    assert world.published == [(("p", 2), False)]
    assert world.position.tally.given_up == 1
    assert world.thorough > 0, "only a thorough read lets a hole expire"
    first.seen_at_ms = world.now_ms
    world.settle(2 * SETTINGS.reconcile_period_ms)
    assert world.published == [(("p", 2), False), (("p", 1), True)]


def test_an_entity_with_several_missing_numbers_waits_for_them_together() -> None:
    world = UnorderedWorld()
    for _ in range(4):
        world.claim("p", 1)
        world.write("p")
    world.settle(SETTINGS.hole_timeout_ms + 2_000)
    assert [key for key, _ in world.published] == [("p", 2 * n) for n in range(1, 5)]


def test_further_writes_do_not_prolong_the_wait_for_a_hole() -> None:
    world = UnorderedWorld()
    world.claim("p", 1)
    while world.now_ms < 1_000_000 + 3 * SETTINGS.hole_timeout_ms:
        world.write("p")
        world.settle(300)
    assert len(world.published) > 10


def test_events_of_several_entities_come_by_their_times() -> None:
    world = UnorderedWorld()
    world.write("b")
    world.now_ms += 1
    world.write("a")
    world.settle(1_000)
    assert [key for key, _ in world.published] == [("b", 1), ("a", 1)]


def test_an_event_with_a_time_far_ahead_drags_nothing_along() -> None:
    world = UnorderedWorld()
    world.write("p", skew_ms=3_600_000)
    world.write("q")
    world.settle(1_000)
    world.write("p")
    world.settle(2 * SETTINGS.reconcile_period_ms)
    assert {key for key, _ in world.published} == {("q", 1), ("p", 1), ("p", 2)}
    assert world.position.tally.ahead_ms > 3_500_000


def test_a_hole_discovered_later_does_not_block_an_entity_forever() -> None:
    pending_holes = PendingHoles(SETTINGS.hole_timeout_ms)
    pending_holes.missing("p", (2, 3), 3, 3, 0)  # the index lists the third event
    pending_holes.missing("p", (2, 5), 5, 6, SETTINGS.hole_timeout_ms)  # the sixth one is there
    assert pending_holes.has_timed_out("p", (2, 5), 2 * SETTINGS.hole_timeout_ms)


def test_finding_a_hole_again_neither_prolongs_the_wait_nor_delays_the_recheck() -> None:
    pending_holes, over_ms = PendingHoles(SETTINGS.hole_timeout_ms), SETTINGS.hole_timeout_ms
    pending_holes.missing("p", (2, 2), 2, 3, 0)
    pending_holes.missing("p", (2, 2), 8, 9, over_ms)  # the entity has kept writing
    assert [pid for pid, _ in pending_holes.due(over_ms, 1)] == ["p"]
    assert pending_holes.has_timed_out("p", (2, 2), over_ms)


def test_a_slow_read_does_not_count_as_waiting() -> None:
    world = UnorderedWorld(read_ms=SETTINGS.hole_timeout_ms)
    world.claim("p", 1)
    world.write("p", skew_ms=-SETTINGS.backtrack_window_ms * 2)
    world.now_ms += SETTINGS.delay_ms
    world.settle(SETTINGS.hole_timeout_ms * 3 // 2)
    assert world.published == []


def test_an_event_is_found_in_a_hole_of_any_size() -> None:
    world = UnorderedWorld()
    claimed = world.claim("p", 1_500)
    world.write("p")
    world.settle(2 * SETTINGS.hole_timeout_ms)
    world.show(claimed[700], indexed=False)
    world.settle(_BOUND_MS)
    assert world.published == [(("p", 1_501), False), (("p", 701), True)]


def test_busy_entities_do_not_keep_the_sweep_from_later_ones() -> None:
    world = UnorderedWorld(has_index=False)
    world.write("z")
    for _ in range(10):
        world.write("a", 5)
        world.write("b", 5)
        world.now_ms += 2 * SETTINGS.delay_ms
        world.commit(world.read())
    assert (("z", 1), False) in world.published
