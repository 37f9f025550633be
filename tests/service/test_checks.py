"""Background checks, and liveness."""

import queue
import time
from types import SimpleNamespace

import pytest

from bridge.config import Config
from bridge.drivers.failures import DeadlockError
from bridge.errors import UnavailableError
from bridge.journals.ports.seal import SealedError
from bridge.projections import MemoryStore, Projection
from bridge.service import journal_checks
from bridge.service.periodic import PeriodicCheck, failure_of, run_checks
from bridge.service.projection_monitor import STUCK_S, ProjectionMonitor
from bridge.service.relay_monitor import RelayMonitor
from tests.logs.capture import capture_logs
from tests.waiting import wait_until

_CONFIG = {
    "app": "shop",
    "kafka": {"bootstrap_servers": "localhost:9092"},
    "journals": {"orders": {"url": "sqlite:///journal.db", "layout": "bridge"}},
}


def test_standbys_are_judged_over_one_connection_until_it_is_dropped(monkeypatch):
    calls = []
    health = SimpleNamespace(standby_slots=list, close=lambda: calls.append("close"))
    monkeypatch.setattr(journal_checks, "open_health", lambda *_: calls.append("open") or health)
    journal = {"url": "postgresql://localhost/shop", "layout": "bridge", "ordering": "wal"}
    config = Config.model_validate(_CONFIG | {"journals": {"orders": journal}})
    probe = journal_checks.StandbyProbe(lambda: config, "orders")
    for step in (probe.measure, probe.measure, probe.close, probe.measure):
        step()
    assert calls == ["open", "close", "open"]


def test_a_check_survives_failures_and_fails_for_a_silent_server():
    replies, clock, closed = queue.SimpleQueue(), [0.0], []

    def measure():
        if isinstance(reply := replies.get(), Exception):
            raise reply
        return reply

    check = PeriodicCheck("the journal", measure, 0, 20, lambda: closed.append(1), lambda: clock[0])

    def code():
        return check.result.error and check.result.error.code

    def overdue():
        clock[0] += 21
        return code() == "check-overdue"

    with run_checks(check):
        for error, expected in (
            (UnavailableError("down"), "unavailable"),
            (KeyError(), "internal"),
        ):
            replies.put(error)
            wait_until(lambda expected=expected: code() == expected)
        replies.put("fine")
        wait_until(lambda: check.result.value == "fine")
        assert len(closed) == 2
        replies.put(DeadlockError("rolled back"))
        wait_until(lambda: len(closed) == 3)
        assert (check.result.value, code()) == ("fine", None)
        wait_until(overdue)
        assert check.result.value is None
        for _ in range(1000):
            replies.put("last")


@pytest.mark.parametrize(("silent_ms", "stuck"), [(120_000, False), (241_000, True)])
def test_a_relay_is_stuck_only_after_its_longest_wait(silent_ms, stuck):
    config = Config.model_validate(_CONFIG)
    monitor = RelayMonitor(SimpleNamespace(config=config, journal="orders", silent_ms=silent_ms))
    assert (monitor.stuck() is not None) is stuck


def test_a_projection_is_stuck_when_its_event_loop_is_blocked(monkeypatch):
    projection = Projection("seen", ["orders"], lambda _event, _tx: None, MemoryStore())
    monitor = ProjectionMonitor(projection, Config.model_validate(_CONFIG))
    assert monitor.stuck() is None
    later = time.monotonic() + STUCK_S + 1
    monkeypatch.setattr(
        "bridge.service.projection_monitor.time", SimpleNamespace(monotonic=lambda: later)
    )
    assert "event loop is blocked" in monitor.stuck()


def test_a_sealed_journal_fails_a_check_without_a_warning():
    with capture_logs() as logs:
        error = failure_of("the lag", SealedError("it is sealed", code="log-lost"), None)
    assert (error.code, logs) == ("log-lost", [])
