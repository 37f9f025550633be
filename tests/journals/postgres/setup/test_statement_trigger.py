"""`trigger: statement` writes the row trigger's copies, and is refused where it could not."""

import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

import psycopg
import pytest
from psycopg import sql

from bridge.errors import OperatorError, SetupError
from bridge.journals.postgres.db.table import JournalTable, TriggerLevel
from bridge.layouts import LAYOUTS
from tests.contracts.journal_subject import Reading, keys
from tests.integration.libraries.tables import TABLES
from tests.journals.dumps import schema_dump
from tests.journals.postgres.application import (
    DEBEZIUM,
    EVENTS,
    MARTEN,
    Application,
    MakeApplication,
    payloads,
)
from tests.services import PostgresServer
from tests.waiting import wait_until

LEVELS: tuple[TriggerLevel, ...] = ("row", "statement")
KEYLESS = EVENTS.replace("UNIQUE (", "UNIQUE (id, ")
ADD = "INSERT INTO events VALUES "
ATTACH = """
CREATE TABLE parent (LIKE events) PARTITION BY LIST (tags);
ALTER TABLE parent ATTACH PARTITION events DEFAULT"""
FOLLOW_UP = """
CREATE FUNCTION follow_up() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER {} AFTER INSERT ON events FOR EACH {} EXECUTE FUNCTION follow_up()"""
HAZARDS = {
    ATTACH: "is a partition or child of",
    "CREATE TABLE parent (); ALTER TABLE events INHERIT parent": "is a partition or child of",
    FOLLOW_UP.format("later", "ROW"): "trigger later on public.events fires before",
    FOLLOW_UP.format("audit", "STATEMENT"): "trigger audit on public.events fires before",
}


def switch(app: Application, level: TriggerLevel) -> None:
    app.table = replace(app.table, trigger=level)
    app.init()


def insert(*numbers: int) -> str:
    return ADD + ", ".join(f"('a', {nr}, '{nr}', 't', {nr})" for nr in numbers)


def copies(app: Application) -> list[tuple[Any, ...]]:
    return app.run("SELECT to_jsonb(o) - 'txid' FROM bridge_outbox AS o ORDER BY ordering")


@pytest.fixture
def other_url(postgres: PostgresServer) -> Iterator[str]:
    url = postgres.create_database()
    yield url
    postgres.drop_database(url)


class Pair:
    """The same table in two databases, one with each trigger."""

    def __init__(
        self, make: MakeApplication, url: str, ddl: str, layout: str = "actor-ts", **columns: object
    ) -> None:
        self.apps = [make(ddl, layout, "outbox", **at, **columns) for at in ({}, {"url": url})]
        self.init(**columns)

    def init(self, **columns: object) -> None:
        for app, level in zip(self.apps, LEVELS, strict=True):
            app.configure(**columns)
            switch(app, level)

    def run(self, statement: str) -> None:
        for app in self.apps:
            app.run(statement)

    def same_copies(self) -> int:
        """Compare all columns but the transaction id, and return the number of copies."""
        by_row, by_statement = map(copies, self.apps)
        assert by_statement == by_row
        return len(by_row)


