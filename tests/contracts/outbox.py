"""Contract tests for outboxes: purging must not lose, duplicate or forget an event."""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator

import pytest

from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity
from bridge.errors import OperatorError
from bridge.journals.ports.outbox import Outbox, PurgeCheckpoint
from bridge.journals.trigger.purge import SqlOutbox
from tests.contracts.journal_subject import JournalSubject, Key, Reading, keys

__all__ = ["OutboxContract", "OutboxSubject", "purge", "sizes"]


class OutboxSubject(JournalSubject, ABC):
    """An application's journal in table `events`, with its outbox installed.

    Attributes:
        app: the app that reads it.
    """

    app: str

    def outbox(self, *, kept: int = 0, retention_ms: int = 0) -> Outbox:
        """Return the adapter for reader `app`."""
        return self.close_later(self.make_outbox(kept, retention_ms))

    @abstractmethod
    def make_outbox(self, kept: int, retention_ms: int) -> Outbox:
        """Create an adapter."""

    @abstractmethod
    def execute(self, statement: str) -> list[tuple[object, ...]]:
        """Commit one statement, which may be a query."""

    @abstractmethod
    def bypassed(self) -> int:
        """Return the installation's count of rows that bypassed the trigger."""

    @abstractmethod
    def size(self) -> int:
        """Return the outbox's size in bytes or pages, after the server has reclaimed space."""

    def write_many(self, first: int, rows: int) -> None:
        """Commit events of twenty entities, each with sequence numbers from `first` on."""
        self.execute(
            f"WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < {rows - 1})"
            " INSERT INTO events SELECT 'e' || (i % 20),"
            f" {first} + i / 20, 'some hundred bytes of text: {'x' * 80}', 'a', 1 FROM n"
        )

    def copies(self) -> list[Key]:
        """Return the events in the outbox."""
        found = self.execute("SELECT persistence_id, sequence_nr FROM bridge_outbox")
        return sorted((str(pid), int(str(nr))) for pid, nr in found)

    def runs(self) -> list[tuple[object, ...]]:
        """Return the recorded ranges of purged events."""
        query = "SELECT persistence_id, first_nr, last_nr FROM bridge_purged ORDER BY 1, 2"
        return self.execute(query)

    def reader(self, app: str) -> Reading:
        """Return a reader for another app, which starts now."""
        self.app, before = app, self.app
        try:
            return Reading(self)
        finally:
            self.app = before


def parked(pid: str, first: int, last: int) -> ParkedEntity:
    return ParkedEntity(pid, ((first, last),), first, "too large", 0)


def purge(outbox: Outbox, cursor: Cursor, waiting: Collection[ParkedEntity] = ()) -> None:
    """Run one purge round, as the relay does."""
    checkpoint = outbox.checkpoint()
    assert checkpoint is not None
    outbox.release(checkpoint, cursor, list(waiting))
    while outbox.purge():
        pass


