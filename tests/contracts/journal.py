"""Contract tests for every journal reader."""

from collections.abc import Iterator

import pytest

from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import JournalRow, RowKey
from bridge.errors import OperatorError, UnavailableError
from bridge.journals.ports.journal import PageLimits
from tests.contracts.journal_bounded import BoundedJournalContract
from tests.contracts.journal_subject import WIDE, JournalSubject, Reading, keys

__all__ = ["JournalContract"]

# fmt: off
UGLY_TAGS = (
    "User", "UserEmail", "%", "_", "a_b", "aXb", " Dont care ", "a/b", "заказы", ".", "..",
    "line\n", "\U0001f600", "'quoted\"", "\\x", "NULL", "{}", "[1]", "e\u0301", "é",
)
# fmt: on
NARROW = PageLimits(max_rows=3, max_bytes=8_388_608)
EIGHT = [("p", nr) for nr in range(1, 9)]


class JournalContract(BoundedJournalContract):
    """Subclasses provide the fixture `subject`."""

    @pytest.fixture(autouse=True)
    def _adapters_are_closed(self, subject: JournalSubject) -> Iterator[None]:
        yield
        subject.close()

    @pytest.mark.parametrize("restart", [False, True])
    def test_commits_in_the_reverse_order_of_time_and_id_are_both_delivered(
        self, subject: JournalSubject, restart: bool
    ) -> None:
        reading = Reading(subject)
        slow, late = subject.begin(), None
        if subject.concurrent:
            slow.append("slow", 1, timestamp_ms=1_000)
        else:
            # it has only read its clock: an open write would block all other writers
            slow.rollback()
            late = subject.begin
        subject.commit(("fast", 1), timestamp_ms=2_000)
        assert keys(reading.poll()) == [("fast", 1)]
        assert reading.poll() == []
        if restart:
            reading.restart()
        if late is not None:
            slow = late()
            slow.append("slow", 1, timestamp_ms=1_000)
        slow.commit()
        assert keys(reading.poll()) == [("slow", 1)]
        assert reading.poll() == []

    @pytest.mark.parametrize("restart", [False, True])
    def test_an_open_transaction_delays_no_other_writer(
        self, subject: JournalSubject, restart: bool
    ) -> None:
        if not subject.concurrent:
            with pytest.raises(Exception, match=r"(?i)locked|lock (wait )?timeout"):
                self._open_two(subject)
            return
        reading = Reading(subject)
        open_ = subject.begin()
        open_.append("open", 1)
        for nr in range(1, 4):
            subject.commit(("other", nr))
            if restart:
                reading.restart()
            assert keys(reading.poll()) == [("other", nr)]
        open_.rollback()
        assert reading.poll() == []

    @staticmethod
    def _open_two(subject: JournalSubject) -> None:
        first, second = subject.begin(), subject.begin()
        try:
            first.append("a", 1)
            second.append("b", 1)
        finally:
            first.rollback()
            second.rollback()

    def test_a_rolled_back_transaction_leaves_nothing(self, subject: JournalSubject) -> None:
        reading = Reading(subject)
        writing = subject.begin()
        writing.append("gone", 1)
        writing.rollback()
        assert reading.poll() == []
        subject.commit(("kept", 1))
        assert keys(reading.poll()) == [("kept", 1)]

    def test_rows_outside_a_rolled_back_savepoint_are_delivered(
        self, subject: JournalSubject
    ) -> None:
        writing = subject.begin()
        writing.append("p", 1)
        writing.savepoint()
        writing.append("gone", 1)
        writing.rollback_to_savepoint()
        writing.append("p", 2)
        writing.commit()
        assert keys(Reading(subject).poll()) == [("p", 1), ("p", 2)]

    def test_rows_of_a_transaction_arrive_together_in_insertion_order(
        self, subject: JournalSubject
    ) -> None:
        reading = Reading(subject)
        events = [("b", 1), ("a", 1), ("b", 2), ("c", 7), ("a", 2)]
        subject.commit(*events)
        page = reading.journal.read(reading.cursor.position, settle=False)
        while not page.rows:  # an empty backfill comes first
            page = reading.journal.read(page.end, settle=False)
        assert keys(page.rows) == events
        assert page.drained

    def test_pages_respect_the_row_limit_across_restarts(self, subject: JournalSubject) -> None:
        reading = Reading(subject, NARROW)
        subject.commit(*EIGHT)
        got = []
        for _ in range(10):
            page = reading.page()
            assert len(page.rows) <= NARROW.max_rows
            got += keys(page.rows)
            reading.restart()
        assert got == EIGHT

    def test_pages_respect_the_byte_limit_except_for_a_single_row(
        self, subject: JournalSubject
    ) -> None:
        reading = Reading(subject, PageLimits(max_rows=1_000, max_bytes=2_500))
        writing = subject.begin()
        sizes = [1_000, 1_000, 1_000, 9_000, 100, 100]
        for nr, size in enumerate(sizes, start=1):
            writing.append("p", nr, payload=b'"' + b"x" * (size - 2) + b'"')
        writing.commit()
        pages = [page for _ in range(8) if (page := reading.page()).rows]
        assert [len(row.payload or b"") for page in pages for row in page.rows] == sizes
        assert [len(page.rows) for page in pages] == [2, 1, 1, 2]

    def test_reading_resumes_after_each_row_of_a_page(self, subject: JournalSubject) -> None:
        reading = Reading(subject, NARROW)
        subject.commit(*EIGHT)
        subject.commit(("q", 1))
        everything = [*EIGHT, ("q", 1)]
        done = 0
        while done < len(everything):
            page = reading.page()
            for row in page.rows:
                done += 1
                again = reading.twin()
                again.keep(page.window.after_row(row.place))
                again.restart()
                assert keys(again.poll()) == everything[done:]
                again.journal.close()
            reading.restart()

    def test_drained_means_all_rows_committed_before_attach_were_delivered(
        self, subject: JournalSubject
    ) -> None:
        subject.commit(*EIGHT)
        reading = Reading(subject, NARROW)
        pages = [reading.page()]
        while not pages[-1].drained:
            pages.append(reading.page())
        assert [key for page in pages for key in keys(page.rows)] == EIGHT
        assert all(not page.drained for page in pages[:-1])

    def test_a_settled_empty_position_can_be_resumed_from(self, subject: JournalSubject) -> None:
        reading = Reading(subject)
        subject.commit(("p", 1))
        assert keys(reading.poll()) == [("p", 1)]
        writing = subject.begin()
        writing.append("gone", 1)
        writing.rollback()
        settled = reading.page(settle=True)
        assert list(settled.rows) == []
        assert settled.drained
        reading.restart()
        subject.commit(("p", 2))
        assert keys(reading.poll()) == [("p", 2)]

    def test_start_now_skips_earlier_commits(self, subject: JournalSubject) -> None:
        if not subject.starts_now:
            pytest.skip("the configuration refuses `start: now` for this journal")
        subject.commit(("old", 1))
        reading = Reading(subject, start="now")
        subject.commit(("new", 1))
        reading.restart()
        assert keys(reading.poll()) == [("new", 1)]

    def test_the_previous_witness_stays_valid_alongside_the_new_one(
        self, subject: JournalSubject
    ) -> None:
        reading = Reading(subject)
        before = reading.cursor
        reading.renew_witness()
        assert reading.cursor.identity.witness != before.identity.witness
        reading.restart()
        assert subject.journal().attach(before).identity == before.identity

    def test_relays_without_a_cursor_keep_the_witness_of_a_successor(
        self, subject: JournalSubject
    ) -> None:
        """They were superseded after reading the cursor, and lost the response to `attach`."""
        reading = Reading(subject)
        for _ in range(3):
            late = subject.journal()
            late.attach(None)
            late.close()
        reading.restart()
        reading.renew_witness()
        subject.journal().attach(None)
        reading.restart()

    def test_a_superseded_relay_keeps_the_witness_of_its_successor(
        self, subject: JournalSubject
    ) -> None:
        overtaken = Reading(subject)
        successor = overtaken.twin()
        successor.restart()
        successor.renew_witness()
        overtaken.renew_witness()
        successor.restart()
        successor.journal.close()

    def test_a_restored_backup_is_detected_even_after_new_writes(
        self, subject: JournalSubject
    ) -> None:
        reading = Reading(subject)
        subject.commit(("p", 1))
        reading.poll()
        reading.journal.close()
        subject.save_copy()
        reading.restart()
        subject.commit(("lost", 1))
        reading.poll()
        reading.renew_witness()
        reading.renew_witness()
        reading.journal.close()
        subject.restore_copy()
        subject.commit(("q", 1), ("q", 2), ("q", 3))
        with pytest.raises(OperatorError, match="witness"):
            reading.restart()

    def test_tags_arrive_as_they_were_written(self, subject: JournalSubject) -> None:
        tags = UGLY_TAGS + (("User,Email",) if subject.comma_tags else ())
        writing = subject.begin()
        writing.append("p", 1, tags=tags)
        writing.append("p", 2, tags=("a", "b", "a"))
        writing.append("p", 3, tags=())
        writing.commit()
        if not subject.tag_order:
            tags = tuple(sorted(tags))
        assert [row.tags for row in Reading(subject).poll()] == [tags, ("a", "b"), ()]

    def test_extreme_event_times_do_not_affect_other_events(self, subject: JournalSubject) -> None:
        reading = Reading(subject)
        times = [subject.farthest_ms, 1, -subject.farthest_ms, 0, 1_700_000_000_000]
        for nr, time_ms in enumerate(times, start=1):
            subject.commit(("p", nr), timestamp_ms=time_ms)
            assert [row.timestamp_ms for row in reading.poll()] == [time_ms]
            reading.restart()

    def test_ids_and_payloads_arrive_byte_for_byte(self, subject: JournalSubject) -> None:
        writing = subject.begin()
        pids = ["Ünï-\U0001f600", "with 'quotes\"", " ", "a" * 255]
        payload = '{"a\\u0000b": "é \U0001f600"}'.encode()
        for pid in pids:
            writing.append(pid, 1, payload=payload)
        writing.commit()
        rows = Reading(subject).poll()
        assert [(row.persistence_id, row.payload) for row in rows] == [(p, payload) for p in pids]

    def test_nul_in_ids_and_tags_is_an_ordinary_character(self, subject: JournalSubject) -> None:
        writing = subject.begin()
        if not subject.nul_text:
            with pytest.raises(Exception, match=r"(?i)nul|0x00"):
                writing.append("a\0b", 1)
            writing.rollback()
            return
        writing.append("a\0b", 1, tags=("x\0y",))
        writing.append("a", 1)
        writing.commit()
        found = {row.persistence_id: row.tags for row in Reading(subject).poll()}
        assert found == {"a\0b": ("x\0y",), "a": ("a",)}

    def test_a_null_payload_stays_none(self, subject: JournalSubject) -> None:
        writing = subject.begin()
        if not subject.null_payload:
            with pytest.raises(Exception, match=r"(?i)not.(be.)?null"):
                writing.append("p", 1, payload=None)
            writing.rollback()
            return
        writing.append("p", 1, payload=None)
        writing.append("p", 2, payload=b"")
        writing.commit()
        assert [row.payload for row in Reading(subject).poll()] == [None, b""]

    def test_large_payloads_come_one_by_one_when_the_page_is_small(
        self, subject: JournalSubject
    ) -> None:
        size = subject.large_bytes
        sent = [b'"' + bytes([65 + nr]) * size + b'"' for nr in range(4)]
        writing = subject.begin()
        for nr, payload in enumerate(sent, start=1):
            writing.append("p", nr, payload=payload)
        writing.commit()
        reading = Reading(subject, PageLimits(max_rows=1_000, max_bytes=size * 3 // 2))
        pages = [page for _ in range(8) if (page := reading.page()).rows]
        assert [row.payload for page in pages for row in page.rows] == sent
        assert [len(page.rows) for page in pages] == [1, 1, 1, 1]

    def test_attach_reports_the_last_published_events(self, subject: JournalSubject) -> None:
        reading = Reading(subject, NARROW)
        assert reading.recent == []
        subject.commit(*EIGHT[:2])
        reading.poll()
        subject.commit(*EIGHT[2:])
        page = reading.page()
        assert not isinstance(page.window, BackfillPosition)
        reading.keep(page.window.after_row(page.rows[0].place))
        reading.restart()
        assert reading.recent == [RowKey(*key) for key in EIGHT[:3]]

    def test_events_of_an_entity_are_paged_by_sequence_number(
        self, subject: JournalSubject
    ) -> None:
        subject.commit(("q", 1), ("p", 2), ("p", 1), ("p", 4))
        subject.commit(*EIGHT[4:], ("r", 5))
        reading = Reading(subject, NARROW)
        read = reading.journal.read_entity
        assert keys(read("p", 1, 3)[0]) == EIGHT[:2]
        rows, more = read("p", 2, 8)
        assert (keys(rows), more) == ([("p", 2), ("p", 4), ("p", 5)], True)
        rows, more = read("p", 6, 8)
        assert (keys(rows), more) == (EIGHT[5:], False)
        assert read("p", 9, 12) == ([], False)
        assert read("nobody", 1, 12) == ([], False)
        assert keys(reading.poll()) != [], "it must not move the position"

    def test_events_of_an_entity_match_the_delivered_rows(self, subject: JournalSubject) -> None:
        reading = Reading(subject, PageLimits(max_rows=1_000, max_bytes=2_500))
        writing = subject.begin()
        writing.append("p", 1, payload=b'"1"', tags=("a", "b"), timestamp_ms=7)
        for nr in range(2, 5):
            writing.append("p", nr, payload=b'"' + bytes([64 + nr]) * 1_500 + b'"')
        writing.commit()
        delivered = reading.poll()
        found: list[JournalRow] = []
        more = True
        while more:
            rows, more = reading.journal.read_entity("p", 1 + len(found), 4)
            found += rows
        assert [row[:8] for row in found] == [row[:8] for row in delivered]

    def test_a_detached_reader_requires_attach(self, subject: JournalSubject) -> None:
        reading = Reading(subject, WIDE)
        reading.journal.close()
        with pytest.raises(UnavailableError):
            reading.page()
        with pytest.raises(UnavailableError):
            reading.journal.read_entity("p", 1, 2)
        reading.restart()
        assert reading.poll() == []