@pytest.mark.parametrize(
    "isolation", ["read committed", pytest.param("repeatable read", marks=pytest.mark.slow)]
)
def test_both_triggers_write_the_same_copies(
    application: MakeApplication, other_url: str, isolation: str
) -> None:
    pair = Pair(application, other_url, KEYLESS)
    pair.run(f"SET default_transaction_isolation = '{isolation}'")
    added = {
        insert(3, 1, 2): 3,
        "INSERT INTO events SELECT * FROM events WHERE false": 0,
        ADD + "('b', 1, NULL, NULL, NULL), ('b', 2, '', '', 0)": 2,
        ADD + "('c', 1, '', 't', 1), (NULL, 1, '', 't', 1), ('c', 2, '', 't', 1)": 3,
        ADD + "('d', 1, '', 't', 1), ('d', NULL, '', 't', 1)": 2,
        ADD + "(repeat('é', 3000), 1, '', 't', 1), ('e', 1, '', 't', 1)": 2,
        insert(4, 1, 5, 5): 2,
        ADD + "('f', 1, 'x', 't', 1), ('a', 1, 'other', 't', 1), ('f', 1, 'y', 't', 1),"
        " ('f', 2, '', 't', 1)": 4,
        ADD + "('g', 1, '', 't', 1, 1), ('g', 2, '', 't', 1, 900) ON CONFLICT DO NOTHING": 1,
        ADD + "('h', 1, '', 't', 1, 1), ('h', 2, '', 't', 1, 901)"
        " ON CONFLICT (id) DO UPDATE SET tags = 'u'": 1,
        f"WITH one AS ({insert(7, 6)} RETURNING 1), two AS ({insert(9)}) {insert(8)}": 4,
        f"BEGIN; {insert(10)}; SAVEPOINT s; {insert(11, 12)}; ROLLBACK TO s; COMMIT": 1,
        f"SET session_replication_role = replica; {insert(13, 14)}": 2,
        "SET work_mem = '64kB'; INSERT INTO events SELECT 'many', n, repeat(md5(n::text), 9), 't',"
        " 1 FROM generate_series(1, 500) AS n ORDER BY md5(n::text)": 500,
    }
    if pair.apps[0].conn.info.server_version >= 150_000:
        added[
            "MERGE INTO events USING generate_series(13, 16) AS n"
            " ON (persistence_id, sequence_nr) = ('a', n) WHEN MATCHED THEN UPDATE SET tags = 'u'"
            " WHEN NOT MATCHED THEN INSERT VALUES ('a', n, '', 't', 1)"
        ] = 2
    total = 0
    for statement, count in added.items():
        pair.run(statement)
        total += count
        assert pair.same_copies() == total, statement
    for app in pair.apps:
        with app.conn.cursor().copy("COPY events FROM STDIN") as copy:
            copy.write("i\t2\tx\tt\t1\t2001\ni\t1\t\\N\tt\t1\t2002\n")
    assert pair.same_copies() == total + 2
    commands = "SELECT count(DISTINCT cmin::text) FROM bridge_outbox WHERE persistence_id = 'many'"
    assert [app.run(commands) for app in pair.apps] == [[(500,)], [(1,)]]


def test_events_without_sequence_numbers_get_the_same_numbers(
    application: MakeApplication, other_url: str
) -> None:
    ddl = DEBEZIUM.partition("PARTITION BY")[0]
    pair = Pair(application, other_url, ddl, "debezium-outbox", timestamp=False)
    add = (
        "INSERT INTO outbox (id, aggregateid, payload) SELECT md5(n::text)::uuid,"
        " nullif('k', repeat('k', n - 5)), to_json(n) FROM unnest(ARRAY{}) AS n"
    )
    for numbers in ([2, 1], [3, 1, 4, 4], [5, 6, 7]):
        pair.run(add.format(numbers))
    pair.run('UPDATE bridge_outbox SET "timestamp" = 0')  # the time of the transaction
    assert pair.same_copies() == 9
    for app in pair.apps:  # the other two stand for the repeated rows
        assert app.run("SELECT count(*) FROM bridge_outbox WHERE length(event_key) = 16") == [(7,)]


@pytest.mark.slow
def test_rows_that_are_no_events_and_binary_payloads(
    application: MakeApplication, other_url: str
) -> None:
    pair = Pair(application, other_url, MARTEN.partition("PARTITION BY")[0], "marten")
    add = (
        "INSERT INTO mt_events (id, timestamp, stream_id, version, type, bdata)"
        " SELECT md5('')::uuid, 'epoch', 's', n, CASE n % 2 WHEN 0 THEN 'tombstone' ELSE 'T' END,"
        " 'ab' FROM generate_series({}) AS n"
    )
    pair.run(add.format("1, 4"))
    pair.run("DELETE FROM mt_events;" + add.format("2, 7"))
    pair.run("ALTER TABLE mt_events ALTER bdata TYPE text")
    assert pair.same_copies() == 4
    pair.run(add.format("8, 9"))
    pair.run("ALTER TABLE mt_events RENAME bdata TO old; ALTER TABLE mt_events ADD bdata bytea")
    pair.init()
    assert keys(Reading(pair.apps[1]).poll()) == [("s", nr) for nr in (1, 3, 5, 7, 9)]


@pytest.mark.parametrize(
    ("change", "undo", "columns"),
    [
        ("RENAME payload TO body", "", {"payload": "body"}),
        ("DROP tags, ADD tags text", "", {}),
        ("DROP timestamp, ADD at bigint", "ADD later text", {"timestamp": "at"}),
        ("ALTER sequence_nr TYPE integer", "", {}),
        ("ALTER payload TYPE bytea USING payload::bytea", "", {"payload_format": "bytes"}),
    ],
)
@pytest.mark.slow
def test_a_changed_column_fails_no_insert_and_init_copies_the_rows(
    application: MakeApplication, other_url: str, change: str, undo: str, columns: dict[str, str]
) -> None:
    ddl = f"{EVENTS}; ALTER TABLE events ADD seen timestamptz DEFAULT 'epoch'"
    pair = Pair(application, other_url, ddl)
    add = "INSERT INTO events (persistence_id, sequence_nr) VALUES ('a', {}), ('a', {})"
    pair.run("SET TimeZone = 'Asia/Tokyo';" + add.format(1, 2))
    pair.run(f"ALTER TABLE events {change};" + add.format(4, 3))
    if undo:
        pair.run(f"ALTER TABLE events {undo}")
    pair.init(**columns)
    pair.run(add.format(5, 6))
    assert pair.same_copies() == 6
    assert [nr for _, nr in keys(Reading(pair.apps[1]).poll())] == [1, 2, 4, 3, 5, 6]


