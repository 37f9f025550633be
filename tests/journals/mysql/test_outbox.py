"""The outbox suite on MariaDB or MySQL, plus tests with concurrent writers."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext

import pymysql
import pytest

from bridge.drivers import session_settings
from bridge.journals.mysql.polling.outbox import MysqlOutbox
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import NAME, Reading, keys
from tests.contracts.outbox import OutboxContract, OutboxSubject, purge, sizes
from tests.journals.mysql.subject import ACTOR_TS, ON_MYSQL, Client, MysqlSubject
from tests.services.mysql import database_of, numbers
from tests.waiting import wait_until

_BYTES = "SELECT file_size FROM information_schema.{} WHERE name = %s"
_UNDO = "SELECT count FROM information_schema.innodb_metrics WHERE name = 'trx_rseg_history_len'"


class OutboxDatabase(MysqlSubject, OutboxSubject):
    def __init__(self, url: str) -> None:
        super().__init__(url, ACTOR_TS)

    def make_outbox(self, kept: int, retention_ms: int) -> MysqlOutbox:
        return MysqlOutbox(
            SqlTarget((self.app, NAME), self.url, ACTOR_TS, retention_ms=retention_ms), kept=kept
        )

    def execute(self, statement: str) -> list[tuple[object, ...]]:
        client = Client(self.url)
        try:
            client.execute("SET sql_mode = 'PIPES_AS_CONCAT'")
            return list(client.execute(statement.replace(" key =", " `key` =")))
        finally:
            client.close()

    def write_many(self, first: int, rows: int) -> None:
        self.execute(
            f"INSERT INTO events SELECT 'e' || (seq MOD 20), {first} + seq DIV 20,"
            f" 'some hundred bytes of text: {'x' * 80}', 'a', 1"
            f" FROM (SELECT seq - 1 AS seq FROM {numbers(rows)}) AS from_zero"
        )

    def bypassed(self) -> int:
        return self.installer().bypassed(100)

    def size(self) -> int:
        """Return the size after InnoDB has purged the deleted rows."""
        if "MariaDB" in self.run("SELECT VERSION()")[0][0]:
            self.run("SET GLOBAL innodb_max_purge_lag_wait = 0")
            files = "innodb_sys_tablespaces"
        else:
            self.run("SET GLOBAL innodb_purge_rseg_truncate_frequency = 1")
            wait_until(lambda: self.run(_UNDO) == ((0,),), 120, "InnoDB's own purge")
            files = "innodb_tablespaces"
        ((size,),) = self.run(_BYTES.format(files), f"{database_of(self.url)}/bridge_outbox")
        return int(size)


@pytest.fixture
def subject(mysql_url: str) -> Iterator[OutboxDatabase]:
    with closing(OutboxDatabase(mysql_url)) as subject:
        subject.installer().install(None)
        yield subject


class TestMysqlOutbox(OutboxContract):
    """The journal is the fixture `subject`."""


def test_a_purge_blocks_no_writer_and_skips_uncommitted_rows(
    subject: OutboxDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(session_settings._MYSQL, "innodb_lock_wait_timeout", "120")
    late = subject.begin()
    late.append("late", 1)
    subject.commit(*(("a", nr) for nr in range(1, 9)))
    reading, outbox = Reading(subject), subject.outbox()
    assert len(reading.poll()) == 8
    with closing(Client(subject.url)) as locker, ThreadPoolExecutor(1) as pool:
        locker.execute("BEGIN")
        locker.execute("SELECT 1 FROM bridge_outbox WHERE ordering = 9 FOR UPDATE")
        purging = pool.submit(purge, outbox, reading.cursor)
        wait_until(lambda: _deletes(subject), what="the purge waits for the last row")
        subject.commit(("a", 9), ("b", 1))
        late.commit()
        assert not purging.done()
        locker.execute("ROLLBACK")
        purging.result(timeout=30)
    assert subject.copies() == [("a", 9), ("b", 1), ("late", 1)]
    assert sorted(keys(reading.poll())) == [("a", 9), ("b", 1), ("late", 1)]
    purge(outbox, reading.cursor)
    assert subject.copies() == []


def test_the_purge_goes_on_under_a_short_wait_timeout(subject: OutboxDatabase) -> None:
    reading, outbox = Reading(subject), subject.outbox()
    [(before,)] = subject.run("SELECT @@GLOBAL.wait_timeout")
    subject.run("SET GLOBAL wait_timeout = 1")
    try:
        for number in (1, 2):
            subject.commit(("a", number))
            reading.poll()
            purge(outbox, reading.cursor)
            assert subject.copies() == []
            with closing(Client(subject.url)) as idle:
                listed = f"SELECT 1 FROM information_schema.processlist WHERE id = {idle.id}"
                wait_until(lambda it=listed: not subject.run(it), what="an idle session is ended")
    finally:
        subject.run(f"SET GLOBAL wait_timeout = {before}")


@ON_MYSQL
@pytest.mark.slow
@pytest.mark.parametrize(("level", "waits"), [("REPEATABLE READ", True), ("READ COMMITTED", False)])
def test_a_rolled_back_insert_blocks_other_writers_except_under_read_committed(
    subject: OutboxDatabase, level: str, waits: bool
) -> None:
    """This is documented. The remaining gap lock is at the end of the outbox, not in the
    journal.
    """
    subject.commit(("m", 1))
    insert = "INSERT INTO events VALUES ('{}', 1, '1', 'a', 1)".format
    with closing(Client(subject.url)) as undoing, closing(Client(subject.url)) as other:
        undoing.execute(f"SET TRANSACTION ISOLATION LEVEL {level}")
        for statement in ("BEGIN", insert("b"), "SAVEPOINT s", insert("a"), "ROLLBACK TO s"):
            undoing.execute(statement)
        other.execute("SET innodb_lock_wait_timeout = 1")
        with pytest.raises(pymysql.Error, match="Lock wait") if waits else nullcontext():
            other.execute(insert("z"))


def _deletes(subject: MysqlSubject) -> bool:
    """Return whether a DELETE is running; it cannot finish until the lock is released."""
    listed = "SELECT 1 FROM information_schema.processlist WHERE db = DATABASE() AND info LIKE %s"
    return bool(subject.run(listed, "DELETE copied%"))


@pytest.mark.slow
@pytest.mark.timeout(1_200)
def test_a_million_events_pass_through_an_outbox_that_stays_small(subject: OutboxDatabase) -> None:
    first, *_, last = sizes(subject, rounds=50, rows=20_000, kept=5_000)
    assert last <= 1.5 * first
