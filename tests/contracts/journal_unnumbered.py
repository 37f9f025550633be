"""The journal suite for a log whose events the relay numbers.

The subject is actor-ts' table without its sequence numbers, which serve as event ids instead.
"""

from dataclasses import replace

from bridge.core.model.rows import JournalRow
from bridge.journals.ports.journal import PageLimits
from bridge.layouts import LAYOUTS
from tests.contracts.journal import JournalContract
from tests.contracts.journal_subject import JournalSubject, Reading, keys

UNNUMBERED = replace(
    LAYOUTS["actor-ts"], sequence_nr=None, event_id="sequence_nr", headers=("sequence_nr",)
)


class WithWritersNumbers:
    """A reader whose rows have the writer's numbers again; the relay's end their sort keys."""

    def __init__(self, reader):
        self._reader = reader

    def __getattr__(self, name):
        return getattr(self._reader, name)

    def read(self, position, *, settle):
        page = self._reader.read(position, settle=settle)
        assert [row.sequence_nr for row in page.rows] == _numbers(page.rows)
        rows = [
            row._replace(sequence_nr=int(dict(row.metadata)["sequence_nr"]), metadata=())
            for row in page.rows
        ]
        return replace(page, rows=rows)


def _numbers(rows: list[JournalRow]) -> list[int]:
    return [row.place[-1] for row in rows]


class UnnumberedContract(JournalContract):
    """A subject's `make_journal` returns `WithWritersNumbers`."""

    def reinstall(self, subject: JournalSubject, start: str) -> None:
        """Run `bridge uninstall` and `bridge init`."""
        raise NotImplementedError

    def test_numbers_count_the_backfill_and_then_the_log(self, subject):
        subject.commit(("b", 1), timestamp_ms=2_000)
        subject.commit(("a", 1), ("a", 2))
        self.reinstall(subject, "beginning")
        slow = subject.begin()
        slow.append("a", 4)
        subject.commit(("a", 3), ("b", 2))
        slow.commit()
        reading, rows = Reading(subject, PageLimits(2, 100_000)), []
        while not (page := reading.page()).drained:
            rows += page.rows
            reading.restart()
        rows += page.rows
        assert sorted(keys(rows[:2])) == [("a", 1), ("a", 2)]
        assert keys(rows[2:]) == [("b", 1), ("a", 3), ("b", 2), ("a", 4)]
        first = rows[0].place[-1]
        assert _numbers(rows) == list(range(first, first + 6))

    def test_an_event_that_is_read_again_gets_the_same_number(self, subject):
        reading = Reading(subject)
        reading.poll()
        subject.commit(("a", 1), ("a", 2), ("b", 1))
        twin = reading.twin()
        page = reading.page()
        twin.keep(page.window.after_row(page.rows[0].place))
        twin.restart()
        assert twin.poll() == page.rows[1:]

    def test_a_new_installation_has_higher_numbers(self, subject):
        subject.commit(("a", 1))
        [before] = _numbers(Reading(subject).poll())
        self.reinstall(subject, "beginning")
        [after] = _numbers(Reading(subject).poll())
        assert after > before

    def test_start_now_skips_earlier_commits(self, subject):
        subject.commit(("old", 1))
        self.reinstall(subject, "now")
        subject.commit(("new", 1))
        assert keys(Reading(subject, start="now").poll()) == [("new", 1)]

    def test_attach_reports_the_last_published_events(self, subject):
        """It reports none: no number can come twice."""
        reading = Reading(subject)
        subject.commit(("a", 1))
        assert len(reading.poll()) == 1
        reading.restart()
        assert reading.recent == []

    def test_events_of_an_entity_are_paged_by_sequence_number(self, subject):
        """The table has no such numbers; parked events are read from the dead-letter topic."""
        reading = Reading(subject)
        subject.commit(("a", 1))
        [number] = _numbers(reading.poll())
        assert reading.journal.read_entity("a", number, number) == ([], False)

    test_events_of_an_entity_match_the_delivered_rows = None
