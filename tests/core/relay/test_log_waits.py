"""When the machine lets its reader wait for a log's next row, and when it needs the reader back."""

from dataclasses import replace

from bridge.core.relay.effects import (
    CheckTopics,
    Publish,
    ReadPage,
    RenewWitness,
    Verdict,
    WaitUntil,
)
from tests.core.relay.harness import Harness, failed, page, row


def _last_page(*rows, end=None):
    found = page(*rows, drained=True) if rows else page(end=end, drained=True)
    return replace(found, can_wait=True)


def _waiting(**settings):
    """Return a machine that has read an empty journal to its end."""
    harness = Harness(**settings).start()
    assert harness.read(_last_page(end=0)).wait_ms == 0
    harness.rest()
    return harness


def test_waits_follow_each_other_without_a_pause():
    harness = _waiting()
    assert [harness.read(_last_page(end=0)).wait_ms for _ in range(3)] == [500] * 3


def test_a_reader_that_cannot_wait_any_more_is_polled_with_pauses():
    harness = _waiting()
    harness.read(page(end=0, drained=True))
    harness.rest()
    assert harness.expect(ReadPage).wait_ms == 0


def test_a_wait_ends_when_the_topics_are_due():
    harness = _waiting(topics_period_ms=3_000, poll_interval_ms=60_000)
    harness.now += harness.read(_last_page(end=0)).wait_ms
    assert harness.now == 4_000
    harness.expect(CheckTopics)


def test_a_witness_that_a_commit_makes_due_precedes_the_next_wait():
    harness = _waiting()
    harness.now += 5_000
    harness.read(_last_page(row(1)))
    assert harness.machine.log_wait_ms(harness.now) == 500
    harness.publish()
    assert harness.machine.log_wait_ms(harness.now) == 0
    harness.expect(RenewWitness)


def test_a_stop_ends_the_wait():
    harness = _waiting()
    harness.expect(ReadPage)
    harness.machine.stop(harness.now)
    assert harness.machine.log_wait_ms(harness.now) == 0


def test_no_wait_follows_a_failed_transaction():
    harness = _waiting()
    harness.read(_last_page(row(1)))
    harness.do(Publish, failed(Verdict.NEW_PRODUCER))
    assert harness.machine.log_wait_ms(harness.now) == 0


def test_a_cursor_that_is_due_does_not_wait_and_polls_with_pauses():
    harness = _waiting(idle_commit_ms=1_000)
    harness.now += 1_000
    settling = harness.read(_last_page(end=4))
    assert (settling.settle, settling.wait_ms) == (True, 0)
    harness.publish()
    harness.expect(WaitUntil)


def test_the_first_read_of_a_new_connection_does_not_wait():
    harness = _waiting()
    harness.do(ReadPage, failed(Verdict.RETRY))
    harness.rest()
    harness.attach(0)
    assert harness.expect(ReadPage).wait_ms == 0
