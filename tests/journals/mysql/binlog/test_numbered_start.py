"""Each row without a sequence number comes from either the backfill or the log."""

from contextlib import closing
from dataclasses import replace

import pytest

from bridge.errors import OperatorError
from bridge.journals.mysql.binlog.setup import start
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.journal import PageLimits
from bridge.layouts import LAYOUTS
from tests.contracts.journal_subject import APP, NAME, Reading
from tests.journals.mysql.subject import ON_MYSQL, MysqlSubject


class _Outbox(MysqlSubject):
    def write(self, value, *, delete=False):
        self.run("INSERT INTO outbox VALUES (%s, UUID(), 'order', 'a', 't', %s)", value, str(value))
        if delete:
            self.run("DELETE FROM outbox WHERE n = %s", value)


@pytest.fixture
def outbox(logged_url):
    layout = replace(LAYOUTS["debezium-outbox"], id="n")
    table = MysqlTable("debezium-outbox", None, "outbox", (APP, NAME), layout)
    with closing(_Outbox(logged_url, table)) as subject:
        subject.run(
            "CREATE TABLE outbox (n INT PRIMARY KEY, id CHAR(36), aggregatetype TEXT,"
            " aggregateid TEXT, type TEXT, payload JSON)"
        )
        subject.write(1)
        yield subject


def _values(rows):
    return [int(row.payload) for row in rows]


@ON_MYSQL
def test_rows_that_are_committed_around_the_snapshot_arrive_once(outbox, monkeypatch):
    values = iter((2, 4))

    def write(_):
        """This runs just before the snapshot, and just after it."""
        outbox.write(value := next(values))
        outbox.write(value + 1, delete=True)

    def end_after_more_rows(session, end=start.end_at_snapshot):
        outbox.write(10)
        outbox.write(11, delete=True)
        return end(session)

    monkeypatch.setattr(start, "_require_none_prepared", write)
    monkeypatch.setattr(start, "end_at_snapshot", end_after_more_rows)
    outbox.installer().install(None)
    assert _values(Reading(outbox).poll()) == [1, 2, 3, 10, 11, 4, 5]


def test_init_changes_nothing_for_a_running_cursor(outbox, logging_mysql):
    outbox.installer().install(None)
    reading = Reading(outbox)
    logging_mysql.run("FLUSH BINARY LOGS")
    outbox.write(2)
    [_, second] = reading.poll()
    reading.journal.close()
    logging_mysql.purge_log()
    outbox.write(3, delete=True)
    listed = outbox.run("SELECT * FROM bridge_before")
    outbox.installer().install(None)
    assert outbox.run("SELECT * FROM bridge_before") == listed
    reading.restart()
    assert [row[1:3] for row in reading.poll()] == [(second.sequence_nr + 1, b"3")]


@pytest.mark.parametrize(("begin", "expected"), [("beginning", [1]), ("now", [])])
def test_a_new_start_keeps_the_log_that_the_server_still_has(
    outbox, logging_mysql, begin, expected
):
    outbox.installer(begin).install(None)
    outbox.write(2)
    logging_mysql.purge_log()
    outbox.write(3, delete=True)
    outbox.write(4)
    with pytest.raises(OperatorError, match="binary log"):
        Reading(outbox, start=begin)
    outbox.installer(begin).install(None)
    assert _values(Reading(outbox, start=begin).poll()) == [*expected, 2, 3, 4]


def test_numbers_are_not_used_again_after_a_restore(outbox):
    outbox.installer().install(None)
    outbox.save_copy()
    reading = Reading(outbox)
    outbox.write(2, delete=True)
    highest = reading.poll()[-1].sequence_nr
    outbox.restore_copy()
    with pytest.raises(OperatorError):
        reading.restart()
    with pytest.raises(OperatorError, match="start position in the binary log cannot be used"):
        Reading(outbox)
    outbox.installer().install(None)
    with pytest.raises(OperatorError):
        reading.restart()  # the old cursor does not spoil the new start
    rows = Reading(outbox).poll()
    assert (_values(rows), rows[0].sequence_nr > highest) == ([1, 2], True)


def test_a_backfill_that_is_replaced_stops_its_reader(outbox):
    outbox.write(2)
    outbox.installer().install(None)
    reading = Reading(outbox, PageLimits(1, 1_000))
    assert _values(reading.page().rows) == [1]
    outbox.run("DELETE FROM bridge_state WHERE `key` = 'binlog_began'")
    outbox.installer().install(None)
    for action in (reading.page, reading.restart):
        with pytest.raises(OperatorError, match="during"):
            action()
