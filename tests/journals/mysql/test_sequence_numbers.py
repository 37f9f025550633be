"""Reused ids, and rows that a crash could roll back, never go unnoticed."""

from collections.abc import Callable
from contextlib import closing
from unittest.mock import patch

import pytest

from bridge.core.model.id_ranges import IdRanges
from bridge.errors import OperatorError, SetupError
from bridge.journals.mysql.polling.gaps import MAX_INLINE_GAPS
from tests.contracts.journal_subject import WIDE, Reading, keys
from tests.journals.mysql.subject import BRIDGE, ON_MARIADB, ON_MYSQL, MysqlSubject
from tests.services import MysqlFactory, MysqlServer
from tests.services.mysql import numbers
from tests.services.ports import reserve_port
from tests.waiting import wait_until

_FIVE = [("p", nr) for nr in range(1, 6)]


def _empty(subject: MysqlSubject) -> None:
    subject.run("TRUNCATE bridge_events")


def _renumber(subject: MysqlSubject) -> None:
    subject.run("DELETE FROM bridge_events")
    subject.run("ALTER TABLE bridge_events AUTO_INCREMENT = 1")


@pytest.mark.parametrize("reset", [_empty, _renumber])
@pytest.mark.parametrize("rows", [3, 9])
def test_reused_ids_stop_the_relay(
    ours: MysqlSubject, reset: Callable[[MysqlSubject], None], rows: int
) -> None:
    """Three rows are below the cursor, and could never be read; of nine only four would be."""
    reading = Reading(ours)
    ours.commit(*_FIVE)
    assert keys(reading.poll()) == _FIVE
    if rows > len(_FIVE):
        reading.renew_witness()  # from here on it knows which events had the newest ids
    reset(ours)
    ours.commit(*(("q", nr) for nr in range(1, rows + 1)))
    expected = "reused" if rows > len(_FIVE) else "ids go up to 3"
    with pytest.raises(OperatorError, match=expected):
        reading.restart()
    reset_reader = Reading(ours)
    reset_reader.restart()
    assert len(reset_reader.poll()) == rows


def test_deleted_rows_do_not_stop_the_relay(ours: MysqlSubject) -> None:
    reading = Reading(ours)
    ours.commit(*_FIVE)
    reading.poll()
    reading.renew_witness()
    ours.run("DELETE FROM bridge_events")
    reading.restart()
    ours.commit(("q", 1))
    assert keys(reading.poll()) == [("q", 1)]


