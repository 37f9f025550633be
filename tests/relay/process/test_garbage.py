"""Reference cycles are freed, however few objects the process allocates."""

import gc
import weakref

import pytest

from bridge.relay.process import memory_tuning
from tests.waiting import wait_until


class _Cycle:
    def __init__(self):
        self.itself = self


@pytest.fixture(autouse=True)
def _no_automatic_collection():
    gc.disable()
    yield
    gc.enable()


def test_each_pause_frees_the_cycles_that_have_outlived_an_earlier_collection():
    living, in_use, counts = weakref.WeakSet(), [], []

    def wait(seconds):
        assert 5 <= seconds <= 60
        counts.append(len(living))
        in_use[:] = [_Cycle() for _ in range(10)]
        living.update(in_use)
        return len(counts) == 4

    memory_tuning.collect_until(wait)
    assert counts == [0, 10, 10, 10]


def test_a_thread_collects_while_the_block_runs(monkeypatch):
    monkeypatch.setattr(memory_tuning, "_SHORTEST_PAUSE_S", 0.01)
    cycle = weakref.ref(_Cycle())
    with memory_tuning.collecting_garbage():
        wait_until(lambda: cycle() is None, 60, "a collection")
