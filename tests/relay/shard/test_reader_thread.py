"""The reader thread: effects in order, and a bounded stop whatever the database does."""

import threading
from collections.abc import Callable
from queue import SimpleQueue

import pytest

from bridge.relay.shard import reader_thread as module
from bridge.relay.shard.reader_thread import ReaderThread
from bridge.relay.shard.runtime import ThreadRuntime

Outcomes = SimpleQueue[tuple[int, int | BaseException]]


def _worker(
    perform: Callable[[int], int], interrupt: Callable[[], None]
) -> tuple[ReaderThread[int, int], Outcomes]:
    outcomes: Outcomes = SimpleQueue()

    def deliver(effect: int, outcome: int | BaseException) -> None:
        outcomes.put((effect, outcome))

    return ReaderThread(ThreadRuntime(), perform, deliver, interrupt), outcomes


def test_outcomes_come_in_the_order_of_the_effects() -> None:
    worker, outcomes = _worker(lambda effect: effect * 2, lambda: None)
    for effect in (1, 2, 3):
        worker.submit(effect)
    assert [outcomes.get(timeout=60) for _ in range(3)] == [(1, 2), (2, 4), (3, 6)]
    assert worker.end()


def test_an_exception_is_delivered_and_the_thread_continues() -> None:
    worker, outcomes = _worker(lambda effect: 6 // effect, lambda: None)
    worker.submit(0)
    worker.submit(2)
    effect, outcome = outcomes.get(timeout=60)
    assert effect == 0
    assert isinstance(outcome, ZeroDivisionError)
    assert outcomes.get(timeout=60) == (2, 3)
    assert worker.end()


@pytest.mark.parametrize("heeds", [True, False], ids=["interrupted", "deaf"])
def test_a_call_that_does_not_return_is_interrupted_or_left(
    heeds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "STOP_TIMEOUT_MS", 50.0)
    began, released = threading.Event(), threading.Event()

    def hang(effect: int) -> int:
        began.set()
        released.wait()
        return effect

    def interrupt() -> None:
        if heeds:
            monkeypatch.setattr(module, "STOP_TIMEOUT_MS", 60_000.0)  # for its end
            released.set()

    worker, _ = _worker(hang, interrupt)
    worker.submit(1)
    assert began.wait(60)
    assert worker.end() is heeds
    released.set()
