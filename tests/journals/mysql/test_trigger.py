"""Odd values, column types and migrations on MariaDB and MySQL."""

import json
import re
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from bridge.core.model.limits import stand_in_id
from bridge.core.model.rows import JournalRow
from bridge.errors import OperatorError, SetupError
from bridge.journals.mysql.db.session import connect
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling import verify
from bridge.journals.mysql.polling.health import MysqlHealth
from bridge.journals.mysql.polling.outbox import MysqlOutbox
from bridge.journals.mysql.polling.verify import MysqlSource
from bridge.journals.shared.factories import SqlTarget
from bridge.layouts import THIRD_PARTY_LAYOUTS, TagColumn
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.contracts.outbox import purge
from tests.journals.mysql.foreign import DEBEZIUM, PEKKO
from tests.journals.mysql.subject import ON_MARIADB, Client, MysqlSubject
from tests.journals.mysql.test_outbox import OutboxDatabase
from tests.journals.outbox_trigger import (
    TriggerContract,
    TriggerSubject,
    assert_outdated,
    frozen_statements,
    reasons,
)
from tests.ops.verify.content_check import MAX_PAYLOAD
from tests.services import MysqlServer
from tests.services.mysql import database_of
from tests.waiting import wait_until

_UUID = "8f14e45f-ceea-167a-5a36-dedd4bea0000"


def _install_format_1(subject: MysqlSubject) -> None:
    is_mariadb = "MariaDB" in subject.run("SELECT VERSION()")[0][0]
    collation = "utf8mb4_nopad_bin" if is_mariadb else "utf8mb4_0900_bin"
    path = Path(__file__).parent / f"format_1/{subject.table.layout_name}.sql"
    for statement in frozen_statements(path):
        subject.run(statement.replace("{collation}", collation))


class LooseDatabase(OutboxDatabase, TriggerSubject):
    loose_table = (
        "CREATE TABLE events (persistence_id TEXT, sequence_nr BIGINT UNSIGNED, payload LONGTEXT,"
        " tags LONGBLOB, timestamp BIGINT UNSIGNED)"
    )
    # MariaDB stores an encoded surrogate; MySQL cuts the string there.
    odd_values = (
        (
            "'p#'",
            "NULL",
            "CONCAT(REPEAT('é', 300), #)",
            "CONCAT(#, REPEAT('x', 3000))",
            "CONCAT('#', x'eda080')",
            "CONCAT('#', x'00', ' ')",
        ),
        ("#", "NULL", "0", "9223372036854775807", "18446744073709551615"),
        ("'#'", "CONCAT('#', x'eda080')", "CONCAT(#, REPEAT('🙂', 20000))"),
        ("'a'", "NULL", "''", "x'ff00'", "x'eda080'", "REPEAT('t', 70000)"),
        ("#", "NULL", "0", "18446744073709551615"),
    )
    sql_mode = "TRADITIONAL"

    def repeated(self, size: int) -> str:
        return f"REPEAT('x', {size})"

    def insert(self, values: str) -> None:
        with closing(Client(self.url)) as client:
            client.execute("SET time_zone = '+05:30', div_precision_increment = 0, sql_mode = ''")
            client.execute("CREATE TEMPORARY TABLE made AS SELECT * FROM events LIMIT 0")
            client.execute(f"INSERT INTO made VALUES ({values})")
            client.execute("SELECT LAST_INSERT_ID(7)")
            client.execute(f"SET sql_mode = '{self.sql_mode}'")
            client.execute("INSERT INTO events SELECT * FROM made")
            assert client.execute("SHOW WARNINGS") == ()
            assert client.execute("SELECT LAST_INSERT_ID()") == ((7,),)

    def install_format_1(self) -> None:
        _install_format_1(self)

    def configure(self, **columns: Any) -> None:
        self.table = replace(
            self.table, columns=replace(THIRD_PARTY_LAYOUTS["actor-ts"], **columns)
        )

    def health(self) -> MysqlHealth:
        return MysqlHealth(SqlTarget((APP, NAME), self.url, self.table))

    def source(self, reading: Reading) -> verify.MysqlSource:
        return verify.MysqlSource(self.url, self.table, reading.cursor, MAX_PAYLOAD)

    def trigger_statement(self) -> str:
        return str(self.run("SHOW CREATE TRIGGER bridge_outbox_copy")[0][2])

    def before_and_after_init(self, values: str) -> list[JournalRow]:
        """Return a row as the backfill and as the outbox deliver it; `#` is its number."""
        for number in "12":
            self.insert(values.replace("#", number))
            self.installer().install(None)
        return Reading(self).poll()


