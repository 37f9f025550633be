"""`ReceiptRecorder` lets no cursor pass an event whose receipt is not stored."""

import threading
from contextlib import closing
from functools import partial

import pytest

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import WalPosition
from bridge.core.model.rows import JournalRow, Page
from bridge.core.relay.effects import Attached, Verdict
from bridge.errors import UnavailableError
from bridge.relay.shard import receipts
from bridge.relay.shard.runtime import ThreadRuntime


def _after(number):
    return WalPosition(number, 0, number)


def _event(number):
    return JournalRow("a", number, b"", ("red",), 0, None, None, (), ())


class _Database:
    """A log with one event in each page, and the table of its receipts."""

    def __init__(self):
        self.stored, self.failures, self.lock = [], 0, threading.Lock()

    def attach(self, _cursor):
        return Attached(JournalIdentity("1", 1, None), _after(0), ())

    def read(self, position, **_):
        number = position.last_number + 1
        return Page([_event(number)], position, _after(number), drained=True)

    def prepare_receipts(self, events):
        return partial(self._store, [event.sequence_nr for event in events])

    def _store(self, numbers):
        with self.lock:
            if self.failures:
                self.failures -= 1
                raise UnavailableError("the connection broke")
            self.stored += numbers

    def close(self):
        pass


@pytest.fixture
def database():
    return _Database()


@pytest.fixture
def recorder(database):
    made = receipts.ReceiptRecorder(database, lambda: database, ThreadRuntime(), records_pages=True)
    with closing(made):
        made.attach(None)
        yield made


def test_only_the_commit_of_those_events_waits(database, recorder, monkeypatch):
    monkeypatch.setattr(receipts, "WAIT_S", 0)
    with database.lock:
        assert recorder.read(_after(0), settle=False).rows == [_event(1)]
        assert recorder.await_stored(_after(0)) is None
        assert recorder.await_stored(_after(1)).verdict is Verdict.NEW_PRODUCER


def test_a_lock_gets_no_third_connection(database, recorder, monkeypatch):
    monkeypatch.setattr(receipts, "WAIT_S", 0)
    awaited = []
    monkeypatch.setattr(receipts, "wait", lambda writes: awaited.append(len(writes)))
    with database.lock:
        for _ in range(2):
            recorder.read(_after(0), settle=False)
            assert isinstance(recorder.await_stored(_after(1)).error, receipts.ReceiptsDelayedError)
            recorder.attach(None)
    assert awaited == [0, 1]  # the first connection may only be dead


def test_a_closed_connection_is_replaced_without_a_failure(database, recorder):
    database.failures = 1
    recorder.read(_after(0), settle=False)
    assert (recorder.await_stored(_after(1)), database.stored) == (None, [1])


def test_an_outage_aborts_the_transaction_but_not_the_next(database, recorder):
    database.failures = 2
    recorder.read(_after(0), settle=False)
    assert recorder.await_stored(_after(1)).error.what == "the connection broke"
    recorder.attach(None)
    recorder.read(_after(0), settle=False)
    assert (recorder.await_stored(_after(1)), database.stored) == (None, [1])


def test_a_released_event_gets_a_receipt(database, recorder):
    assert recorder.attach(None).remap([_event(3)]) == [_event(3)]
    assert (recorder.await_stored(_after(9)), database.stored) == (None, [3])
