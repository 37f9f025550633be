"""Contract tests for stores without a global order, only sequence numbers per entity."""

import time

import pytest

from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import Page
from bridge.relay.shard.bounded_journal import BoundedJournal
from tests.contracts.journal import EIGHT, NARROW, JournalContract
from tests.contracts.journal_subject import JournalSubject, Reading, keys

__all__ = ["ChangeFeedJournalContract", "UnorderedJournalContract"]

_HOUR_MS = 3_600_000


def _ago(ms: int) -> int:
    return time.time_ns() // 1_000_000 - ms


def _next_rows(reading: Reading) -> Page:
    """Return the next page that has rows, without committing it."""
    page = reading.journal.read(reading.cursor.position, settle=False)
    while not page.rows:
        assert not page.drained
        page = reading.journal.read(page.end, settle=False)
    return page


class UnorderedJournalContract(JournalContract):
    """Overrides the tests whose guarantees differ. Subclasses provide the fixture `subject`."""

    def test_rows_of_a_transaction_arrive_together_in_insertion_order(
        self, subject: JournalSubject
    ) -> None:
        """Rows arrive by event time, and by sequence number within an entity."""
        reading = Reading(subject)
        writing = subject.begin()
        writing.append("b", 1, timestamp_ms=5)
        writing.append("b", 2, timestamp_ms=2)
        writing.append("a", 1, timestamp_ms=7)
        writing.append("c", 1, timestamp_ms=1)
        writing.commit()
        assert keys(reading.poll()) == [("c", 1), ("b", 1), ("b", 2), ("a", 1)]

    def test_reading_resumes_after_each_row_of_a_page(self, subject: JournalSubject) -> None:
        """The heads record progress, so the position may be the one before the page."""
        reading = Reading(subject, NARROW)
        subject.commit(*EIGHT)
        for row in EIGHT:
            page = _next_rows(reading)
            assert keys(page.rows)[:1] == [row]
            subject.published(page.rows[:1])
            reading.keep(page.window.after_row(page.rows[0].place))
            reading.restart()
        assert reading.poll() == []
        assert isinstance(reading.cursor.position, WatermarkPosition)
        assert reading.cursor.position.tally.found.total() == len(EIGHT)

    def test_attach_reports_the_last_published_events(self, subject: JournalSubject) -> None:
        """No report is needed: each entity's published head is known."""
        reading = Reading(subject)
        subject.commit(*EIGHT)
        assert keys(reading.poll()) == EIGHT
        reading.restart()
        assert reading.recent == []
        assert reading.poll() == []

    def test_ids_and_payloads_arrive_byte_for_byte(self, subject: JournalSubject) -> None:
        pids = ["Ünï-\U0001f600", "with 'quotes\"", " ", "a" * 255]
        payload = '{"a\\u0000b": "é \U0001f600"}'.encode()
        for pid in pids:
            writing = subject.begin()
            writing.append(pid, 1, payload=payload)
            writing.commit()
        rows = Reading(subject).poll()
        assert {row.persistence_id: row.payload for row in rows} == dict.fromkeys(pids, payload)
        assert len(rows) == len(pids)

    @pytest.mark.parametrize("max_rows", [1, 100])
    def test_a_lagging_reader_catches_up_to_the_other_readers_position(
        self, subject: JournalSubject, max_rows: int
    ) -> None:
        """It needs no rows to catch up, because the position does not record what is published."""
        behind, ahead = Reading(subject, PageLimits(max_rows, 9_999)), Reading(subject)
        subject.commit(("a", 1), ("b", 1))
        assert len(ahead.poll()) == 2
        subject.commit(("a", 2))
        behind.journal = BoundedJournal(behind.journal, ahead.cursor.position)
        assert behind.poll() == []
        assert behind.cursor.position == ahead.cursor.position
        behind.restart()
        assert keys(behind.poll()) == [("a", 2)]

    def test_a_started_window_is_finished_first(self, subject: JournalSubject) -> None:
        """There are no windows."""
        reading = Reading(subject, NARROW)
        subject.commit(*EIGHT)
        page = _next_rows(reading)
        assert str(page.window.after_row(page.rows[0].place)) == str(page.window)

    # --- tests for unordered stores only ---

    def test_an_event_waits_for_its_predecessor_and_blocks_no_other_entity(
        self, subject: JournalSubject
    ) -> None:
        reading = Reading(subject)
        subject.commit(("p", 2))
        subject.commit(("q", 1))
        assert keys(reading.poll()) == [("q", 1)]
        reading.restart()
        subject.commit(("p", 1))
        assert keys(reading.poll()) == [("p", 1), ("p", 2)]

    @pytest.mark.parametrize("restart", [False, True])
    def test_the_last_event_of_an_entity_arrives_even_below_the_watermark(
        self, subject: JournalSubject, restart: bool
    ) -> None:
        """One event is late by less than the lookback, the other by several buckets of any
        index.
        """
        times_ms = {"hours": _ago(3 * _HOUR_MS), "seconds": _ago(20_000)}
        reading = Reading(subject)
        for pid, time_ms in times_ms.items():
            subject.commit((pid, 1), (pid, 2), timestamp_ms=time_ms)
        subject.commit(("other", 1), timestamp_ms=_ago(10_000))
        assert len(reading.poll()) == 5
        if restart:
            reading.restart()
        for pid, time_ms in times_ms.items():
            subject.commit((pid, 3), timestamp_ms=time_ms)
        assert sorted(keys(reading.poll())) == [("hours", 3), ("seconds", 3)]
        reading.restart()
        assert reading.poll() == []

    def test_clock_skew_neither_reorders_nor_hides_events(self, subject: JournalSubject) -> None:
        time_ms, reading = _ago(20_000), Reading(subject)
        subject.commit(("moved", 1), timestamp_ms=time_ms)
        subject.commit(("moved", 2), timestamp_ms=time_ms - 5_000)
        subject.commit(("ahead", 1), timestamp_ms=time_ms + _HOUR_MS)
        found = keys(reading.poll())
        reading.restart()
        subject.commit(("moved", 3), ("ahead", 2), timestamp_ms=time_ms + 1_000)
        found += keys(reading.poll())
        assert [nr for pid, nr in found if pid == "moved"] == [1, 2, 3]
        assert [nr for pid, nr in found if pid == "ahead"] == [1, 2]


class ChangeFeedJournalContract(UnorderedJournalContract):
    """For a store with a change feed, which a reader follows once it has caught up."""

    @pytest.mark.parametrize("restart", [False, True])
    def test_events_arrive_in_commit_order_despite_clock_skew(
        self, subject: JournalSubject, restart: bool
    ) -> None:
        reading = Reading(subject, NARROW)
        subject.commit(("a", 1))
        assert keys(reading.poll()) == [("a", 1)]
        events = [("z", 1), ("a", 2), ("m", 1), ("z", 2), ("b", 1), ("a", 3), ("c", 1)]
        for count, event in enumerate(events):
            subject.commit(event, timestamp_ms=9_000 - count)
        if restart:
            reading.restart()
        assert keys(reading.poll()) == events
