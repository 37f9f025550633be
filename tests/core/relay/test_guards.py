"""Rows that the relay does not publish as they are: duplicate, out of order, unsendable."""

from dataclasses import replace

from bridge.core.model.rows import JournalRow, RowKey
from bridge.core.relay.effects import (
    Publish,
    ReadPage,
    Verdict,
)
from bridge.errors import OperatorError
from tests.core.relay.harness import Harness, at, committed, failed, page, row


def test_a_duplicate_is_dropped_also_one_from_before_the_start() -> None:
    harness = Harness().start(committed(2), recent=[RowKey("e", 1), RowKey("e", 2)])
    harness.read(page(row(3, nr=2), row(4, nr=3), row(5, nr=3), end=6))
    harness.expect(ReadPage)
    harness.publish()
    assert harness.sent == ["e/3"]
    assert harness.machine.accumulator.duplicates_dropped == 2
    assert harness.machine.cursor is not None
    assert harness.machine.cursor.position == at(6)


def test_rows_dropped_with_a_failed_transaction_do_not_count_as_published() -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2)))
    harness.expect(ReadPage)
    harness.do(Publish, failed(Verdict.NEW_PRODUCER))
    harness.rest()
    harness.start(committed(0, owner="me"))
    harness.read(page(row(1), row(2)))
    harness.expect(ReadPage)
    harness.publish()
    assert harness.sent == ["e/1", "e/2"]
    assert harness.machine.accumulator.duplicates_dropped == 0


def test_an_out_of_order_event_stops_the_relay_after_the_earlier_rows() -> None:
    harness = Harness().start()
    harness.read(page(row(1, nr=5), row(2, nr=7), row(3, nr=6), row(4, nr=8)))
    harness.publish()
    error = harness.stopped().error
    assert isinstance(error, OperatorError)
    assert "'e'/6 became visible after 7" in str(error)
    assert harness.sent == ["e/5", "e/7"]


def test_on_inversion_late_publishes_marks_and_counts_the_events() -> None:
    harness = Harness(on_inversion="late").start()
    harness.read(page(row(1, nr=5), row(2, nr=7), row(3, nr=6)))
    harness.publish()
    harness.read(page(row(4, nr=3), row(5, nr=8), row(6, nr=6)))
    harness.expect(ReadPage)
    harness.publish()
    assert harness.sent == ["e/5", "e/7", "e/6 late", "e/3 late", "e/8"]
    assert (harness.machine.accumulator.late, harness.machine.accumulator.duplicates_dropped) == (
        2,
        1,
    )


def test_a_row_whose_id_had_expired_is_always_published_as_late() -> None:
    harness = Harness().start()
    harness.read(page(row(1, nr=1), row(2, nr=3)))
    found = page(row(3, nr=2), row(4, nr=4), row(5, nr=5), row(6, nr=3))
    harness.read(replace(found, late={RowKey("e", 2), RowKey("e", 5), RowKey("e", 3)}))
    harness.expect(ReadPage)
    harness.publish()
    harness.publish()
    assert harness.sent == ["e/1", "e/3", "e/2 late", "e/4", "e/5 late"]
    assert (harness.machine.accumulator.late, harness.machine.accumulator.duplicates_dropped) == (
        2,
        1,
    )


def test_a_journal_that_cannot_be_read_further_is_not_caught_up() -> None:
    harness = Harness(until_caught_up=True).start()
    harness.read(replace(page(end=0), stalled="too many ids are missing"))
    assert harness.machine.stats.stalled == "too many ids are missing"
    harness.rest()
    harness.read(page(end=0, drained=True))
    assert harness.machine.stats.stalled is None
    assert harness.stopped().error is None


def test_on_poison_stop_stops_the_relay_after_the_earlier_rows() -> None:
    harness = Harness(on_poison="stop").start()
    harness.read(page(row(1), row(2), row(3, problem="event 'e'/3 is too large"), row(4)))
    harness.publish()
    error = harness.stopped().error
    assert isinstance(error, OperatorError)
    assert "journal orders: event 'e'/3 is too large" in str(error)
    assert harness.sent == ["e/1", "e/2"]
    assert harness.machine.cursor is not None
    assert harness.machine.cursor.position == at(2)


def test_a_row_with_a_known_number_is_parked_unless_it_is_known_to_be_equal() -> None:
    def stored(place: int, pid: str, payload: bytes):
        source = JournalRow(pid, 1, payload, (), 0, None, None, (), (place,))
        return row(place, pid=pid, nr=1)._replace(source=source)

    harness = Harness(writers_reuse_numbers=True).start(committed(0), recent=[RowKey("old", 1)])
    rows = [stored(1, "e", b"1"), stored(2, "e", b"1"), stored(3, "e", b"2"), stored(4, "e", b"3")]
    harness.read(page(*rows, stored(5, "old", b"1")))
    harness.expect(ReadPage)
    harness.publish()
    harness.publish()
    assert harness.sent == ["e/1", "dlq e/1", "dlq e/1", "dlq old/1"]
    assert harness.machine.accumulator.duplicates_dropped == 1
