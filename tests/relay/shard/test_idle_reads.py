"""Waits and probes stand between two reads, and never move a position."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event
from unittest.mock import Mock

from bridge.core.model.positions import SequencePosition
from bridge.core.relay.effects import ReadPage
from bridge.journals.log.silence import is_readable
from bridge.journals.ports.journal import LivePage
from bridge.relay.shard.idle_reads import FULL_READ_MS, IdleReads

_START, _END = SequencePosition(0), SequencePosition(1)
_POLL = ReadPage(0, _END, settle=False)
_WAIT = ReadPage(0, _END, settle=False, wait_ms=3_600_000)


def _after_a_page(*, drained=True, clock_ms=lambda: 0.0, **offered):
    page = LivePage([Mock()], _START, _END, drained, **offered)
    journal = Mock(read=Mock(return_value=page))
    reads = IdleReads(journal, clock_ms)
    reads.read(ReadPage(0, _START, settle=False))
    journal.read.reset_mock()
    return reads, journal.read


def test_a_probe_without_rows_replaces_the_read_until_a_full_one_is_due():
    clock_ms = Mock(return_value=0.0)
    reads, read = _after_a_page(probe=lambda: False, clock_ms=clock_ms)
    assert (reads.read(_POLL), read.call_count) == (LivePage((), _END, _END, drained=True), 0)
    clock_ms.return_value = FULL_READ_MS
    reads.read(_POLL)
    assert read.call_count == 1


def test_a_probe_replaces_no_read_that_may_find_rows_or_commit_a_cursor():
    for effect, offered in [
        (_POLL, {"probe": lambda: True}),
        (_POLL, {"probe": lambda: False, "drained": False}),
        (ReadPage(0, _END, settle=True), {"probe": lambda: False}),
        (ReadPage(0, _START, settle=False), {"probe": lambda: False}),
    ]:
        reads, read = _after_a_page(**offered)
        reads.read(effect)
        assert read.call_count == 1, (effect, offered)


def test_a_new_connection_is_read_in_full():
    reads, read = _after_a_page(probe=lambda: False)
    reads.forget()
    reads.read(_POLL)
    assert read.call_count == 1


def test_waking_ends_one_wait_whether_it_has_begun_or_not():
    waiting, woken = Event(), []

    def wait(limit_s, wakeup):
        woken.append(is_readable(wakeup, 0))
        waiting.set()
        is_readable(wakeup, limit_s)

    reads, read = _after_a_page(wait=wait)
    with closing(reads), ThreadPoolExecutor(1) as thread:
        for _ in range(2):
            reads.wake()
            reads.read(_WAIT)
            waiting.clear()
            running = thread.submit(reads.read, _WAIT)
            assert waiting.wait(60)
            reads.wake()
            running.result(60)
    assert (woken, read.call_count) == ([False, False], 4)
