"""Backfill on SQLite."""

from tests.contracts.journal_backfill import BackfillContract
from tests.contracts.journal_subject import Reading, keys
from tests.journals.sqlite.subject import SqliteSubject


class TestSqliteBackfill(BackfillContract):
    """The journal is the fixture `foreign`."""


def test_a_replaced_event_is_not_relayed_again(
    foreign: SqliteSubject,
) -> None:
    foreign.installer().install(None)
    foreign.commit(("p", 1))
    reading = Reading(foreign)
    assert keys(reading.poll()) == [("p", 1)]
    foreign.run("INSERT OR REPLACE INTO events VALUES ('p', 1, '{}', NULL, 7)")
    foreign.commit(("p", 2))
    assert keys(reading.poll()) == [("p", 2)]
