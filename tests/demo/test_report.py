"""The demo's final report and exit code."""

import json
import signal
from collections.abc import Iterator
from dataclasses import replace

import pytest

from bridge.cli.entry_point import run
from bridge.core.model.rows import RowKey
from bridge.demo.counts import Balance, DeliveryCounts
from bridge.demo.report import report_json, report_text
from bridge.demo.result import DemoResult, ReaderResult
from bridge.demo.run import DemoOptions
from bridge.demo.timestamp_reader import MissedEvent
from bridge.demo.writers import CommittedEvent

OPTIONS = DemoOptions("bridge-demo-test", 3, 1.0, fair=False, journal=None, kafka=None)
WHOLE = {"a": Balance(3, 30)}
GOOD = ReaderResult(DeliveryCounts(3, 0, 0, 0, 0), WHOLE)
MISSED = MissedEvent(CommittedEvent(RowKey("a", 2), 1_000, 1_250), cursor_ms=1_100)
LOSING = ReaderResult(DeliveryCounts(2, 1, 0, 0, 0), {"a": Balance(2, 20)})
RESULT = DemoResult(3, 1.0, WHOLE, usual=LOSING, bridge=GOOD, verified=True, example=MISSED)

BROKEN = {
    "lost": replace(RESULT, bridge=LOSING),
    "duplicated": replace(RESULT, bridge=ReaderResult(DeliveryCounts(3, 0, 1, 0, 0), WHOLE)),
    "inverted": replace(RESULT, bridge=ReaderResult(DeliveryCounts(3, 0, 0, 1, 0), WHOLE)),
    "unexpected": replace(RESULT, bridge=ReaderResult(DeliveryCounts(3, 0, 0, 0, 1), WHOLE)),
    "not verified": replace(RESULT, verified=False),
    "read model wrong": replace(RESULT, bridge=ReaderResult(GOOD.counts, {"a": Balance(3, 31)})),
}


@pytest.fixture(autouse=True)
def _signals() -> Iterator[None]:
    before = signal.getsignal(signal.SIGTERM)
    yield
    signal.signal(signal.SIGTERM, before)


def _command(monkeypatch: pytest.MonkeyPatch, result: DemoResult, *arguments: str) -> int:
    monkeypatch.setattr("bridge.demo.run.run_demo", lambda *_: result)
    return run(["demo", *arguments])


def test_losses_of_the_usual_way_do_not_fail_the_command(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert _command(monkeypatch, RESULT) == 0
    shown = capsys.readouterr().out
    assert "The usual way has lost 1 event (33 %)." in shown
    assert "a/2" in shown
    assert "250 ms later" in shown
    assert "bridge has delivered every event once and in order" in shown


@pytest.mark.parametrize("how", BROKEN)
def test_any_violation_by_bridge_exits_with_code_1(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], how: str
) -> None:
    assert _command(monkeypatch, BROKEN[how]) == 1
    assert "BRIDGE VIOLATED ITS GUARANTEE" in capsys.readouterr().out
    assert _command(monkeypatch, BROKEN[how], "--json") == 1
    assert json.loads(capsys.readouterr().out)["clean"] is False


def test_no_loss_is_reported_as_such() -> None:
    fair = replace(OPTIONS, fair=True)
    text = report_text(fair, replace(RESULT, usual=GOOD, example=None))
    assert "The usual way has lost nothing this time under --fair." in text
    assert "One of them" not in text


def test_real_brokers_are_not_called_volatile() -> None:
    real = replace(OPTIONS, kafka="k:9092")
    assert "test cluster" not in report_text(real, RESULT)
    assert report_json(real, RESULT)["volatile_and_unfenced"] is False
    assert report_json(OPTIONS, RESULT)["volatile_and_unfenced"] is True
