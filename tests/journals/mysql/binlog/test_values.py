"""Rows of the binary log are decoded as a query would return them, whatever else the table has."""

import tracemalloc
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace

import pytest

from bridge.core.model.limits import EventLimits
from bridge.errors import OperatorError, SetupError
from bridge.journals.mysql.binlog.verify import BinlogSource
from tests.contracts.journal_subject import WIDE, Reading, keys
from tests.journals.mysql.subject import ACTOR_TS_LOG, ON_MARIADB
from tests.journals.mysql.test_trigger import LooseDatabase
from tests.journals.outbox_trigger import odd_rows, reasons
from tests.ops.verify.content_check import MAX_PAYLOAD, require_same_content
from tests.services import MysqlServer

_OTHER_COLUMNS = {
    "YEAR": "2024",
    "BIT(11)": "5",
    "DECIMAL(21, 4) UNSIGNED": "1.5",
    "FLOAT": "1",
    "DOUBLE": "1",
    "MEDIUMINT": "1",
    "DATE": "'2024-01-01'",
    "TIME(3)": "'01:00'",
    "DATETIME(5)": "'2024-01-01'",
    "TIMESTAMP(1) NULL": "'2024-01-01'",
    "SET('a', 'b')": "'a,b'",
    "ENUM('a', 'b')": "'b'",
    "POINT": "POINT(1, 2)",
    "JSON": "'[1]'",
    "CHAR(200)": "'x'",
    "VARCHAR(9) CHARACTER SET utf16": "'x'",
    "TINYBLOB": "'x'",
}


@pytest.fixture
def subject(logged_url: str) -> Iterator[LooseDatabase]:
    with closing(LooseDatabase(logged_url)) as made:
        made.table = ACTOR_TS_LOG
        yield made


def test_any_value_is_delivered_as_the_table_has_it(subject: LooseDatabase) -> None:
    subject.loosen()
    written = odd_rows(subject.odd_values, 80)
    for number, values in enumerate(written):
        if number == 40:
            subject.installer().install(None)
        subject.insert(values)
    reading = Reading(subject)
    rows = reading.poll()
    assert len(set(keys(rows))) == len(rows) == len(written)
    for row in rows:
        [again], _ = reading.journal.read_entity(row[0], row[1], row[1])
        assert (again[:3], again[4]) == (row[:3], row[4])
    with closing(subject.health()) as health:
        assert "a" in health.tags(100, 100)
    with closing(BinlogSource(subject.url, subject.table, reading.cursor, MAX_PAYLOAD)) as source:
        require_same_content(source, rows)


def test_other_columns_of_any_type_are_skipped(subject: LooseDatabase) -> None:
    added = (f"ADD c{n} {kind} FIRST" for n, kind in enumerate(_OTHER_COLUMNS))
    subject.run(f"ALTER TABLE events {', '.join(added)}, MODIFY tags ENUM('x', 'ü') CHARSET latin1")
    subject.run("ALTER TABLE events MODIFY payload TEXT CHARSET latin1")
    subject.run("ALTER TABLE events MODIFY persistence_id BINARY(16)")
    subject.installer().install(None)
    others = ", ".join(reversed(_OTHER_COLUMNS.values()))
    subject.run(f"INSERT INTO events VALUES ({others}, x'01', 1, 'é', 'ü', -7)")
    [row] = Reading(subject).poll()
    assert row[:5] == ("01000000-0000-0000-0000-000000000000", 1, "é".encode(), ("ü",), -7)


@ON_MARIADB
def test_compressed_columns_are_read(subject: LooseDatabase) -> None:
    subject.run("ALTER TABLE events MODIFY payload LONGTEXT COMPRESSED")
    subject.run("ALTER TABLE events MODIFY tags VARCHAR(255) COMPRESSED CHARSET latin1")
    subject.installer().install(None)
    for size in (0, 1, 200):
        subject.insert(f"'p', {size}, REPEAT('é', {size}), REPEAT('ü', {size}), 1")
    assert [(row.payload, "".join(row.tags)) for row in Reading(subject).poll()] == [
        ("é".encode() * size, "ü" * size) for size in (0, 1, 200)
    ]


def test_a_column_that_cannot_be_decoded_is_named(subject: LooseDatabase) -> None:
    subject.installer().install(None)
    reading = Reading(subject, start="now")
    subject.run("ALTER TABLE events MODIFY tags SET('a')")
    subject.commit(("p", 1))
    with pytest.raises(SetupError, match="column tags is SET"):
        subject.installer().install(None)
    with pytest.raises((OperatorError, SetupError), match="column tags is SET"):
        reading.poll()


def test_a_value_over_its_limit_is_not_held(subject: LooseDatabase) -> None:
    subject.run("CREATE TABLE others LIKE events")
    subject.installer().install(None)
    for table in ("others", "events"):  # larger than a frame of the protocol
        subject.run(f"INSERT INTO {table} VALUES ('a', 1, REPEAT('x', 16777216), 'a', 1)")
    subject.commit(("b", 1))
    subject.run("FLUSH BINARY LOGS")  # MariaDB's BINLOG_GTID_POS fails in a file with such rows
    reading = Reading(subject, replace(WIDE, event=EventLimits(payload_bytes=1_000)))
    tracemalloc.start()
    try:
        rows = reading.poll()
        assert tracemalloc.get_traced_memory()[1] < 6_000_000
    finally:
        tracemalloc.stop()
    assert [(row[0], row.tags) for row in rows] == [("a", ("a",)), ("b", ("a",))]
    assert "payload of 16777216 bytes" in str(reasons(rows))


def test_a_setting_that_changes_stops_a_running_relay(
    subject: LooseDatabase, logging_mysql: MysqlServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.journals.mysql.binlog.journal.CHECK_PERIOD_S", 0.0)
    subject.installer().install(None)
    reading = Reading(subject, start="now")
    logging_mysql.run("SET GLOBAL binlog_row_metadata = MINIMAL")
    try:
        with pytest.raises(SetupError, match="binlog_row_metadata"):
            reading.page()
        subject.commit(("p", 1))
    finally:
        logging_mysql.run("SET GLOBAL binlog_row_metadata = FULL")
    with pytest.raises(OperatorError, match="binlog_row_metadata"):
        reading.poll()