@pytest.mark.parametrize("ranges", [0, 5, MAX_INLINE_GAPS, 5 * MAX_INLINE_GAPS])
def test_a_poll_reads_few_rows_however_long_the_journal_is(ours: MysqlSubject, ranges: int) -> None:
    rows = 20_000
    ours.run(
        "INSERT INTO bridge_events (ordering, persistence_id, sequence_nr, event_type, payload,"
        " timestamp_ms) SELECT 2 * seq, 'p', seq, 'Done', '{}', 1 FROM " + numbers(rows)
    )
    missing = IdRanges.of([2 * (1 + n * rows // (ranges + 1)) + 1 for n in range(ranges)])
    with closing(ours.database()) as database:
        database.connect()

        def examines_few() -> bool:
            before = ours.rows_examined()
            assert database.read(2 * rows - 2, missing, WIDE)[0][0].sequence_nr == rows
            return ours.rows_examined() - before < rows // 4

        wait_until(examines_few, what="a poll while nobody else reads much")


@pytest.fixture
def rarely_flushing(shared_mysql: Callable[..., MysqlServer], mysql_product: str) -> MysqlServer:
    """A dedicated server that flushes as rarely as a relay tolerates."""
    settings = {
        "innodb-flush-log-at-trx-commit": "0" if mysql_product == "mariadb" else "1",
        "sync-binlog": "0",
        "loose-gtid-mode": "OFF",  # MySQL's default
        "innodb-flush-log-at-timeout": "3",
        "binlog-format": "STATEMENT",
    }
    return shared_mysql(mysql_product, **settings)


def test_delivered_rows_survive_a_crash_of_a_server_that_does_not_flush_commits(
    rarely_flushing: MysqlServer,
) -> None:
    subject = MysqlSubject(rarely_flushing.create_database(), BRIDGE)
    subject.installer().install(None)
    reading = Reading(subject)
    for page in (_FIVE[:2], _FIVE[2:]):  # after a forced flush, the barrier skips its first wait
        subject.commit(*page)
        assert keys(reading.poll()) == page
    rarely_flushing.kill()
    rarely_flushing.start()
    assert subject.run("SELECT COUNT(*) FROM bridge_events") == ((5,),)
    reading.restart()
    subject.commit(("q", 1))
    assert keys(reading.poll()) == [("q", 1)]
    subject.close()


@ON_MYSQL
@pytest.mark.slow
def test_mysql_that_does_not_flush_commits_is_refused(rarely_flushing: MysqlServer) -> None:
    subject = MysqlSubject(rarely_flushing.create_database(), BRIDGE)
    subject.installer().install(None)
    rarely_flushing.run("SET GLOBAL innodb_flush_log_at_trx_commit = 2")
    try:
        with pytest.raises(SetupError, match="does not report its flushed LSN"):
            Reading(subject)
    finally:
        rarely_flushing.run("SET GLOBAL innodb_flush_log_at_trx_commit = 1")


def test_a_relay_with_start_now_survives_a_server_restart(rarely_flushing: MysqlServer) -> None:
    """The statement reserves seven ids for five rows; after a restart, ids continue after the
    fifth.
    """
    subject = MysqlSubject(rarely_flushing.create_database(), BRIDGE)
    subject.installer().install(None)
    subject.run(
        "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, timestamp_ms)"
        " SELECT 'p', seq, 'Done', '{}', 1 FROM " + numbers(5)
    )
    reading = Reading(subject, start="now")
    rarely_flushing.stop()
    rarely_flushing.start()
    reading.restart()
    subject.commit(("q", 1))
    page = reading.page()
    assert (keys(page.rows), page.late) == ([("q", 1)], ())
    subject.close()


def test_a_server_that_replicates_from_another_is_refused(logging_mysql: MysqlServer) -> None:
    subject = MysqlSubject(logging_mysql.create_database(), BRIDGE)
    subject.installer().install(None)
    logging_mysql.follow(port=1)
    try:
        with pytest.raises(SetupError, match="is a replica"):
            Reading(subject)
    finally:  # other tests use the server, too
        logging_mysql.promote()


def test_ids_in_steps_are_read_and_warned_of(rarely_flushing: MysqlServer) -> None:
    subject = MysqlSubject(rarely_flushing.create_database(), BRIDGE)
    subject.installer().install(None)
    rarely_flushing.run("SET GLOBAL auto_increment_increment = 3")
    try:
        reading = Reading(subject)
        subject.commit(*_FIVE)
        assert keys(reading.poll()) == _FIVE
        warnings = subject.installer().inspect().warnings
        assert any("auto_increment_increment is 3" in finding.what for finding in warnings)
    finally:
        rarely_flushing.run("SET GLOBAL auto_increment_increment = 1")
        subject.close()


@ON_MYSQL
@pytest.mark.slow
def test_a_member_of_a_replication_group_is_refused(private_mysql: MysqlFactory) -> None:
    server = private_mysql({"plugin-load-add": "group_replication.so"})
    subject = MysqlSubject(server.create_database(), BRIDGE)
    subject.installer().install(None)
    for setting in (
        "group_name = UUID()",
        "communication_stack = MYSQL",
        f"local_address = '127.0.0.1:{server.port}'",
        "single_primary_mode = OFF",
        "bootstrap_group = ON",
    ):
        server.run(f"SET GLOBAL group_replication_{setting}")
    server.run("START GROUP_REPLICATION USER = 'root'")
    with pytest.raises(SetupError, match="is a replica"):
        Reading(subject)


@ON_MARIADB
def test_a_node_of_a_galera_cluster_is_refused(private_mysql: MysqlFactory) -> None:
    port = reserve_port()
    try:
        cluster = {
            "wsrep-on": "ON",
            "wsrep-provider": "/usr/lib/galera/libgalera_smm.so",
            "wsrep-cluster-address": "gcomm://",
            "wsrep-provider-options": f"gmcast.listen_addr=tcp://127.0.0.1:{port.number}",
            "wsrep-node-address": "127.0.0.1",
            "innodb-autoinc-lock-mode": "2",
        }
        server = private_mysql(cluster)
        ready = "SHOW STATUS LIKE 'wsrep_ready'"
        wait_until(lambda: server.run(ready) == (("wsrep_ready", "ON"),), what="a ready node")
        subject = MysqlSubject(server.create_database(), BRIDGE)
        with pytest.raises(SetupError, match="Galera"):
            subject.installer().install(None)
        # As if the server had joined the cluster after `init`.
        with patch("bridge.journals.mysql.setup.installer.check_primary", lambda _: ()):
            subject.installer().install(None)
        with pytest.raises(SetupError, match="Galera"):
            Reading(subject)
        subject.close()
    finally:
        port.release()
