"""The journal suite on SQLite."""

from pathlib import Path

import pytest

from tests.contracts.journal import JournalContract
from tests.contracts.journal_id_reuse import IdReuseContract
from tests.contracts.journal_inspected import InspectionContract
from tests.contracts.journal_subject import JournalSubject
from tests.journals.sqlite.subject import ACTOR_TS, BRIDGE, SqliteSubject


class BridgeSubject(SqliteSubject):
    null_payload = False


class ActorTsSubject(SqliteSubject):
    comma_tags = False


class TestSqliteBridge(JournalContract, IdReuseContract, InspectionContract):
    @pytest.fixture(params=["wal", "delete"])
    def subject(self, tmp_path: Path, request: pytest.FixtureRequest) -> SqliteSubject:
        subject = BridgeSubject(tmp_path / "jour nal#%.db", BRIDGE, mode=request.param)
        subject.installer().install(None)
        return subject

    def restart_ids(self, subject: JournalSubject) -> None:
        assert isinstance(subject, SqliteSubject)
        subject.run("DELETE FROM bridge_events")
        subject.run("DELETE FROM sqlite_sequence")


class TestSqliteActorTs(JournalContract):
    @pytest.fixture
    def subject(self, tmp_path: Path) -> SqliteSubject:
        subject = ActorTsSubject(tmp_path / "journal.db", ACTOR_TS)
        subject.installer().install(None)
        return subject
