"""`init` numbers the rows that predate the trigger while writers continue, and copies none."""

from contextlib import closing
from dataclasses import replace

import pytest

from bridge.errors import SetupError
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.verify import MysqlSource
from bridge.journals.mysql.setup import older_rows
from bridge.journals.ports.verify import RowState
from bridge.layouts import LAYOUTS
from tests.contracts.journal_subject import Reading
from tests.journals.mysql.subject import MysqlSubject
from tests.logs.capture import capture_logs
from tests.services.mysql import numbers

_ORDERED = replace(LAYOUTS["debezium-outbox"], id="n")


class _Outbox(MysqlSubject):
    def write(self, first, last):
        self.run(
            "INSERT INTO outbox SELECT n, UUID(), 'order', 'a', 't', n FROM"
            f" (SELECT seq + {first} - 1 AS n FROM {numbers(last - first + 1)}) AS counted"
        )

    def states(self, reading):
        with closing(MysqlSource(self.url, self.table, reading.cursor)) as source:
            return [row.state for row in sorted(source.rows())]


@pytest.fixture
def outbox(mysql_url, monkeypatch):
    monkeypatch.setattr("bridge.journals.mysql.setup.unnumbered_events.MAX_UNNUMBERED", 3)
    monkeypatch.setattr(older_rows, "_BLOCK_ROWS", 2)
    table = MysqlTable("debezium-outbox", "outbox", "outbox", None, _ORDERED)
    with closing(_Outbox(mysql_url, table)) as subject:
        subject.run(
            "CREATE TABLE outbox (n INT UNIQUE, id CHAR(36), aggregatetype TEXT,"
            " aggregateid VARCHAR(9), type TEXT, payload LONGTEXT)"
        )
        subject.write(1, 5)
        yield subject


def _values(rows):
    assert [row.sequence_nr for row in rows] == sorted({row.sequence_nr for row in rows})
    return [int(row.payload) for row in rows]


def test_a_large_table_is_listed_while_writers_continue(outbox, monkeypatch):
    """The first run is interrupted after one block."""

    def first_block(start):
        outbox.write(6, 6)  # it would wait for a lock
        yield from (start, start + 1)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(older_rows, "count", first_block)
        with pytest.raises(KeyboardInterrupt):
            outbox.installer().install(None)
    with pytest.raises(SetupError, match="has not listed all rows"):
        Reading(outbox)
    outbox.installer().install(None)
    outbox.write(7, 7)
    assert outbox.run("SELECT COUNT(*) FROM bridge_outbox") == ((2,),)
    reading = Reading(outbox)
    rows = reading.poll()
    assert _values(rows) == [1, 2, 3, 4, 5, 6, 7]
    assert outbox.states(reading) == [RowState.EXPECTED] * 7
    assert _values(reading.journal.read_entity("a", 4, rows[5].sequence_nr)[0]) == [4, 5, 6]


def test_a_large_table_needs_the_id_of_each_event(outbox):
    outbox.run("UPDATE outbox SET id = NULL WHERE n = 2")
    with pytest.raises(SetupError, match="whose id is NULL"):
        outbox.installer().install(None)


def test_start_now_copies_no_row_and_neither_does_a_repair(outbox):
    outbox.table = replace(outbox.table, columns=None)  # nothing orders the rows
    with capture_logs() as logs:
        outbox.installer("now").install(None)
    assert [line["event"] for line in logs] == ["backfill_order_unknown"]
    assert outbox.run("SELECT * FROM bridge_outbox") == ()
    reading = Reading(outbox, start="now")
    outbox.write(6, 6)
    assert _values(reading.poll()) == [6]
    assert outbox.states(reading) == [RowState.BEFORE_START] * 5 + [RowState.EXPECTED]
    outbox.run("DROP TRIGGER bridge_outbox_copy")
    outbox.write(7, 7)
    outbox.installer("now").install(None)
    assert outbox.run("SELECT payload FROM bridge_outbox ORDER BY ordering") == ((b"6",), (b"7",))


@pytest.mark.slow
def test_more_rows_than_are_copied_under_the_lock(outbox, monkeypatch):
    monkeypatch.undo()
    outbox.write(6, 60_000)
    outbox.installer().install(None)
    outbox.write(60_001, 60_001)
    assert _values(Reading(outbox).poll()) == list(range(1, 60_002))


def test_listed_rows_are_not_skipped_under_other_columns(outbox):
    outbox.installer().install(None)
    listed = outbox.table
    outbox.table = replace(listed, columns=replace(_ORDERED, persistence_id=("id",)))
    outbox.installer().install(None)
    with pytest.raises(SetupError, match="listed the existing rows by"):
        Reading(outbox)
    outbox.table = listed
    outbox.installer().install(None)
    assert _values(Reading(outbox).poll()) == [1, 2, 3, 4, 5]


def test_listed_rows_that_are_deleted_before_the_backfill_are_counted(outbox):
    outbox.installer().install(None)
    outbox.run("DELETE FROM outbox WHERE n IN (1, 5)")
    reading = Reading(outbox)
    page = reading.journal.read(reading.cursor.position, settle=False)
    assert (_values(page.rows), page.missing) == ([2, 3, 4], 2)
