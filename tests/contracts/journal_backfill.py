"""Backfill contract: rows that predate the outbox arrive first, once, in order and resumably."""

from abc import abstractmethod
from typing import Any

from bridge.core.model.positions import BackfillPosition
from bridge.journals.ports.journal import Installer, PageLimits
from tests.contracts.journal_subject import JournalSubject, Reading, keys

__all__ = ["BackfillContract", "ForeignSubject"]

NARROW = PageLimits(max_rows=2, max_bytes=1_000_000)


class ForeignSubject(JournalSubject):
    """An application's own journal, in a table `events`."""

    @abstractmethod
    def installer(self) -> Installer:
        """Return the outbox installer."""

    @abstractmethod
    def run(self, statement: str, *params: object) -> Any:
        """Execute a statement in a session of its own."""


class BackfillContract:
    """Subclasses provide the fixture `foreign`: an actor-ts journal, not installed yet."""

    def test_backfill_comes_first_in_time_order_and_once(self, foreign: ForeignSubject) -> None:
        foreign.commit(("b", 1), timestamp_ms=3)
        foreign.commit(("a", 1), ("a", 2), timestamp_ms=5)
        foreign.commit(("c", 1), timestamp_ms=1)
        foreign.installer().install(None)
        foreign.commit(("a", 3), timestamp_ms=0)
        expected = [("c", 1), ("b", 1), ("a", 1), ("a", 2), ("a", 3)]
        assert keys(Reading(foreign).poll()) == expected
        assert _poll_restarting(Reading(foreign, NARROW)) == expected

    def test_backfill_is_read_by_entity_if_times_go_backwards(
        self, foreign: ForeignSubject
    ) -> None:
        foreign.commit(("b", 1), timestamp_ms=9)
        foreign.commit(("b", 2), timestamp_ms=1)
        foreign.commit(("a", 1), timestamp_ms=5)
        foreign.installer().install(None)
        reading = Reading(foreign, NARROW)
        assert reading.cursor.position == BackfillPosition(by_entity=True)
        assert _poll_restarting(reading) == [("a", 1), ("b", 1), ("b", 2)]

    def test_backfill_resumes_after_each_row_of_a_page(self, foreign: ForeignSubject) -> None:
        events = [("p", nr) for nr in range(1, 6)]
        foreign.commit(*events)
        foreign.installer().install(None)
        page = Reading(foreign).page()
        assert keys(page.rows) == events
        for done, row in enumerate(page.rows, start=1):
            reading = Reading(foreign)
            reading.keep(page.window.after_row(row.place))
            reading.restart()
            assert keys(reading.poll()) == events[done:]

    def test_rows_reinserted_during_the_backfill_arrive_once(self, foreign: ForeignSubject) -> None:
        foreign.commit(*[("p", nr) for nr in range(1, 7)])
        foreign.installer().install(None)
        reading = Reading(foreign, NARROW)
        assert keys(reading.page().rows) == [("p", 1), ("p", 2)]
        foreign.run("DELETE FROM events WHERE sequence_nr IN (3, 5)")
        foreign.commit(("p", 5))
        got = keys(reading.poll())
        assert sorted(got) == [("p", 4), ("p", 5), ("p", 6)]

    def test_start_now_skips_the_backfill(self, foreign: ForeignSubject) -> None:
        foreign.commit(("old", 1))
        foreign.installer().install(None)
        foreign.commit(("old", 2))
        reading = Reading(foreign, start="now")
        assert not isinstance(reading.cursor.position, BackfillPosition)
        foreign.commit(("new", 1))
        assert keys(reading.poll()) == [("new", 1)]

    def test_a_reinserted_event_is_not_relayed_again(self, foreign: ForeignSubject) -> None:
        foreign.installer().install(None)
        foreign.commit(("p", 1))
        reading = Reading(foreign)
        assert keys(reading.poll()) == [("p", 1)]
        foreign.run("DELETE FROM events")
        foreign.commit(("p", 1), ("p", 2))
        assert keys(reading.poll()) == [("p", 2)]

    def test_an_event_deleted_before_it_was_relayed_is_relayed(
        self, foreign: ForeignSubject
    ) -> None:
        foreign.installer().install(None)
        reading = Reading(foreign)
        foreign.commit(("p", 1), ("p", 2))
        foreign.run("DELETE FROM events WHERE sequence_nr = 1")
        assert keys(reading.poll()) == [("p", 1), ("p", 2)]


def _poll_restarting(reading: Reading, rounds: int = 12) -> list[tuple[str, int]]:
    got = []
    for _ in range(rounds):
        got += keys(reading.page().rows)
        reading.restart()
    return got
