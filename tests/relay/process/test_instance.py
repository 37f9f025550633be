"""One relay process: assigned and revoked shards, failures and exits."""

import threading
from collections.abc import Callable, Collection
from itertools import pairwise
from typing import cast

import pytest

from bridge.errors import FencedError, OperatorError, UnavailableError
from bridge.relay.process.instance import InstanceSettings, RelayInstance, Trouble
from bridge.relay.shard.driver import RelayDriver
from bridge.relay.shard.observer import ShardReport
from bridge.relay.shard.runtime import ThreadRuntime
from tests.waiting import wait_until

Revoked = Callable[[Collection[int]], None]


class _Runtime(ThreadRuntime):
    """A clock that a test moves; threads are real."""

    now_ms = 0.0

    def clock_ms(self) -> float:
        return self.now_ms

    def pause(self, ms: float) -> None:
        if ms >= 500:  # a pause before the next try; what is shorter waits for real threads
            self.now_ms += ms
        else:
            super().pause(ms)


class _Driver:
    """Runs until it is stopped, or fails at once."""

    def __init__(self, error: BaseException | None, runtime: _Runtime, finishes: bool) -> None:
        self.topics = ["shop.a"]
        self.rows = self.sent_rows = 0
        self.report = ShardReport()
        self.released = False
        self.progress_ms = runtime.clock_ms()
        self.detached_at_ms: float | None = None
        self.started, self._stop = threading.Event(), threading.Event()
        self._error, self._finishes = error, finishes
        self.frozen = False

    def stop(self) -> None:
        if not self.frozen:
            self._stop.set()

    def run(self) -> None:
        self.started.set()
        if self._error is not None:
            raise self._error
        if not self._finishes:
            self._stop.wait(30)
        self.released = True


class _Factory:
    """Creates drivers; those of shards in `broken` fail."""

    def __init__(self, runtime: _Runtime, *, finishes: bool = False) -> None:
        self.broken: dict[int, BaseException] = {}
        self.created: dict[int, list[_Driver]] = {}
        self.warmed: set[int] = set()
        self.before_prepared: Callable[[], None] = lambda: None
        self._runtime, self._finishes = runtime, finishes

    def interrupt(self) -> None:
        pass

    def prepare(self) -> None:
        self.before_prepared()

    def warm(self, shard: int) -> None:
        self.warmed.add(shard)

    def close(self) -> None:
        self.warmed.clear()

    def driver(self, shard: int) -> RelayDriver:
        driver = _Driver(self.broken.get(shard), self._runtime, self._finishes)
        self.created.setdefault(shard, []).append(driver)
        return cast(RelayDriver, driver)

    def running(self) -> set[int]:
        return {
            n
            for n, created in self.created.copy().items()
            if created and created[-1].started.is_set()
        }


class _Group:
    """A group that applies the test's assignments at each poll."""

    def __init__(self) -> None:
        self.assigned: frozenset[int] = frozenset()
        self.left = self.others = False
        self._asked: list[Callable[[], None]] = []
        self._revoked: Revoked = lambda _: None

    def join(self, revoked: Revoked) -> None:
        self._revoked = revoked

    def poll(self, wait_ms: float) -> None:
        threading.Event().wait(min(wait_ms, 2) / 1000)
        while self._asked:
            self._asked.pop(0)()

    def has_others(self) -> bool:
        return self.others

    def close(self) -> None:
        self.left = True

    def give(self, *shards: int) -> None:
        self._asked.append(lambda: setattr(self, "assigned", self.assigned | set(shards)))

    def take(self, *shards: int) -> None:
        def take() -> None:
            self.assigned -= set(shards)
            self._revoked(shards)

        self._asked.append(take)


class _Scene:
    """An instance on a thread."""

    def __init__(self, shards: int, *, until_caught_up: bool = False) -> None:
        self.runtime, self.group = _Runtime(), _Group()
        self.factory = _Factory(self.runtime, finishes=until_caught_up)
        settings = InstanceSettings(
            "orders",
            shards,
            alone=until_caught_up,
            until_caught_up=until_caught_up,
            release_limit_ms=10_000,
        )
        self.instance = RelayInstance(settings, self.group, self.factory, self.runtime)
        self.error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def end(self, *, joined: bool = True) -> BaseException | None:
        self._thread.join(20)
        assert not self._thread.is_alive()
        assert self.group.left == joined, "whoever joins the group leaves it"
        return self.error

    def _run(self) -> None:
        try:
            self.instance.run()
        except BaseException as e:  # noqa: BLE001 - looked at by the test
            self.error = e


