"""Readers refuse installations of format 1, and `bridge init` migrates them under load."""

import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from tests.contracts.journal_subject import Reading, keys
from tests.journals.outbox_trigger import assert_outdated
from tests.journals.postgres.application import (
    DEBEZIUM,
    EVENTS,
    MARTEN,
    MakeApplication,
    payloads,
)
from tests.waiting import wait_until


@pytest.mark.parametrize("how", ["outbox", "columns"])
def test_upgrade_with_writers_running(application: MakeApplication, how: str) -> None:
    app = application(EVENTS, "actor-ts", how)
    app.run("INSERT INTO events VALUES ('old', 1, '', 't', 1)")
    app.init_format_1()
    assert_outdated(app)
    written, stop = {"a": 0, "b": 0}, threading.Event()

    def write(pid: str) -> None:
        with psycopg.connect(app.url, autocommit=True) as conn:
            while not stop.is_set():
                conn.execute("INSERT INTO events VALUES (%s, %s, '', 't', 1)", (pid, written[pid]))
                written[pid] += 1

    def await_writes() -> None:
        before = dict(written)
        wait_until(lambda: all(written[pid] > n + 20 for pid, n in before.items()), what="writes")

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, pid) for pid in written]
        try:
            await_writes()
            app.init()
            await_writes()
        finally:
            stop.set()
    assert [writer.exception() for writer in writers] == [None, None]
    reading = Reading(app)
    rows = reading.poll()
    assert len(rows) == 1 + sum(written.values())
    for pid, count in written.items():
        assert [nr for entity, nr in keys(rows) if entity == pid] == list(range(count))
    app.run("INSERT INTO events VALUES (NULL, NULL, '', 't', 1)")
    assert payloads(reading.poll()) == ["parked"]


def test_waiting_copies_get_an_identity(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    add = "INSERT INTO outbox (aggregateid, payload) VALUES ('a', %s)"
    app.init_format_1()
    app.run(add, "1")
    # A relay of that format kept only the numbers of the copies that it purged.
    numbers = "SELECT persistence_id, sequence_nr, sequence_nr FROM bridge_outbox"
    app.run(f"INSERT INTO bridge_purged {numbers}; DELETE FROM bridge_outbox")
    app.run(add, "2")
    assert_outdated(app)
    app.init()
    assert app.run("SELECT value FROM bridge_state WHERE key = 'repeats_unchecked'") == [("2",)]
    reading = Reading(app)
    app.run("UPDATE outbox SET done = true WHERE payload::text = '2'")
    app.run("CREATE PUBLICATION everything FOR ALL TABLES")
    assert payloads(reading.poll()) == ["2"]
    app.purge(reading)
    assert payloads(app.new_reader().poll()) == ["2"], "format 1 kept no identity of event 1"


def test_waiting_marten_copies_get_their_binary_payload(application: MakeApplication) -> None:
    app = application(MARTEN, "marten", "outbox")
    append = "INSERT INTO mt_events (stream_id, version, bdata) VALUES ('s', %s, %s)"
    app.run(append, 1, None)
    app.init_format_1()
    app.run(append, 2, None)
    app.run(append, 3, b"body")
    app.init()
    app.run("UPDATE mt_events SET is_archived = true")
    assert payloads(Reading(app).poll()) == ["{}", "{}", "body"]


@pytest.mark.parametrize(
    "columns",
    [{"tags": ["sales"]}, {"tags_column": "tags", "tags_format": "json"}, {"payload": "tags"}],
)
def test_a_trigger_of_format_1_with_other_columns_is_refused_until_init(
    application: MakeApplication, columns: dict[str, object]
) -> None:
    app = application(EVENTS, "actor-ts", "outbox", **columns)
    app.init_format_1()
    assert_outdated(app)
    app.init()
    assert app.findings("error") == ""


def test_an_outbox_of_format_1_stops_merging_ids(application: MakeApplication) -> None:
    collation = (
        "CREATE COLLATION anycase (provider = icu, locale = 'und-u-ks-level2',"
        " deterministic = false);"
    )
    ddl = EVENTS.replace("_id text", "_id text COLLATE anycase").replace("UNIQUE (", "UNIQUE (id, ")
    app = application(collation + ddl, "actor-ts", "outbox")
    app.init_format_1()
    app.run("INSERT INTO events VALUES ('a', 1, '', 't', 1)")
    app.init()
    app.run("INSERT INTO events VALUES ('A', 1, '', 't', 1)")
    assert keys(Reading(app).poll()) == [("a", 1), ("A", 1)]
