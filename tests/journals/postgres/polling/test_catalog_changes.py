"""Catalog changes under a running relay are detected before the cursor advances, and
recoverable.
"""

import uuid
from collections.abc import Iterator

import psycopg
import pytest

from bridge.errors import OperatorError, SetupError
from tests.contracts.journal_subject import Reading, keys
from tests.journals.foreign_layouts import LAYOUTS
from tests.journals.postgres.application import EVENTS, Application, MakeApplication, payloads
from tests.logs.capture import capture_logs

PARTITIONED = """
CREATE TABLE events (persistence_id text, sequence_nr bigint, payload text, tags text,
  timestamp bigint, UNIQUE (persistence_id, sequence_nr)) PARTITION BY HASH (persistence_id);
CREATE TABLE part PARTITION OF events FOR VALUES WITH (MODULUS 1, REMAINDER 0)"""
SWAP = """
CREATE TABLE fresh (LIKE events INCLUDING ALL); INSERT INTO fresh SELECT * FROM events;
ALTER TABLE events RENAME TO old; ALTER TABLE fresh RENAME TO events"""
TRIGGER = {"outbox": "bridge_outbox_copy", "columns": "zzzz_bridge_columns"}
FUNCTION = {"outbox": "bridge_outbox_copy", "columns": "bridge_columns_assign"}
LOSSES = {
    "dropped": "DROP TRIGGER {trigger} ON events; {insert}",
    "disabled": "ALTER TABLE part DISABLE TRIGGER {trigger}; {insert}",
    "disabled for a moment": "ALTER TABLE part DISABLE TRIGGER {trigger}; {insert};"
    " ALTER TABLE part ENABLE ALWAYS TRIGGER {trigger}",
    "replaced": "CREATE OR REPLACE FUNCTION bridge_public_events.{function}() RETURNS trigger"
    " LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN RETURN NEW; END'; {insert}",
    "swapped": SWAP + "; {insert}",
}


def insert(nr: int) -> str:
    return f"INSERT INTO events VALUES ('a', {nr}, '{nr}', 't', {nr})"


def running(app: Application) -> Reading:
    """Install, and return a reader that has published event 1."""
    app.init()
    app.run(insert(1))
    reading = Reading(app)
    assert payloads(reading.poll()) == ["1"]
    return reading


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("how", TRIGGER)
@pytest.mark.sampled
def test_bypassed_rows_stop_the_relay_until_a_reanchor(
    application: MakeApplication, how: str, loss: str
) -> None:
    app = application(PARTITIONED, "actor-ts", how)
    reading = running(app)
    idle = reading.twin()
    idle.restart()
    app.run(LOSSES[loss].format(trigger=TRIGGER[how], function=FUNCTION[how], insert=insert(2)))
    for attempt in (reading.page, reading.restart):
        with pytest.raises(SetupError, match=r"(?s)trigger.*bridge cursors reanchor"):
            attempt()
    app.init()
    app.run(insert(3))
    assert (app.findings("error"), app.installer().bypassed(10)) == ("", 0)
    for attempt in (idle.page, reading.restart):
        with pytest.raises(OperatorError, match="bridge cursors reanchor"):
            attempt()
    assert sorted(payloads(Reading(app).poll())) == ["1", "2", "3"], "as a re-anchor reads them"


