"""The outbox suite on SQLite."""

from pathlib import Path

import pytest

from bridge.errors import UnavailableError
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.sqlite.polling.outbox import SqliteOutbox
from tests.contracts.journal_subject import NAME, Reading
from tests.contracts.outbox import OutboxContract, OutboxSubject, purge, sizes
from tests.journals.sqlite.subject import ACTOR_TS, SqliteSubject


class OutboxFile(SqliteSubject, OutboxSubject):
    def make_outbox(self, kept: int, retention_ms: int) -> SqliteOutbox:
        return SqliteOutbox(
            SqlTarget((self.app, NAME), self.url, ACTOR_TS, retention_ms=retention_ms), kept=kept
        )

    def execute(self, statement: str) -> list[tuple[object, ...]]:
        return self.run(statement)

    def bypassed(self) -> int:
        return self.installer().bypassed(100)

    def size(self) -> int:
        ((pages,),) = self.run("PRAGMA page_count")
        return int(str(pages))


class TestSqliteOutbox(OutboxContract):
    @pytest.fixture(params=["wal", "delete"])
    def subject(self, tmp_path: Path, request: pytest.FixtureRequest) -> OutboxFile:
        subject = OutboxFile(tmp_path / "journal.db", ACTOR_TS, mode=request.param)
        subject.installer().install(None)
        return subject


def test_a_file_that_was_replaced_is_not_written_to(tmp_path: Path) -> None:
    subject = OutboxFile(tmp_path / "journal.db", ACTOR_TS)
    subject.installer().install(None)
    subject.commit(("a", 1))
    reading, outbox = Reading(subject), subject.outbox()
    reading.poll()
    subject.save_copy()
    purge(outbox, reading.cursor)
    subject.restore_copy()
    with pytest.raises(UnavailableError, match="was replaced"):
        outbox.purge()
    subject.close()
    assert subject.copies() == [("a", 1)]


@pytest.mark.slow
@pytest.mark.timeout(1_200)
def test_a_million_events_pass_through_a_file_that_stays_small(tmp_path: Path) -> None:
    subject = OutboxFile(tmp_path / "journal.db", ACTOR_TS)
    subject.installer().install(None)
    try:
        first, *_, last = sizes(subject, rounds=50, rows=20_000, kept=5_000)
    finally:
        subject.close()
    assert last <= 1.5 * first