@pytest.fixture
def scene() -> _Scene:
    return _Scene(2)


def test_it_runs_assigned_shards_and_warms_the_rest(scene: _Scene) -> None:
    scene.start()
    scene.group.give(0)
    wait_until(lambda: scene.factory.running() == {0})
    wait_until(lambda: 1 in scene.factory.warmed)
    scene.instance.stop()
    assert scene.end() is None
    assert scene.instance.topics == ["shop.a"]


def test_unavailable_brokers_at_the_start_get_time_to_recover(scene: _Scene) -> None:
    def unavailable_for_a_while() -> None:
        if scene.runtime.now_ms < 20_000:
            raise UnavailableError("no controller")

    scene.factory.before_prepared = unavailable_for_a_while
    scene.start()
    scene.group.give(0)
    wait_until(lambda: scene.factory.running() == {0})
    scene.instance.stop()
    assert scene.end() is None


def test_brokers_that_stay_unavailable_fail_the_start(scene: _Scene) -> None:
    def unavailable() -> None:
        raise UnavailableError("no controller")

    scene.factory.before_prepared = unavailable
    scene.start()
    assert isinstance(scene.end(joined=False), UnavailableError)
    assert 20_000 < scene.runtime.now_ms <= 30_000


def test_a_stop_before_the_start_has_succeeded_is_a_clean_end(scene: _Scene) -> None:
    def stopped_meanwhile() -> None:
        scene.instance.stop()
        raise UnavailableError("no controller")

    scene.factory.before_prepared = stopped_meanwhile
    scene.start()
    assert scene.end() is None


def test_a_revoked_shard_is_released_before_it_is_reassigned(scene: _Scene) -> None:
    scene.start()
    scene.group.give(0, 1)
    wait_until(lambda: scene.factory.running() == {0, 1})
    scene.group.take(0)
    scene.group.give(7)  # of a larger number of shards, long ago
    wait_until(lambda: scene.factory.created[0][0].released)
    assert not scene.factory.created[1][0].released
    scene.group.give(0)
    wait_until(lambda: len(scene.factory.created[0]) == 2)
    scene.instance.stop()
    assert scene.end() is None
    assert set(scene.factory.created) == {0, 1}


def test_a_shard_that_fails_stops_no_other_and_is_started_again(scene: _Scene) -> None:
    scene.factory.broken[0] = OperatorError("stuck")
    scene.start()
    scene.group.give(0, 1)
    wait_until(lambda: scene.factory.running() == {0, 1})
    wait_until(lambda: set(scene.instance.failures) == {0})
    del scene.factory.broken[0]
    assert len(scene.factory.created[0]) == 1
    scene.runtime.now_ms += 1_000
    wait_until(lambda: len(scene.factory.created[0]) == 2)
    assert len(scene.factory.created[1]) == 1
    scene.instance.stop()
    assert scene.end() is None


def test_it_ends_when_it_has_all_shards_and_none_can_run(scene: _Scene) -> None:
    scene.factory.broken = {0: OperatorError("stuck"), 1: UnavailableError("away")}
    scene.start()
    scene.group.give(0, 1)
    assert isinstance(scene.end(), OperatorError | UnavailableError)


def test_it_stays_while_others_have_shards(scene: _Scene) -> None:
    errors = [OperatorError(f"stuck {times}") for times in range(4)]
    scene.factory.broken[0] = errors[0]
    scene.start()
    scene.group.give(0)
    for error, following in pairwise(errors):
        wait_until(lambda error=error: scene.instance.failures == {0: error})  # type: ignore[misc]
        scene.factory.broken[0] = following
        scene.runtime.now_ms += 60_000
    scene.instance.stop()
    assert scene.end() is None


def test_being_fenced_on_a_revoked_shard_is_no_failure(scene: _Scene) -> None:
    scene.factory.broken = {0: FencedError("taken over"), 1: OperatorError("stuck")}
    scene.start()
    scene.group.give(0)
    wait_until(lambda: 0 in scene.factory.running())
    scene.group.take(0)
    scene.group.give(1)
    wait_until(lambda: 1 in scene.factory.running())
    del scene.factory.broken[0]
    scene.group.give(0)
    wait_until(lambda: len(scene.factory.created[0]) > 1)
    scene.instance.stop()
    assert scene.end() is None


