"""What a journal must do whose store has no order: numbers within an entity are all there is."""

import time

import pytest

from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import Page
from bridge.relay.shard.bounded_journal import BoundedJournal
from tests.contracts.journal import EIGHT, NARROW, JournalContract
from tests.contracts.journal_subject import JournalSubject, Reading, keys

__all__ = ["FedJournalContract", "UnorderedJournalContract"]

_HOUR_MS = 3_600_000


def _ago(ms: int) -> int:
    return time.time_ns() // 1_000_000 - ms


def _next_rows(reading: Reading) -> Page:
    """The next page with rows, nothing of it committed."""
    page = reading.journal.read(reading.cursor.position, settle=False)
    while not page.rows:
        assert not page.drained
        page = reading.journal.read(page.end, settle=False)
    return page


class UnorderedJournalContract(JournalContract):
    """Subclasses give the fixture `subject`. What is promised otherwise is here."""

    def test_rows_of_a_transaction_come_together_in_the_order_of_their_insertion(
        self, subject: JournalSubject
    ) -> None:
        """They come by their times, and by their numbers within an entity."""
        reading = Reading(subject)
        writing = subject.begin()
        writing.append("b", 1, timestamp_ms=5)
        writing.append("b", 2, timestamp_ms=2)
        writing.append("a", 1, timestamp_ms=7)
        writing.append("c", 1, timestamp_ms=1)
        writing.commit()
        assert keys(reading.poll()) == [("c", 1), ("b", 1), ("b", 2), ("a", 1)]

    def test_reading_resumes_behind_each_row_of_a_page(self, subject: JournalSubject) -> None:
        """What was committed is said by the heads: the position may be that before the page."""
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

    def test_attaching_tells_what_was_published_last(self, subject: JournalSubject) -> None:
        """Nobody has to be told: each entity's head is known."""
        reading = Reading(subject)
        subject.commit(*EIGHT)
        assert keys(reading.poll()) == EIGHT
        reading.restart()
        assert reading.recent == []
        assert reading.poll() == []

    def test_ids_and_payloads_arrive_byte_by_byte(self, subject: JournalSubject) -> None:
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
    def test_a_reader_that_is_behind_comes_to_the_place_of_the_other_one(
        self, subject: JournalSubject, max_rows: int
    ) -> None:
        """It needs no rows for that: what is published is not said by the place."""
        behind, ahead = Reading(subject, PageLimits(max_rows, 9_999)), Reading(subject)
        subject.commit(("a", 1), ("b", 1))
        assert len(ahead.poll()) == 2
        subject.commit(("a", 2))
        behind.journal = BoundedJournal(behind.journal, ahead.cursor.position)
        assert behind.poll() == []
        assert behind.cursor.position == ahead.cursor.position
        behind.restart()
        assert keys(behind.poll()) == [("a", 2)]

    def test_a_window_that_was_begun_is_finished_first(self, subject: JournalSubject) -> None:
        """There are no windows."""
        reading = Reading(subject, NARROW)
        subject.commit(*EIGHT)
        page = _next_rows(reading)
        assert str(page.window.after_row(page.rows[0].place)) == str(page.window)

    # --- what only such stores are asked -----------------------------------------------------

    def test_an_event_waits_for_the_one_before_it_and_holds_up_nobody_else(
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
    def test_the_last_event_of_an_entity_arrives_though_its_time_was_passed(
        self, subject: JournalSubject, restart: bool
    ) -> None:
        """One is late by less than the look back, one by several buckets of any index."""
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

    def test_clocks_that_disagree_change_no_order_and_hide_nothing(
        self, subject: JournalSubject
    ) -> None:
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


class FedJournalContract(UnorderedJournalContract):
    """For a store with a change feed, which a reader follows once it has caught up."""

    @pytest.mark.parametrize("restart", [False, True])
    def test_events_come_in_the_order_of_their_commits_whatever_the_clocks_say(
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
