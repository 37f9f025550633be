"""Prefetching changes when pages are read, never which pages or errors the relay gets."""

import threading

import pytest

from bridge.core.model.positions import SequencePosition
from bridge.core.model.rows import Page
from bridge.errors import UnavailableError
from bridge.relay.shard import reader_thread
from bridge.relay.shard.prefetching_journal import PrefetchingJournal
from bridge.relay.shard.runtime import ThreadRuntime
from tests.records.rows import row
from tests.waiting import wait_until


class _Journal:
    """Has three pages of one row each, and notes its calls."""

    def __init__(self):
        self.calls = []
        self.fails_after = None
        self.silent_after = None
        self.answers = threading.Event()

    def attach(self, _):
        self.calls.append("attach")

    def read(self, position, *, settle):
        self.calls.append((position.after, settle))
        if position.after == self.silent_after:
            self.answers.wait()
        if position.after == self.fails_after:
            raise UnavailableError("the database is gone")
        number = position.after + 1
        return Page([row("a", number)], position, SequencePosition(number), drained=number == 3)

    def renew_witness(self, _):
        self.calls.append("witness")

    def interrupt(self):
        self.calls.append("interrupt")
        self.answers.set()

    def close(self):
        self.calls.append("close")


@pytest.fixture
def inner():
    return _Journal()


@pytest.fixture
def journal(inner):
    wrapped = PrefetchingJournal(inner, ThreadRuntime())
    yield wrapped
    wrapped.close()


def _read(journal, after):
    [found] = journal.read(SequencePosition(after), settle=False).rows
    return found.sequence_nr


def test_each_page_of_a_backlog_is_read_once_and_ahead(journal, inner):
    assert _read(journal, 0) == 1
    journal.renew_witness(None)
    assert [_read(journal, 1), _read(journal, 2)] == [2, 3]
    journal.renew_witness(None)
    assert inner.calls == [(0, False), (1, True), "witness", (2, True), "witness"]


def test_a_page_from_another_position_or_connection_is_not_used(journal, inner):
    assert [_read(journal, 0), _read(journal, 0)] == [1, 1]
    journal.attach(None)
    assert _read(journal, 1) == 2
    assert inner.calls[:6] == [(0, False), (1, True), (0, False), (1, True), "attach", (1, False)]


def test_a_failed_prefetch_is_reported_before_a_witness_is_written(journal, inner):
    inner.fails_after = 1
    assert _read(journal, 0) == 1
    for call in (lambda: journal.renew_witness(None), lambda: _read(journal, 1)):
        with pytest.raises(UnavailableError, match="gone"):
            call()
    assert "witness" not in inner.calls


def test_a_silent_database_does_not_block_closing(journal, inner, monkeypatch):
    monkeypatch.setattr(reader_thread, "STOP_TIMEOUT_MS", 1_000.0)
    inner.silent_after = 1
    _read(journal, 0)
    wait_until(lambda: (1, True) in inner.calls)
    journal.close()
    assert inner.calls[2:] == ["interrupt", "close"]