def test_fenced_before_the_rebalance_it_stays_and_stands_by() -> None:
    scene = _Scene(1)
    scene.factory.broken[0] = FencedError("taken over")
    scene.start()
    scene.group.give(0)
    wait_until(lambda: bool(scene.instance.failures))
    scene.group.take(0)
    wait_until(lambda: not scene.instance.failures)
    scene.instance.stop()
    assert scene.end() is None


def test_a_shard_that_stays_fenced_is_retried_every_five_seconds() -> None:
    scene = _Scene(1)
    scene.start()

    def fail_again() -> None:
        scene.factory.broken[0] = error = FencedError("no longer assigned")
        scene.group.give(0)
        scene.runtime.now_ms += 5_000
        wait_until(lambda: scene.instance.failures.get(0) is error, what="the next try")

    for _ in range(8):
        fail_again()
    wait_until(lambda: scene.instance.trouble is Trouble.FAILED)
    scene.instance.stop()
    assert scene.end() is None


def test_a_shard_that_starts_or_waits_is_slow(scene: _Scene) -> None:
    scene.start()
    scene.group.give(0)
    wait_until(lambda: scene.instance.trouble is Trouble.SLOW)
    scene.factory.created[0][0].report = ShardReport(claimed=True, proven=True)
    wait_until(lambda: scene.instance.trouble is Trouble.NONE)
    scene.runtime.now_ms += 3_000
    assert scene.instance.trouble is Trouble.SLOW
    scene.instance.stop()
    assert scene.end() is None


def test_fenced_without_a_group_it_exits() -> None:
    scene = _Scene(1, until_caught_up=True)
    scene.factory.broken[0] = FencedError("taken over")
    scene.group.assigned = frozenset({0})
    scene.start()
    assert isinstance(scene.end(), FencedError)


def test_a_shard_whose_thread_is_frozen_ends_the_process(scene: _Scene) -> None:
    def left_as_time_passes() -> bool:
        scene.runtime.now_ms += 1_000
        return scene.group.left

    scene.start()
    scene.group.give(0)
    wait_until(lambda: scene.factory.running() == {0})
    scene.factory.created[0][0].frozen = True
    scene.runtime.now_ms += 130_000
    wait_until(left_as_time_passes)
    error = scene.end()
    assert isinstance(error, UnavailableError)
    assert "shard 0 made no progress for" in error.what


def test_a_shard_whose_journal_is_out_of_reach_is_left_to_others_if_there_are_any(
    scene: _Scene,
) -> None:
    scene.start()
    scene.group.give(0)
    wait_until(lambda: scene.factory.running() == {0})
    driver = scene.factory.created[0][-1]
    driver.detached_at_ms = scene.runtime.now_ms
    driver.progress_ms = scene.runtime.now_ms = scene.runtime.now_ms + 40_000
    scene.group.give(1)
    wait_until(lambda: scene.factory.running() == {0, 1})
    scene.group.others = True
    driver.progress_ms = scene.runtime.now_ms = scene.runtime.now_ms + 10_000
    scene.factory.created[1][-1].progress_ms = scene.runtime.now_ms
    error = scene.end()
    assert isinstance(error, UnavailableError)
    assert "shard 0 has not reached the database for 50 s" in error.what


def test_a_defect_ends_the_process(scene: _Scene) -> None:
    scene.factory.broken[0] = ZeroDivisionError()
    scene.start()
    scene.group.give(0)
    assert isinstance(scene.end(), ZeroDivisionError)


def test_until_caught_up_it_ends_when_all_shards_are() -> None:
    scene = _Scene(2, until_caught_up=True)
    scene.group.assigned = frozenset({0, 1})
    scene.start()
    assert scene.end() is None
    assert sorted(scene.factory.created) == [0, 1]


def test_until_caught_up_a_shard_that_fails_is_the_result() -> None:
    scene = _Scene(2, until_caught_up=True)
    scene.factory.broken[1] = OperatorError("stuck")
    scene.group.assigned = frozenset({0, 1})
    scene.start()
    assert isinstance(scene.end(), OperatorError)