@pytest.mark.slow
@pytest.mark.parametrize("layout", sorted(set(TABLES) - {"emmett"}))  # its table is partitioned
def test_a_librarys_rows_are_copied_by_one_insert(
    application: MakeApplication, layout: str
) -> None:
    library = TABLES[layout]
    app = application(";".join(library.ddl), layout, "outbox")
    schema, name = str(library.journal.get("schema", "public")), LAYOUTS[layout].table
    app.table = JournalTable(layout, "outbox", schema, name)
    journal = sql.Identifier(schema, name).as_string(None)
    app.init()
    app.run(f"SET search_path = {app.table.own_schema_name}")
    for row, _ in (library.event(n, n < 3) for n in (1, 2, 3)):
        columns = sql.SQL(", ").join(map(sql.Identifier, row)).as_string(None)
        values = sql.SQL(", ").join(map(sql.Literal, row.values())).as_string(None)
        app.run(f"INSERT INTO {journal} ({columns}) VALUES ({values})")
    by_row = copies(app)
    switch(app, "statement")
    app.run(
        f"CREATE TEMP TABLE again AS TABLE {journal}; DELETE FROM {journal};"
        " DELETE FROM bridge_outbox; ALTER SEQUENCE bridge_outbox_ordering_seq RESTART;"
        f" INSERT INTO {journal} OVERRIDING SYSTEM VALUE TABLE again"
    )
    by_statement = copies(app)
    if LAYOUTS[layout].timestamp is None:  # the time of the transaction
        for (copy,) in (*by_row, *by_statement):
            del copy["timestamp"]
    assert (by_statement, len(by_row)) == (by_row, 3)
    assert app.run("SELECT count(DISTINCT cmin::text) FROM bridge_outbox") == [(1,)]