def test_a_trigger_that_missed_nothing_needs_no_reanchor(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    reading = running(app)
    app.run("ALTER TABLE events DISABLE TRIGGER USER")
    app.init()
    app.run(insert(2))
    assert payloads(reading.poll()) == ["2"]


def test_a_swapped_table_without_a_trigger(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "gaps", id="id")
    reading = running(app)
    app.run(f"{insert(2)}; {SWAP}")
    for attempt in (reading.page, reading.restart):
        with pytest.raises(SetupError, match="was swapped or recreated"):
            attempt()
    app.init()
    with pytest.raises(OperatorError, match="found rows that no relay has seen"):
        reading.restart()


@pytest.mark.parametrize("how", TRIGGER)
def test_maintenance_stops_no_relay(application: MakeApplication, how: str) -> None:
    ddl = PARTITIONED.replace("HASH", "LIST").replace("WITH (MODULUS 1, REMAINDER 0)", "IN ('a')")
    app = application(ddl, "actor-ts", how)
    reading = running(app)
    maintenance = (
        "VACUUM FULL events, pg_trigger",
        "CREATE INDEX ON events (tags)",
        "ALTER TABLE events ADD more text",
        "ALTER TABLE events RENAME more TO less",
        "CREATE TABLE later PARTITION OF events FOR VALUES IN ('b')",
        "CREATE TABLE x (LIKE events); ALTER TABLE events ATTACH PARTITION x FOR VALUES IN ('c')",
        "DROP TABLE later",
        "GRANT ALL ON ALL FUNCTIONS IN SCHEMA bridge_public_events TO pg_monitor",
        "REINDEX TABLE CONCURRENTLY part",
    )
    for nr, statement in enumerate(maintenance, start=2):
        app.run(statement)
        app.run(insert(nr))
        assert keys(reading.poll()) == [("a", nr)], statement
    app.init()
    app.run(insert(20))
    assert keys(reading.poll()) == [("a", 20)]


@pytest.fixture
def role(database_url: str) -> Iterator[str]:
    name = f"relay_{uuid.uuid4().hex}"
    with psycopg.connect(database_url, autocommit=True) as conn:
        conn.execute(f"CREATE ROLE {name} LOGIN".encode())
        yield name
        conn.execute(f"DROP OWNED BY {name}; DROP ROLE {name}".encode())


@pytest.mark.parametrize(
    ("how", "table"),
    [("outbox", "bridge_outbox"), ("outbox", "event_journal"), ("columns", "event_journal"),
     ("columns", "event_tag"), ("gaps", "event_journal"), ("gaps", "event_tag")],
)  # fmt: skip
def test_row_security_hides_nothing(
    role: str, application: MakeApplication, how: str, table: str
) -> None:
    pekko = LAYOUTS[0]
    app = application(";".join(pekko.tables), pekko.name, how)
    app.installer().install(role)
    app.url = app.url.replace("postgres@", f"{role}@")
    reading = Reading(app)
    reading.poll()
    app.run(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")
    values = {"pid": "a", "nr": 1, "ms": 1, "type": "T", "payload": b"", "tags": ["t"]}
    with app.conn.transaction():
        for statement in pekko.inserts:
            app.conn.execute(statement.encode(), values)
    with pytest.raises(SetupError, match=rf"(?s)row level security on \w+.{table}.*BYPASSRLS"):
        reading.page()
    app.run(f"ALTER ROLE {role} BYPASSRLS")
    reading.restart()
    assert [(row.persistence_id, row.tags) for row in reading.poll()] == [("a", ("t",))]


@pytest.mark.parametrize(
    ("change", "columns"),
    [
        ("RENAME payload TO body", {"payload": "body"}),
        ("RENAME persistence_id TO entity", {"persistence_id": "entity"}),
        ("ALTER sequence_nr TYPE integer", {}),
        ("ALTER payload TYPE bytea USING payload::bytea", {"payload_format": "bytes"}),
        ("DROP timestamp, ADD at bigint", {"timestamp": "at"}),
    ],
)
def test_a_changed_column_fails_no_insert(
    application: MakeApplication, change: str, columns: dict[str, str]
) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    reading = running(app)
    app.run(f"{insert(2)}; ALTER TABLE events {change}; {insert(3)}; {insert(4)}")
    with pytest.raises(SetupError, match=r"(?s)column.*bridge init"):
        reading.page()
    app.configure(**columns)
    assert app.findings("error")
    app.init()
    app.run(insert(5))
    reading.restart()
    assert payloads(reading.poll()) == ["2", "3", "4", "5"]


def test_an_uncopied_row_that_is_deleted_is_parked_whole(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    reading = running(app)
    app.run(f"ALTER TABLE events RENAME tags TO x; {insert(2)}; DELETE FROM events")
    app.run("ALTER TABLE events RENAME x TO tags")
    app.init()
    [row] = reading.poll()
    assert (payloads([row]), row.payload) == (["parked"], b"(a,2,2,t,2,2)")
    assert not getattr(row, "tags_known", True), "else it would count as an event without a topic"


def test_a_renamed_key_fails_no_write_under_install_columns(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "columns")
    reading = running(app)
    app.run("ALTER TABLE events RENAME persistence_id TO entity")
    app.run(f"UPDATE events SET tags = 'u'; {insert(2)}")
    app.configure(persistence_id="entity")
    app.init()
    reading.restart()
    assert payloads(reading.poll()) == ["2"]


def test_other_columns_are_refused_until_init(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    reading = running(app)
    app.configure(tags=["sales"])
    with pytest.raises(SetupError, match="created for other `columns`: tags"):
        reading.restart()
    app.init()
    app.run(insert(2))
    reading.restart()
    assert [row.tags for row in reading.poll()] == [("sales",)]


def test_init_warns_of_prepared_statements(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "columns")
    with capture_logs() as logs:
        app.init()
    assert ["prepared statement with SELECT *" in log["what"] for log in logs] == [True]


@pytest.mark.parametrize("how", TRIGGER)
def test_a_publication_for_all_tables(application: MakeApplication, how: str) -> None:
    app = application(f"{EVENTS}; CREATE PUBLICATION everything FOR ALL TABLES", "actor-ts", how)
    reading = running(app)
    if how == "outbox":
        app.purge(reading)
        assert app.run("SELECT count(*) FROM bridge_outbox") == [(0,)]
    app.installer().uninstall(None, drop_events=False)