def sizes(subject: OutboxSubject, rounds: int, rows: int, kept: int) -> list[int]:
    """Return the outbox's size after each round of writing, publishing and purging."""
    reading, outbox, found = Reading(subject), subject.outbox(kept=kept), []
    for number in range(rounds):
        subject.write_many(1 + number * rows // 20, rows)
        subject.execute("DELETE FROM events")
        assert len(reading.poll()) == rows
        purge(outbox, reading.cursor)
        found.append(subject.size())
    assert len(subject.copies()) == kept
    assert len(subject.runs()) == 20
    return found


class OutboxContract:
    """Subclasses provide the fixture `subject`."""

    @pytest.fixture(autouse=True)
    def _adapters_are_closed(self, subject: OutboxSubject) -> Iterator[None]:
        yield
        subject.close()

    def test_only_published_rows_are_purged(self, subject: OutboxSubject) -> None:
        subject.commit(*(("a", nr) for nr in range(1, 6)), ("b", 1))
        reading = Reading(subject)
        assert len(reading.poll()) == 6
        subject.commit(("a", 6), ("c", 1))
        purge(subject.outbox(), reading.cursor)
        assert subject.copies() == [("a", 6), ("c", 1)]
        assert subject.bypassed() == 0
        reading.restart()
        assert keys(reading.poll()) == [("a", 6), ("c", 1)]
        purge(subject.outbox(), reading.cursor)
        assert subject.copies() == []
        assert subject.runs() == [("a", 1, 6), ("b", 1, 1), ("c", 1, 1)]
        reading.restart()
        assert reading.poll() == []

    def test_the_newest_published_rows_are_kept_for_the_next_relay(
        self, subject: OutboxSubject
    ) -> None:
        for nr in range(1, 10):
            subject.commit(("a", nr))
        reading = Reading(subject)
        reading.poll()
        outbox = subject.outbox(kept=3)
        purge(outbox, reading.cursor)
        assert subject.copies() == [("a", 7), ("a", 8), ("a", 9)]
        assert outbox.checkpoint() is None, "nothing more is to be had"
        reading.restart()
        assert [key.sequence_nr for key in reading.recent] == [7, 8, 9]

    def test_only_the_keys_of_purged_events_stay(self, subject: OutboxSubject) -> None:
        reading, outbox = Reading(subject), subject.outbox()
        assert isinstance(outbox, SqlOutbox)
        published: list[Key] = []
        for first in (1, 8):
            subject.write_many(first, 140)
            published += keys(reading.poll())
            purge(outbox, reading.cursor)
        assert (subject.copies(), outbox.checkpoint()) == ([], None)
        assert outbox.purged_keys() == published
        assert subject.execute("SELECT 1 FROM bridge_state WHERE value LIKE '%%bytes of%%'") == []

    def test_the_outbox_does_not_grow_after_the_first_events(self, subject, monkeypatch):
        # The first round fills the rings of keys and digests.
        monkeypatch.setattr("bridge.journals.trigger.purged_keys._ROWS", 8)
        first, *_, last = sizes(subject, rounds=6, rows=2_000, kept=500)
        assert last <= 1.5 * first

    def test_nothing_is_purged_during_the_backfill(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1))
        reading = Reading(subject)
        purge(subject.outbox(), reading.cursor)
        assert subject.copies() == [("a", 1)]

    def test_parked_events_stay_until_they_are_released(self, subject: OutboxSubject) -> None:
        subject.commit(*(("a", nr) for nr in range(1, 6)), ("b", 1))
        reading = Reading(subject)
        reading.poll()
        outbox = subject.outbox()
        purge(outbox, reading.cursor, [parked("a", 3, 5)])
        subject.execute("DELETE FROM events")
        assert subject.copies() == [("a", 3), ("a", 4), ("a", 5)]
        rows, more = reading.journal.read_entity("a", 3, 5)
        assert (keys(rows), more) == ([("a", 3), ("a", 4), ("a", 5)], False)
        purge(outbox, reading.cursor)
        assert subject.copies() == []
        assert subject.runs() == [("a", 1, 5), ("b", 1, 1)]

    def test_a_reinserted_event_is_a_duplicate(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1), ("a", 2), ("a", 3))
        reading = Reading(subject)
        reading.poll()
        purge(subject.outbox(), reading.cursor)
        subject.execute("DELETE FROM events WHERE sequence_nr = 2")
        subject.commit(("a", 2))
        subject.commit(("a", 4))
        reading.restart()
        assert reading.journal.read(reading.cursor.position, settle=False).repeated == [("a", 2)]
        reading.restart()
        assert keys(reading.poll()) == [("a", 4)]
        assert subject.bypassed() == 0
        purge(subject.outbox(), reading.cursor)
        assert (subject.copies(), subject.runs()) == ([], [("a", 1, 4)])

    def test_a_reader_that_starts_after_a_purge_gets_every_event_once(
        self, subject: OutboxSubject
    ) -> None:
        subject.commit(("a", 1), ("a", 2), ("b", 1))
        first = Reading(subject)
        first.poll()
        purge(subject.outbox(), first.cursor)
        subject.execute("DELETE FROM events WHERE persistence_id = 'b'")
        subject.commit(("b", 1), ("a", 3))
        second = subject.reader("second")
        assert sorted(keys(second.poll())) == [("a", 1), ("a", 2), ("a", 3), ("b", 1)]

    def test_compaction_loses_no_unread_event(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1), ("a", 2))
        reading = Reading(subject)
        reading.poll()
        subject.commit(("a", 3), ("a", 4))
        subject.execute("DELETE FROM events WHERE sequence_nr < 4")
        purge(subject.outbox(), reading.cursor)
        subject.commit(("a", 5))
        subject.execute("DELETE FROM events")
        reading.restart()
        assert keys(reading.poll()) == [("a", 3), ("a", 4), ("a", 5)]

    def test_a_row_stays_until_every_reader_has_published_it(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1), ("a", 2))
        first, second = Reading(subject), subject.reader("second")
        first.poll()
        purge(subject.outbox(), first.cursor)
        assert subject.copies() == [("a", 1), ("a", 2)]
        assert len(second.poll()) == 2
        subject.app = "second"
        purge(subject.outbox(), second.cursor, [parked("a", 2, 2)])
        assert subject.copies() == [("a", 2)], "it is parked for one of them"

    def test_a_relay_of_an_earlier_incarnation_purges_nothing(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1), ("a", 2))
        before = Reading(subject)
        before.poll()
        frozen = subject.outbox()
        checkpoint = frozen.checkpoint()
        assert checkpoint is not None
        again = Reading(subject)  # its cursors were deleted, so it starts over
        frozen.release(checkpoint, before.cursor, [])
        assert not frozen.purge()
        assert len(again.poll()) == 2
        assert subject.copies() == [("a", 1), ("a", 2)]

    def test_a_cursor_that_may_need_purged_rows_is_refused(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1))
        reading = Reading(subject)
        reading.poll()
        old = reading.twin()
        subject.commit(("a", 2))
        reading.poll()
        purge(subject.outbox(), reading.cursor)
        reading.restart()
        with pytest.raises(OperatorError, match="purged beyond the cursor"):
            old.restart()
        subject.execute("DELETE FROM bridge_state WHERE key = 'outbox'")
        with pytest.raises(OperatorError, match="holds no purge checkpoint"):
            reading.restart()

    def test_a_checkpoint_from_another_database_is_invalid(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1), ("a", 2))
        reading = Reading(subject)
        reading.poll()
        purge(subject.outbox(kept=1), reading.cursor)
        system = reading.cursor.identity.system
        subject.execute(
            f"UPDATE bridge_state SET value = replace(value, '{system}', 'elsewhere')"
            " WHERE key = 'outbox'"
        )
        outbox = subject.outbox()
        outbox.release(PurgeCheckpoint("unknown", system), reading.cursor, [])
        assert not outbox.purge()
        assert len(subject.copies()) == 1

    def test_published_rows_are_kept_for_the_retention_period(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1))
        reading = Reading(subject)
        reading.poll()
        patient = subject.outbox(retention_ms=3_600_000)
        for _ in range(2):
            purge(patient, reading.cursor)
        assert subject.copies() == [("a", 1)]

    def test_bypassed_rows_are_distinguished_from_purged_rows(self, subject: OutboxSubject) -> None:
        subject.commit(("a", 1), ("a", 3))
        subject.execute("DELETE FROM bridge_outbox WHERE sequence_nr = 1")
        reading = Reading(subject)
        reading.poll()
        subject.commit(("a", 4))
        reading.poll()
        purge(subject.outbox(), reading.cursor)
        assert subject.runs() == [("a", 3, 4)]
        assert subject.bypassed() == 1
