"""A shard's progress: a stall exits the process, so no legitimate long step may count as one."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import Mock

import pytest

from bridge.core.model.gtids import NO_GTIDS
from bridge.core.model.positions import BackfillPosition, BinlogPosition, SequencePosition
from bridge.core.relay.effects import (
    AttachJournal,
    Failed,
    OpenPublisher,
    ReaderEffect,
    ReadPage,
    Stop,
    Verdict,
    WaitUntil,
)
from bridge.errors import FencedError
from bridge.relay.shard.driver import RelayDriver
from bridge.relay.shard.runtime import ThreadRuntime
from tests.logs.capture import capture_logs
from tests.waiting import wait_until

_LATER_MS = 600_000.0


class _Runtime(ThreadRuntime):
    now_ms = 0.0

    def clock_ms(self) -> float:
        return self.now_ms


@contextmanager
def _driver(first: ReaderEffect | WaitUntil) -> Iterator[RelayDriver]:
    """Return a driver whose journal is still performing the first effect at `_LATER_MS`."""
    runtime, effects, turns = _Runtime(), [first], set[float]()
    asked, ended = threading.Event(), threading.Event()

    def next_effect(now_ms: float) -> object:
        turns.add(now_ms)
        if ended.is_set():
            return Stop(None)
        return effects.pop() if effects else WaitUntil(now_ms + 1)

    def perform(_: ReaderEffect) -> None:
        asked.set()
        ended.wait()

    driver = RelayDriver(Mock(next_effect=next_effect), Mock(perform=perform), Mock(), runtime)
    thread = threading.Thread(target=driver.run)
    thread.start()
    try:
        if not isinstance(first, WaitUntil):
            wait_until(asked.is_set)
            runtime.now_ms = _LATER_MS
            wait_until(lambda: _LATER_MS in turns)
        yield driver
    finally:
        ended.set()
        driver.stop()
        thread.join()


def test_a_stop_wakes_a_reader_that_waits_for_rows() -> None:
    effects = [ReadPage(0, SequencePosition(0), settle=False, wait_ms=3_600_000)]
    waiting, woken, stopping = threading.Event(), threading.Event(), threading.Event()

    def perform(_: ReaderEffect) -> None:
        waiting.set()
        woken.wait()

    machine = Mock(
        next_effect=lambda now_ms: (
            effects.pop() if effects else Stop(None) if woken.is_set() else WaitUntil(now_ms + 1)
        ),
        stop=lambda _: stopping.set(),
        log_wait_ms=lambda _: 0 if stopping.is_set() else 500,
    )
    driver = RelayDriver(machine, Mock(perform=perform, wake=woken.set), Mock(), _Runtime())
    thread = threading.Thread(target=driver.run, daemon=True)
    thread.start()
    assert (waiting.wait(60), woken.is_set()) == (True, False)
    driver.stop()
    thread.join(60)
    assert not thread.is_alive()


@pytest.mark.parametrize(
    ("verdict", "level"), [(Verdict.STOP, "info"), (Verdict.FENCED, "warning")]
)
def test_only_a_fence_that_no_rebalance_explains_is_a_warning(verdict: Verdict, level: str) -> None:
    machine = Mock(next_effect=Mock(side_effect=[OpenPublisher(1), Stop(None)]))
    machine.stats.rows = 0
    publisher = Mock(perform=Mock(return_value=Failed(verdict, FencedError("taken over"))))
    with capture_logs() as logs:
        RelayDriver(machine, Mock(), publisher, _Runtime()).run()
    assert [line["log_level"] for line in logs if line["event"] == "failed"] == [level]


def test_a_page_that_does_not_come_is_no_progress() -> None:
    with _driver(ReadPage(0, SequencePosition(0), settle=False)) as driver:
        assert driver.progress_ms == 0


@pytest.mark.parametrize(
    "effect",
    [
        AttachJournal(0, None),
        ReadPage(0, Mock(spec=BackfillPosition), settle=False),
        ReadPage(0, BinlogPosition(NO_GTIDS), settle=False),
    ],
    ids=["attaching", "history", "binary log"],
)
def test_effects_that_grow_with_the_journal_have_no_time_limit(effect: ReaderEffect) -> None:
    with _driver(effect) as driver:
        assert driver.progress_ms >= _LATER_MS


def test_a_pause_between_two_polls_is_progress_however_long_it_is() -> None:
    with _driver(WaitUntil(_LATER_MS)) as driver:
        wait_until(lambda: driver.progress_ms == _LATER_MS)
