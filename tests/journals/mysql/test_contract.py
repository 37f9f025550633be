"""The journal suite on MariaDB or MySQL."""

from collections.abc import Callable
from contextlib import closing
from dataclasses import replace

import pytest

from bridge.journals.mysql.db.table import MysqlTable
from tests.contracts.journal import JournalContract
from tests.contracts.journal_id_reuse import IdReuseContract
from tests.contracts.journal_inspected import InspectionContract
from tests.contracts.journal_subject import JournalSubject, Reading, keys
from tests.contracts.journal_unnumbered import UNNUMBERED, UnnumberedContract, WithWritersNumbers
from tests.journals.mysql.subject import (
    ACTOR_TS,
    ACTOR_TS_LOG,
    BRIDGE,
    BRIDGE_LOG,
    MysqlSubject,
)


class BridgeSubject(MysqlSubject):
    null_payload = False


class ActorTsSubject(MysqlSubject):
    comma_tags = False


class TestMysqlBridge(JournalContract, IdReuseContract, InspectionContract):
    @pytest.fixture
    def subject(self, mysql_url: str) -> MysqlSubject:
        subject = BridgeSubject(mysql_url, BRIDGE)
        subject.installer().install(None)
        return subject

    def restart_ids(self, subject: JournalSubject) -> None:
        assert isinstance(subject, MysqlSubject)
        subject.run("TRUNCATE bridge_events")


class TestMysqlOutbox(JournalContract):
    @pytest.fixture
    def subject(self, mysql_url: str) -> MysqlSubject:
        subject = ActorTsSubject(mysql_url, ACTOR_TS)
        subject.installer().install(None)
        return subject


class BinlogContract(JournalContract):
    def test_start_now_skips_earlier_commits(self, subject: JournalSubject) -> None:
        """The start position is fixed when it is created, regardless of when each shard starts."""
        subject.commit(("old", 1))
        reading = Reading(subject, start="now")
        assert keys(reading.poll()) == [("old", 1)]
        assert isinstance(subject, MysqlSubject)
        subject.run("DELETE FROM bridge_state WHERE `key` = 'binlog_began'")
        subject.installer().install(None)
        reading = Reading(subject, start="now")
        subject.commit(("new", 1))
        reading.restart()
        assert keys(reading.poll()) == [("new", 1)]


@pytest.mark.slow
class TestMysqlBinlog(BinlogContract):
    @pytest.fixture
    def subject(self, logged_url: str) -> MysqlSubject:
        subject = BridgeSubject(logged_url, BRIDGE_LOG)
        subject.installer().install(None)
        return subject


class TestMysqlBinlogForeign(BinlogContract):
    @pytest.fixture
    def subject(self, logged_url: str) -> MysqlSubject:
        subject = ActorTsSubject(logged_url, ACTOR_TS_LOG)
        subject.installer().install(None)
        return subject


class UnnumberedSubject(ActorTsSubject):
    def make_journal(self, limits, start):
        return WithWritersNumbers(super().make_journal(limits, start))


class TestMysqlBinlogUnnumbered(UnnumberedContract):
    @pytest.fixture
    def subject(self, logged_url: str) -> MysqlSubject:
        subject = UnnumberedSubject(logged_url, replace(ACTOR_TS_LOG, columns=UNNUMBERED))
        subject.installer().install(None)
        return subject

    def reinstall(self, subject, start):
        subject.close()
        subject.installer(start).uninstall(None, drop_events=True)
        subject.installer(start).install(None)


@pytest.mark.stores  # MySQL comes from conda-forge
@pytest.mark.timeout(1_200)  # the server may have to be installed first
@pytest.mark.parametrize("mysql_product", ["mysql"])
@pytest.mark.parametrize("table", [BRIDGE, ACTOR_TS, BRIDGE_LOG], ids=["gaps", "outbox", "binlog"])
def test_mysql_delivers_a_late_commit(logged_url: str, table: MysqlTable) -> None:
    """Run a sample of the suites above on MySQL, where they are slow tests."""
    with closing(MysqlSubject(logged_url, table)) as subject:
        subject.installer().install(None)
        reading, late = Reading(subject), subject.begin()
        late.append("late", 1)
        subject.commit(("prompt", 1))
        assert keys(reading.poll()) == [("prompt", 1)]
        reading.renew_witness()
        reading.restart()
        late.commit()
        assert keys(reading.poll()) == [("late", 1)]


@pytest.mark.slow
class TestMysqlOtherLockMode(TestMysqlBridge):
    """Not the server's default. In mode 2, concurrent statements get interleaved ids."""

    @pytest.fixture
    def mysql_url(self, mysql_database: Callable[..., str], mysql_product: str) -> str:
        mode = "2" if mysql_product == "mariadb" else "1"
        return mysql_database(mysql_product, innodb_autoinc_lock_mode=mode)
