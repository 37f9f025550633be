"""`verify --watch` stops at a signal, wherever the signal arrives."""

import signal
from collections.abc import Iterator
from contextlib import suppress
from unittest.mock import MagicMock

import pytest

from bridge.cli.verify import watch_journal
from bridge.journals.postgres.wal.retention.advancing import KEPT_S


@pytest.fixture(autouse=True)
def _own_signals() -> Iterator[None]:
    before = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT)}
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


def test_a_swallowed_interrupt_stops_it_after_the_round(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def signalled() -> MagicMock:
        with suppress(KeyboardInterrupt):  # as in a finalizer
            signal.raise_signal(signal.SIGTERM)
        watch.round.side_effect = AssertionError("it went on")
        return MagicMock(report=MagicMock(losses={}))

    watch = MagicMock()
    watch.__enter__.return_value = watch
    watch.round.side_effect = signalled
    monkeypatch.setattr("bridge.ops.verify.watch.VerifyWatcher", lambda *_, **__: watch)
    monkeypatch.setattr("bridge.ops.verify.view.json_lines", lambda _: [])
    assert watch_journal(MagicMock(), None, 0.0, 0.0, as_json=True)


def test_a_stop_in_the_first_round_says_that_nothing_was_compared(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    watcher = MagicMock(side_effect=KeyboardInterrupt)
    monkeypatch.setattr("bridge.ops.verify.watch.VerifyWatcher", watcher)
    assert watch_journal(MagicMock(), None, 0.0, 0.0, as_json=True)
    assert capsys.readouterr().out == '{"result": "nothing_compared"}\n'


@pytest.mark.parametrize(
    ("has_slot", "is_outbox_from_log", "given", "expected"),
    [
        (True, False, None, KEPT_S / 2),
        (True, False, 90, 90),
        (True, True, None, 60),
        (False, False, None, 60),
    ],
)
def test_by_default_a_round_comes_while_the_slot_has_its_wal(
    monkeypatch, has_slot, is_outbox_from_log, given, expected
):
    state, rounds = MagicMock(), MagicMock(return_value=[])
    journal = state.config.journals["orders"]
    journal.capabilities.has_slot, journal.is_outbox_from_log = has_slot, is_outbox_from_log
    monkeypatch.setattr("bridge.ops.verify.watch.VerifyWatcher", MagicMock())
    monkeypatch.setitem(watch_journal.__globals__, "_rounds", rounds)
    watch_journal(state, None, 0.0, given, as_json=True)
    assert rounds.call_args.args[1] == expected
