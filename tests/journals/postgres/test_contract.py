"""The journal suite on PostgreSQL."""

import pytest

from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.setup.installer import WalInstaller
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal import JournalContract
from tests.contracts.journal_id_reuse import IdReuseContract
from tests.contracts.journal_inspected import InspectionContract
from tests.contracts.journal_subject import APP, NAME, JournalSubject, Reading, keys
from tests.contracts.journal_unnumbered import UNNUMBERED, UnnumberedContract, WithWritersNumbers
from tests.journals.postgres.subject import OUTBOX, PostgresSubject
from tests.services.managed import refuse_wal_functions


class BridgeSubject(PostgresSubject):
    null_payload = False


class ActorTsSubject(PostgresSubject):
    comma_tags = False


class TestPostgresBridge(JournalContract, InspectionContract):
    @pytest.fixture
    def subject(self, database_url: str) -> PostgresSubject:
        table = JournalTable("bridge", None, "public", "bridge_events")
        return BridgeSubject(database_url, table)


class TestPostgresGaps(JournalContract, IdReuseContract, InspectionContract):
    @pytest.fixture
    def subject(self, database_url: str) -> PostgresSubject:
        table = JournalTable("bridge", None, "public", "bridge_events", by_id=True)
        return BridgeSubject(database_url, table)

    def restart_ids(self, subject: JournalSubject) -> None:
        assert isinstance(subject, PostgresSubject)
        subject.run("TRUNCATE bridge_events")
        subject.run("ALTER SEQUENCE bridge_events_ordering_seq RESTART")


@pytest.mark.slow
class TestPostgresWithoutWalFunctions(JournalContract):
    @pytest.fixture(params=["snapshot", "gaps"])
    def subject(self, database_url: str, request: pytest.FixtureRequest) -> PostgresSubject:
        refuse_wal_functions(database_url)
        by_id = request.param == "gaps"
        table = JournalTable("bridge", None, "public", "bridge_events", by_id=by_id)
        return BridgeSubject(database_url, table)


@pytest.mark.usefixtures("whole_pages")
class TestPostgresWal(JournalContract):
    @pytest.fixture
    def subject(self, database_url: str) -> PostgresSubject:
        table = JournalTable("actor-ts", None, "public", "events", reader=(APP, NAME))
        return ActorTsSubject(database_url, table)

    def test_start_now_skips_earlier_commits(self, subject: JournalSubject) -> None:
        """The start position is fixed when the slot is created, regardless of when each shard
        starts.
        """
        subject.commit(("old", 1))
        reading = Reading(subject, start="now")
        assert keys(reading.poll()) == [("old", 1)]
        assert isinstance(subject, PostgresSubject)
        subject.run(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
            " WHERE database = current_database() AND NOT temporary"
        )
        subject.installer().install(None)
        reading = Reading(subject, start="now")
        subject.commit(("new", 1))
        reading.restart()
        assert keys(reading.poll()) == [("new", 1)]


class UnnumberedSubject(ActorTsSubject):
    def make_journal(self, limits, start):
        return WithWritersNumbers(super().make_journal(limits, start))


@pytest.mark.usefixtures("whole_pages")
class TestPostgresWalUnnumbered(UnnumberedContract):
    @pytest.fixture
    def subject(self, database_url: str) -> PostgresSubject:
        table = JournalTable(
            "actor-ts", None, "public", "events", columns=UNNUMBERED, reader=(APP, NAME)
        )
        return UnnumberedSubject(database_url, table)

    def reinstall(self, subject, start):
        subject.close()
        installer = WalInstaller(SqlTarget((APP, NAME), subject.url, subject.table, start))
        installer.uninstall(None, drop_events=True)
        installer.install(None)


class TestPostgresOutbox(JournalContract):
    @pytest.fixture
    def subject(self, database_url: str) -> PostgresSubject:
        return ActorTsSubject(database_url, OUTBOX)


class TestPostgresColumns(JournalContract):
    @pytest.fixture
    def subject(self, database_url: str) -> PostgresSubject:
        return ActorTsSubject(database_url, JournalTable("actor-ts", "columns", "public", "events"))
