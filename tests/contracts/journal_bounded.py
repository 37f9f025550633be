"""Contract tests for journals that can be read up to a given position; see `bounded_journal`."""

import pytest

from bridge.core.model.positions import BackfillPosition
from bridge.errors import OperatorError
from bridge.journals.ports.journal import PageLimits
from bridge.relay.shard.bounded_journal import BoundedJournal
from tests.contracts.journal_subject import JournalSubject, Reading, keys

__all__ = ["BoundedJournalContract"]


def _bound(behind: Reading, ahead: Reading) -> None:
    behind.journal = BoundedJournal(behind.journal, ahead.cursor.position)


class BoundedJournalContract:
    """Subclasses provide the fixture `subject`."""

    @pytest.mark.parametrize("max_rows", [1, 2, 100])
    def test_a_lagging_reader_catches_up_to_the_other_readers_position(
        self, subject: JournalSubject, max_rows: int
    ) -> None:
        behind = Reading(subject, PageLimits(max_rows, 8_388_608))
        ahead = Reading(subject)
        subject.commit(("a", 1), ("b", 1))
        assert keys(ahead.poll()) == [("a", 1), ("b", 1)]
        assert len(behind.poll()) == 2
        subject.commit(("a", 2), ("b", 2))
        subject.commit(("a", 3))
        assert len(ahead.poll()) == 3
        subject.commit(("a", 4), ("c", 1))
        _bound(behind, ahead)
        assert keys(behind.poll()) == [("a", 2), ("b", 2), ("a", 3)]
        assert behind.cursor.position == ahead.cursor.position
        assert behind.poll() == []
        assert keys(ahead.poll()) == [("a", 4), ("c", 1)]

    def test_a_started_window_is_finished_first(self, subject: JournalSubject) -> None:
        behind, ahead = Reading(subject, PageLimits(2, 8_388_608)), Reading(subject)
        subject.commit(("a", 1))
        behind.poll()
        subject.commit(*(("a", nr) for nr in range(2, 6)))
        found = keys(behind.page().rows)
        subject.commit(("a", 6))
        ahead.poll()
        subject.commit(("a", 7))
        _bound(behind, ahead)
        found += keys(behind.poll())
        assert found == [("a", nr) for nr in range(2, 7)]
        assert behind.cursor.position == ahead.cursor.position

    def test_a_reader_in_the_backfill_cannot_catch_up(self, subject: JournalSubject) -> None:
        subject.commit(("a", 1))
        reading = Reading(subject)
        reading.poll()
        bounded = BoundedJournal(reading.journal, reading.cursor.position)
        with pytest.raises(OperatorError, match="backfill"):
            bounded.read(BackfillPosition(by_entity=False), settle=False)
