"""The journal suite on databases that are read by SQLAlchemy alone."""

from pathlib import Path
from urllib.parse import quote

import pytest

from tests.contracts.journal import JournalContract
from tests.contracts.journal_id_reuse import IdReuseContract
from tests.contracts.journal_inspected import InspectionContract
from tests.contracts.journal_subject import JournalSubject
from tests.journals.generic.subject import (
    CountedSubject,
    GenericSubject,
    PostgresGenericSubject,
    SqliteGenericSubject,
)


@pytest.mark.slow
class TestPostgres(JournalContract, InspectionContract, IdReuseContract):
    @pytest.fixture
    def subject(self, database_url: str) -> PostgresGenericSubject:
        return PostgresGenericSubject(database_url.replace("postgresql:", "postgresql+psycopg:"))

    def restart_ids(self, subject: JournalSubject) -> None:
        assert isinstance(subject, GenericSubject)
        subject.run("TRUNCATE bridge_events RESTART IDENTITY")


@pytest.mark.slow
class TestMysql(JournalContract, InspectionContract, IdReuseContract):
    @pytest.fixture
    def subject(self, mysql_url: str) -> GenericSubject:
        address = mysql_url.partition("?")[0].replace("mysql:", "mysql+pymysql:")
        return GenericSubject(f"{address}?charset=utf8mb4")

    def restart_ids(self, subject: JournalSubject) -> None:
        assert isinstance(subject, GenericSubject)
        subject.run("TRUNCATE bridge_events")


class TestSqlite(JournalContract, InspectionContract, IdReuseContract):
    @pytest.fixture
    def subject(self, tmp_path: Path) -> GenericSubject:
        return SqliteGenericSubject(tmp_path / "journal.db")

    def restart_ids(self, subject: JournalSubject) -> None:
        assert isinstance(subject, GenericSubject)
        subject.run("DELETE FROM bridge_events")
        subject.run("DELETE FROM sqlite_sequence")


class CountedPostgres(CountedSubject):
    nul_text = False


class TestCountedPostgres(JournalContract, InspectionContract, IdReuseContract):
    @pytest.fixture
    def subject(self, database_url: str) -> CountedSubject:
        address = database_url.replace("postgresql:", "postgresql+psycopg:")
        return CountedPostgres(f"{address}?options=-c%20lock_timeout%3D200")

    def restart_ids(self, subject: JournalSubject) -> None:
        _reset_counter(subject)


@pytest.mark.slow
class TestCountedMysql(JournalContract, InspectionContract, IdReuseContract):
    @pytest.fixture
    def subject(self, mysql_url: str) -> CountedSubject:
        address = mysql_url.partition("?")[0].replace("mysql:", "mysql+pymysql:")
        lock_timeout = "SET innodb_lock_wait_timeout = 1"
        return CountedSubject(f"{address}?charset=utf8mb4&init_command={quote(lock_timeout)}")

    def restart_ids(self, subject: JournalSubject) -> None:
        _reset_counter(subject)


def _reset_counter(subject: JournalSubject) -> None:
    assert isinstance(subject, GenericSubject)
    subject.run("DELETE FROM bridge_events")
    subject.run("UPDATE bridge_counter SET last = 0")