@pytest.fixture
def subject(mysql_url: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[LooseDatabase]:
    monkeypatch.setattr("bridge.journals.mysql.polling.catalog_watch.IDLE_PERIOD_S", 0.0)
    with closing(LooseDatabase(mysql_url)) as made:
        yield made


class TestMysqlTrigger(TriggerContract):
    pass


@pytest.mark.parametrize(
    ("kind", "form", "value", "ms"),
    [
        ("DATETIME(6)", "time", "'1969-12-31 23:59:59.9996'", -1),
        ("DATETIME NOT NULL", "time", "'0000-00-00'", None),
        ("DATETIME", "time", "NULL", 0),
        ("TIMESTAMP(6) NULL", "time", "'1970-01-01 05:30:01.0029'", 1_002),
        ("TIMESTAMP NULL", "time", "'0000-00-00'", None),
        ("DOUBLE", "s", "1700000000.123", 1_700_000_000_123),
        ("DOUBLE", "s", "1e308", None),
        ("BIGINT", "s", "9223372036854775807", None),
    ],
)
def test_times_do_not_depend_on_the_session(
    subject: LooseDatabase, kind: str, form: str, value: str, ms: int | None
) -> None:
    subject.run(f"ALTER TABLE events MODIFY timestamp {kind}")
    subject.configure(time_format=form)
    subject.sql_mode = "STRICT_ALL_TABLES"
    rows = subject.before_and_after_init(f"'p', #, '1', 'a', {value}")
    assert [None if reasons([row])[0] else row.timestamp_ms for row in rows] == [ms, ms]


@pytest.mark.parametrize(
    ("kind", "value", "pid"),
    [
        ("BIGINT UNSIGNED", "18446744073709551615", "18446744073709551615"),
        ("INT", "-7", "-7"),
        ("BINARY(16)", f"x'{uuid.UUID(_UUID).hex}'", _UUID),
        ("ENUM('z', 'ä')", "'ä'", "ä"),
        ("VARCHAR(9) CHARACTER SET latin1", "'Köln'", "Köln"),
        ("VARCHAR(9) CHARACTER SET utf8mb3", "'€'", "€"),
    ],
)
def test_ids_of_common_types_are_strings(
    subject: LooseDatabase, kind: str, value: str, pid: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(verify, "BLOCK_ROWS", 1)
    subject.run(f"ALTER TABLE events MODIFY persistence_id {kind} NOT NULL")
    expected = [(pid, 1), (pid, 2)]
    assert keys(subject.before_and_after_init(f"{value}, #, '1', 'a', 1")) == expected
    reading = Reading(subject)
    assert keys(reading.journal.read_entity(pid, 1, 2)[0]) == expected
    with closing(subject.source(reading)) as source:
        assert [row.sequence_nr for row in source.rows_of([pid.encode()])] == [1, 2]


@ON_MARIADB
def test_an_id_of_type_uuid_is_a_string(subject: LooseDatabase) -> None:
    subject.run("ALTER TABLE events MODIFY persistence_id UUID NOT NULL")
    pid = str(uuid.uuid1())
    assert keys(subject.before_and_after_init(f"'{pid}', #, '1', 'a', 1")) == [(pid, 1), (pid, 2)]
    assert len(Reading(subject).journal.read_entity(pid, 1, 2)[0]) == 2


def test_a_long_id_has_one_stand_in(subject: LooseDatabase) -> None:
    subject.loosen()
    rows = subject.before_and_after_init("REPEAT('é', 2000), #, '1', 'a', 1")
    assert keys(rows) == [(stand_in_id("é".encode() * 2_000), number) for number in (1, 2)]


@pytest.mark.parametrize(
    ("value", "reason"),
    [("''", None), ("'null'", None), ("'{\"a'", "cannot be read"), ("x'7bff7d'", "cannot be read")],
)
def test_json_is_parsed_by_the_relay(
    subject: LooseDatabase, value: str, reason: str | None
) -> None:
    subject.loosen()
    tags = TagColumn("tags", path="$.tags")
    subject.configure(tags=tags, metadata="tags", headers=("sequence_nr",))
    found = reasons(subject.before_and_after_init(f"'p', #, '1', {value}, 1"))
    assert [one and reason and reason in one for one in found] == [reason and True] * 2


def test_columns_that_can_lose_data_are_warned_of(subject: LooseDatabase) -> None:
    subject.loosen()
    subject.run("ALTER TABLE events MODIFY payload TEXT CHARSET latin1, MODIFY timestamp FLOAT")
    subject.configure(time_format="s")
    subject.installer().install(None)
    found = str(subject.installer().inspect().warnings)
    assert all(part in found for part in ("is FLOAT", "set latin1", "more than 255 characters"))


def test_a_renamed_column_fails_no_insert_and_loses_nothing(subject: LooseDatabase) -> None:
    subject.installer().install(None)
    reading = Reading(subject)
    reading.poll()
    subject.run("ALTER TABLE events RENAME COLUMN tags TO labels")
    subject.insert("'p', 1, 'kept', 'a', 1")
    assert subject.run("SELECT event_type, payload FROM bridge_outbox") == (("p", b"kept"),)
    with pytest.raises(SetupError, match="column tags: no such column"):
        reading.page()
    subject.configure(tags=TagColumn("labels", "commas"))
    subject.installer().install(None)
    subject.insert("'p', 2, '1', 'a', 1")
    with pytest.raises(OperatorError, match="could not copy rows"):
        reading.restart()
    assert keys(Reading(subject).poll()) == [("p", 1), ("p", 2)]


def test_a_rebuilt_or_widened_table_stops_no_relay(subject: LooseDatabase) -> None:
    subject.installer().install(None)
    reading = Reading(subject)
    subject.run("ALTER TABLE events MODIFY persistence_id VARCHAR(300), ALGORITHM = COPY")
    subject.run("OPTIMIZE TABLE events, bridge_outbox")
    subject.commit(("p", 1))
    assert keys(reading.poll()) == [("p", 1)]


def test_an_emptied_outbox_is_noticed_by_the_next_page(subject: LooseDatabase) -> None:
    subject.installer().install(None)
    reading = Reading(subject)
    subject.commit(("p", 1))
    reading.poll()
    subject.run("TRUNCATE bridge_outbox")
    subject.commit(("p", 2), ("p", 3))
    with pytest.raises(OperatorError, match="reused"):
        reading.page()


def test_format_1_is_migrated_under_a_writer(subject: LooseDatabase) -> None:
    subject.install_format_1()
    done, written = Event(), list[int]()

    def write() -> None:
        while not done.is_set():
            subject.commit(("p", len(written) + 1))
            written.append(len(written) + 1)

    def await_writes() -> None:
        enough = len(written) + 3
        wait_until(lambda: len(written) >= enough, what="writes")

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            await_writes()
            subject.installer().install(None)
            await_writes()
        finally:
            done.set()
        writing.result()
    assert keys(Reading(subject).poll()) == [("p", number) for number in written]


def test_a_null_tag_fails_no_insert(mysql_url: str) -> None:
    with closing(MysqlSubject(mysql_url, MysqlTable(PEKKO.name, "outbox", "event_journal"))) as one:
        one.run(PEKKO.tables[0])
        one.run("CREATE TABLE event_tag (event_id BIGINT, tag TEXT)")
        one.installer().install(None)
        one.run(PEKKO.inserts[0] % {"pid": 1, "nr": 1, "ms": 1, "type": 1, "payload": 1})
        one.run("INSERT INTO event_tag VALUES (1, NULL), (NULL, 'x'), (1, 'a')")
        assert [row.tags for row in Reading(one).poll()] == [("a",)]


def test_time_limits_of_statements_are_lifted(mysql: MysqlServer, mysql_url: str) -> None:
    limit = "max_statement_time = 0.2" if mysql.is_mariadb else "max_execution_time = 200"
    options = f"ssl_disabled=true&init_command=SET {limit}"
    url = f"mysql+pymysql://root@127.0.0.1:{mysql.port}/{database_of(mysql_url)}?{options}"
    with connect(url, "testing") as session:
        assert session.value("SELECT SLEEP(0.3)") == 0


class _OutboxTable(MysqlSubject):
    """Debezium's table, with an id and a payload for each number."""

    def __init__(self, url: str) -> None:
        super().__init__(url, MysqlTable(DEBEZIUM.name, "outbox", "outbox"))
        self.run(DEBEZIUM.tables[0])

    def write(self, *numbers: int, pid: str = "a") -> None:
        for n in numbers:
            values = (uuid.UUID(int=9 - n).bytes, pid, json.dumps(n))
            self.run("INSERT INTO outbox VALUES (%s, 'order', %s, 'T', %s)", *values)

    def purge_in_format_1(self) -> None:
        """Purge all copies as a relay of that format did, which kept only their numbers."""
        numbers = "SELECT persistence_id, sequence_nr, sequence_nr FROM bridge_outbox"
        self.run(f"INSERT INTO bridge_purged {numbers}")
        self.run("DELETE FROM bridge_outbox")

    def relayed(self, reading: Reading) -> list[tuple[int, int]]:
        """Return the payload and sequence number of new events, and purge their copies."""
        rows = reading.poll()
        reader = (self.app, NAME)
        outbox = MysqlOutbox(SqlTarget(reader, self.url, self.table))
        with closing(outbox):
            if outbox.checkpoint() is not None:  # the outbox may be empty
                purge(outbox, reading.cursor)
        return [(int(row.payload or 0), row.sequence_nr) for row in rows]


@pytest.fixture
def outbox_table(mysql_url: str) -> Iterator[_OutboxTable]:
    with closing(_OutboxTable(mysql_url)) as made:
        yield made


def test_a_row_without_a_number_is_one_event_for_every_app(outbox_table: _OutboxTable) -> None:
    outbox_table.write(1)
    outbox_table.installer().install(None)
    outbox_table.write(2, 3)
    reading = Reading(outbox_table)
    first = outbox_table.relayed(reading)
    outbox_table.run("DELETE FROM outbox")
    outbox_table.write(3, 1, 4, 4)
    first += outbox_table.relayed(reading)
    assert [payload for payload, _ in first] == [1, 2, 3, 4]
    outbox_table.run("DELETE FROM outbox WHERE payload = 4 LIMIT 1")
    outbox_table.app = "another"
    assert outbox_table.relayed(Reading(outbox_table)) == [first[0], *first[2:]]
    assert keys(reading.journal.read_entity("a", 3, 3)[0]) == [("a", 3)]


def test_rows_that_a_lost_trigger_missed_get_numbers(outbox_table: _OutboxTable) -> None:
    outbox_table.installer().install(None)
    outbox_table.write(1)
    outbox_table.relayed(Reading(outbox_table))
    outbox_table.run("DROP TRIGGER bridge_outbox_copy")
    outbox_table.write(2)
    outbox_table.installer().install(None)
    outbox_table.write(3)
    assert outbox_table.relayed(Reading(outbox_table)) == [(1, 1), (2, 2), (3, 3)]


def test_numbers_continue_after_the_keys_were_dropped(outbox_table: _OutboxTable) -> None:
    outbox_table.installer().install(None)
    outbox_table.write(1)
    reading = Reading(outbox_table)
    outbox_table.relayed(reading)
    outbox_table.run("DROP TABLE bridge_keys")
    outbox_table.installer().install(None)
    outbox_table.write(2)
    with pytest.raises(OperatorError, match="bridge_keys does not exist"):
        reading.restart()
    assert outbox_table.relayed(Reading(outbox_table)) == [(2, 2)]


def test_copies_of_format_1_get_keys_and_purged_ones_are_reported(
    outbox_table: _OutboxTable,
) -> None:
    _install_format_1(outbox_table)
    outbox_table.write(1)
    outbox_table.purge_in_format_1()
    outbox_table.write(2)
    assert_outdated(outbox_table)
    outbox_table.installer().install(None)
    outbox_table.write(2, 3)
    assert [payload for payload, _ in outbox_table.relayed(Reading(outbox_table))] == [2, 3]
    assert "does not publish them" in str(outbox_table.installer().inspect().warnings)
    outbox_table.run("DELETE FROM outbox WHERE payload = 1")
    outbox_table.installer().install(None)
    assert "does not publish them" not in str(outbox_table.installer().inspect().warnings)


def test_numbers_continue_after_an_upgrade_of_an_empty_outbox(outbox_table: _OutboxTable) -> None:
    _install_format_1(outbox_table)
    outbox_table.write(1, 2)
    outbox_table.purge_in_format_1()
    outbox_table.installer().install(None)
    outbox_table.write(3)
    assert outbox_table.relayed(Reading(outbox_table)) == [(3, 3)]


def test_a_trigger_of_format_3_is_replaced_by_one_that_notes_repeated_rows(
    outbox_table: _OutboxTable,
) -> None:
    installer = outbox_table.installer()
    (create,) = (one for one in installer.plan(None) if one.startswith("CREATE TRIGGER"))
    installer.install(None)
    format_3 = re.sub(
        r"BEGIN\s+DECLARE bridge_repeated.*?earlier event'\);\s+END",
        "BEGIN END",
        create,
        flags=re.S,
    )
    outbox_table.run("DROP TRIGGER bridge_outbox_copy")
    outbox_table.run("DELETE FROM bridge_state WHERE `key` LIKE 'triggers %%'")
    outbox_table.run(format_3.replace("%", "%%"))
    outbox_table.write(1)
    assert_outdated(outbox_table)

    installer.install(None)
    unchecked = "SELECT value FROM bridge_state WHERE `key` = 'repeats_unchecked'"
    assert list(outbox_table.run(unchecked)) == [("1",)]
    reading = Reading(outbox_table)
    assert outbox_table.relayed(reading) == [(1, 1)]
    outbox_table.write(1, 1, 2)
    with closing(MysqlSource(outbox_table.url, outbox_table.table, None)) as source:
        assert {row.persistence_id for row in source.rows()} == {b"a"}
    page = reading.page()
    assert ([row.payload for row in page.rows], page.repeated) == ([b"2"], [("a", 1), ("a", 1)])
    reading.restart()
    assert {pid for pid, _ in reading.recent} == {"a"}