def test_a_value_that_fails_its_cast_is_parked_whole(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    switch(app, "statement")
    app.run("ALTER TABLE events ALTER timestamp TYPE text")
    app.run(ADD + "('a', 1, '1', 't', '1'), ('a', 2, '2', 't', 'x'), ('b', 1, '3', 't', '3')")
    app.run("DELETE FROM events; ALTER TABLE events ALTER timestamp TYPE bigint USING 0")
    app.init()
    rows = Reading(app).poll()
    assert (payloads(rows), rows[1].payload) == (["1", "parked", "3"], b"(a,2,2,t,x,2)")


@pytest.mark.slow
def test_a_conflict_that_the_snapshot_hides_is_parked(application: MakeApplication) -> None:
    app = application(KEYLESS, "actor-ts", "outbox")
    switch(app, "statement")
    with psycopg.connect(app.url) as other:
        other.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        app.run(ADD + "('a', 2, 'first', 't', 1)")
        other.execute(insert(1, 2, 3).encode())
    assert payloads(Reading(app).poll()) == ["first", "1", "parked", "3"]


@pytest.mark.parametrize(("ddl", "expected"), [(EVENTS, [1, 1]), (KEYLESS, [101, 3])])
@pytest.mark.slow
def test_transaction_ids_of_100_rows_in_two_statements(
    application: MakeApplication, other_url: str, ddl: str, expected: list[int]
) -> None:
    taken = []
    for app in Pair(application, other_url, ddl).apps:
        app.run(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {insert(*range(50))}")
        app.run(f"{insert(*range(50, 100))}; COMMIT")
        ids = "SELECT xmin::text FROM events UNION SELECT xmin::text FROM bridge_outbox"
        taken.append(len(app.run(ids)))
    assert taken == expected


def test_init_switches_under_a_writer_and_a_reader(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    app.init()
    reading, stop = Reading(app), threading.Event()
    found = keys(reading.poll())

    def write() -> int:
        written = 0
        with psycopg.connect(app.url, autocommit=True) as conn:
            while not stop.wait(0.002):
                conn.execute(insert(written + 1, written + 2).encode())
                written += 2
        return written

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            for level in ("statement", "row", "statement"):
                switch(app, level)
                count = app.run("SELECT count(*) FROM events")
                wait_until(lambda n=count: app.run("SELECT count(*) FROM events") > n, what="rows")
                found += keys(reading.page().rows)
        finally:
            stop.set()
    expected = [("a", nr + 1) for nr in range(writer.result())]
    reading.restart()
    assert found + keys(reading.poll()) == expected
    assert app.findings("error") + app.findings("warning") == ""
    app.configure()
    assert "has a statement trigger, but `trigger` is row" in app.findings("warning")


@pytest.mark.parametrize("hazard", HAZARDS, ids=["partition", "child", "row", "statement"])
@pytest.mark.slow
def test_a_hazard_stops_a_reader_and_is_refused(application: MakeApplication, hazard: str) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    app.init()
    reading = Reading(app)
    reading.poll()
    switch(app, "statement")
    app.run(insert(1))
    assert payloads(reading.poll()) == ["1"]
    app.run(f"{hazard}; {insert(2)}")
    for attempt in (reading.page, app.init):
        with pytest.raises(SetupError, match=f"(?s){HAZARDS[hazard]}.*`trigger: row`"):
            attempt()
    assert HAZARDS[hazard] in app.findings("error")
    switch(app, "row")
    reading.restart()
    assert payloads(reading.poll()) == ["2"]


def test_a_partitioned_table_is_refused(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    with pytest.raises(SetupError, match=r"public\.outbox is partitioned"):
        switch(app, "statement")
    assert app.installer().objects() == ["schema public"]


def test_rows_inserted_through_a_new_parent_are_recovered(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    switch(app, "statement")
    reading = Reading(app)
    reading.poll()
    app.run(f"{insert(1)}; {ATTACH}; INSERT INTO parent VALUES ('a', 2, '2', 't', 2, 2)")
    switch(app, "row")
    with pytest.raises(OperatorError, match="bridge cursors reanchor"):
        reading.restart()
    assert sorted(payloads(Reading(app).poll())) == ["1", "2"], "as a re-anchor reads them"


def test_a_subscription_stops_a_reader(application: MakeApplication, other_url: str) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    switch(app, "statement")
    reading = Reading(app)
    reading.poll()
    publisher = application(EVENTS, "actor-ts", "outbox", url=other_url)
    publisher.run("CREATE PUBLICATION p FOR TABLE events")
    app.run(insert(1))
    app.run(
        f"CREATE SUBSCRIPTION s CONNECTION '{other_url}' PUBLICATION p"
        " WITH (create_slot = false, slot_name = NONE, enabled = false)"
    )
    try:
        for attempt in (reading.page, app.init):
            with pytest.raises(SetupError, match="is written by a subscription"):
                attempt()
    finally:
        app.run("DROP SUBSCRIPTION s")


@pytest.mark.slow
def test_printed_sql_clones_repair_and_uninstall(application: MakeApplication) -> None:
    app = application(EVENTS + ";" + FOLLOW_UP.format("notify", "STATEMENT"), "actor-ts", "outbox")
    before = schema_dump(app.url)
    app.table = replace(app.table, trigger="statement")
    app.run(";\n".join(app.installer().plan(None)))
    dump = schema_dump(app.url, "-xO", "-n", "public")
    clone = re.sub("(?m)^(CREATE|COMMENT ON) SCHEMA .*", "", dump).replace("public.", "second.")
    assert "bridge_inserted FOR EACH STATEMENT" in clone
    with psycopg.connect(app.url, autocommit=True) as conn:
        conn.execute(f"CREATE SCHEMA second; {clone}".encode())
    app.run(insert(7, 8).replace("events", "second.events") + ";" + insert(1, 2))
    assert payloads(Reading(app).poll()) == ["1", "2"]
    app.run(
        "DROP SCHEMA second CASCADE; DROP TRIGGER bridge_outbox_copy ON events;"
        " CREATE TRIGGER bridge_outbox_copy AFTER INSERT ON events"
        f" EXECUTE FUNCTION bridge_public_events.bridge_outbox_copy(); {insert(3)}"
    )
    assert "trigger bridge_outbox_copy on public.events is bypassed" in app.findings("error")
    app.init()
    app.run(insert(4))
    assert app.run("SELECT sequence_nr FROM bridge_outbox ORDER BY 1") == [(1,), (2,), (4,)]
    assert sorted(payloads(Reading(app).poll())) == ["1", "2", "3", "4"]
    app.installer().uninstall(None, drop_events=False)
    assert schema_dump(app.url) == before
