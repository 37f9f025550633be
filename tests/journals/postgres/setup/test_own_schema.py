"""New installations get a schema of their own; older ones, and roles that cannot, stay beside."""

import pytest
from psycopg import sql

from bridge.errors import OperatorError, SetupError
from bridge.journals.postgres.db.table import Install, JournalTable
from bridge.journals.postgres.setup.inspect import inspect
from bridge.journals.postgres.setup.plan_and_apply import install, uninstall
from bridge.journals.shared.lock_retry import LockRetry
from bridge.journals.shared.own_schema import own_schema_name
from tests.contracts.journal_subject import Reading
from tests.journals.dumps import schema_dump
from tests.journals.outbox_trigger import assert_outdated
from tests.journals.postgres.application import (
    DEBEZIUM,
    EVENTS,
    Application,
    MakeApplication,
    payloads,
)
from tests.journals.postgres.foreign import SCHEMA, TABLE, ForeignJournal

_SCHEMAS = (
    "SELECT DISTINCT relnamespace::regnamespace::text FROM pg_class"
    " WHERE relname ~ '^bridge_(state|outbox|purged|before|columns_ordering_seq)'"
)


def _add(app: Application, nr: int, table: str = "events") -> None:
    app.run(f"INSERT INTO {table} VALUES ('a', {nr}, '{table} {nr}', 't', {nr})")


def _allow_schemas(foreign: ForeignJournal) -> None:
    conn = foreign.connect()
    database = sql.Identifier(conn.info.dbname).as_string(None)
    foreign.run(conn, f"GRANT CREATE ON DATABASE {database} TO {{owner}}")


def test_names_are_stable_distinct_and_short_enough() -> None:
    assert own_schema_name("public", "event_journal") == "bridge_public_event_journal"
    assert own_schema_name("tenant_1", "Events") == "bridge_tenant_1_events_10f53cc0"
    tables = [("a_b", "c"), ("a", "b_c"), ("a", "B_c"), ("a", "b c"), ("ä" * 31, "x")]
    tables += [("s" * 63, "t" * 62 + last) for last in "12"]
    names = {own_schema_name(*table) for table in tables}
    assert len(names) == len(tables)
    assert all(len(name.encode()) <= 63 and name.isidentifier() for name in names)


@pytest.mark.parametrize("how", ["outbox", "columns"])
def test_two_journals_of_a_schema_share_a_relay_role(foreign: ForeignJournal, how: Install) -> None:
    _allow_schemas(foreign)
    owner, relay = foreign.connect(foreign.owner), foreign.connect(foreign.relay)
    foreign.run(owner, "CREATE TABLE {schema}.other (LIKE {journal} INCLUDING ALL)")
    before, other = schema_dump(foreign.url), JournalTable("actor-ts", how, SCHEMA, "other")
    foreign.install(how, relay_role=foreign.relay)
    install(owner, other, retry=LockRetry(5.0), relay_role=foreign.relay)
    homes = {(own_schema_name(SCHEMA, name),) for name in (TABLE, "other")}
    assert set(foreign.rows(owner, _SCHEMAS)) == homes
    foreign.append(foreign.connect(foreign.writer), "p", 1)
    assert inspect(relay, foreign.table(how)).errors == ()
    foreign.uninstall(how, foreign.relay)
    assert inspect(relay, other).errors == ()
    uninstall(owner, other, retry=LockRetry(5.0), relay_role=foreign.relay)
    assert schema_dump(foreign.url) == before


def test_each_outbox_of_a_schema_has_its_own_events(application: MakeApplication) -> None:
    first = application(EVENTS, "actor-ts", "outbox")
    second = application(DEBEZIUM, "debezium-outbox", "outbox")
    first.init()
    second.init()
    _add(first, 1)
    second.run("INSERT INTO outbox (aggregateid, payload) VALUES ('a', '2')")
    assert [payloads(Reading(app).poll()) for app in (first, second)] == [["events 1"], ["2"]]


def test_a_fallback_stays_when_the_role_may_create_schemas_later(foreign: ForeignJournal) -> None:
    foreign.install("outbox")
    before = schema_dump(foreign.url)
    _allow_schemas(foreign)
    foreign.install("outbox")
    assert schema_dump(foreign.url) == before
    foreign.run(foreign.connect(), "DROP TABLE {schema}.bridge_state")
    foreign.install("outbox")
    assert schema_dump(foreign.url) == before, "its outbox may hold the only copy of an event"


def test_a_schema_that_an_administrator_created_is_used_and_kept(foreign: ForeignJournal) -> None:
    name, admin = own_schema_name(SCHEMA, TABLE), foreign.connect()
    foreign.run(admin, f"CREATE SCHEMA {name} AUTHORIZATION {{owner}}")
    foreign.install("outbox", relay_role=foreign.relay)
    assert foreign.rows(admin, _SCHEMAS) == [(name,)]
    foreign.uninstall("outbox", foreign.relay)
    assert foreign.rows(admin, f"SELECT to_regnamespace('{name}')::text") == [(name,)]


@pytest.mark.parametrize("how", ["outbox", "columns"])
def test_an_installation_of_format_2_is_migrated_in_place(
    application: MakeApplication, how: str
) -> None:
    app = application(EVENTS, "actor-ts", how)
    before = schema_dump(app.url)
    _add(app, 1)
    app.init_format(2)
    _add(app, 2)
    assert_outdated(app)
    app.init()
    _add(app, 3)
    assert payloads(Reading(app).poll()) == ["events 1", "events 2", "events 3"]
    assert app.run(_SCHEMAS) == [("public",)]
    app.installer().uninstall(None, drop_events=False)
    assert schema_dump(app.url) == before


def test_a_new_journal_does_not_move_an_older_one(application: MakeApplication) -> None:
    old = application(EVENTS, "actor-ts", "outbox")
    old.init_format(2)
    old.init()
    reading = Reading(old)
    application(DEBEZIUM, "debezium-outbox", "outbox").init()
    old.run("CREATE SCHEMA bridge_public_events")  # as a reader with ordering wal creates it
    old.run("CREATE TABLE bridge_public_events.bridge_state (LIKE public.bridge_state)")
    _add(old, 1)
    reading.restart()
    assert payloads(reading.poll()) == ["events 1"]
    assert old.installer().own_schema() is None


def test_a_renamed_table_keeps_its_waiting_events(application: MakeApplication) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    app.init()
    reading = Reading(app)
    app.run("ALTER TABLE events RENAME TO renamed")
    _add(app, 1, "renamed")
    app.run("DELETE FROM renamed")
    renamed = JournalTable("actor-ts", "outbox", "public", "renamed")
    with pytest.raises(SetupError, match="was renamed or moved after it was installed as table ev"):
        install(app.conn, renamed, retry=LockRetry(5.0))
    app.run("ALTER TABLE renamed RENAME TO events")
    assert payloads(reading.poll()) == ["renamed 1"]


@pytest.mark.parametrize(
    ("how", "drop"),
    [
        ("outbox", "DROP TABLE bridge_outbox"),
        ("outbox", "DROP SEQUENCE bridge_outbox_ordering_seq"),
        ("columns", "DROP SEQUENCE bridge_columns_ordering_seq"),
        ("columns", "ALTER TABLE events DROP bridge_txid, DROP bridge_ordering"),
    ],
)
def test_dropped_objects_stop_the_relay_and_no_writer(
    application: MakeApplication, how: str, drop: str
) -> None:
    app = application(EVENTS, "actor-ts", how)
    app.init_format(2)
    app.init()
    reading = Reading(app)
    _add(app, 1)
    assert payloads(reading.poll()) == ["events 1"]
    app.run(drop)
    _add(app, 2)
    app.run("UPDATE events SET tags = 't' WHERE sequence_nr = 2")
    with pytest.raises(SetupError, match="bridge init"):
        reading.restart()
    app.init()
    with pytest.raises(OperatorError, match="bridge cursors reanchor"):
        reading.restart()
    assert sorted(payloads(Reading(app).poll())) == ["events 1", "events 2"]


def test_a_recreated_sequence_repeats_no_number(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    add = "INSERT INTO outbox (aggregateid, payload) VALUES ('a', %s)"
    app.init()
    app.run(add, "1")
    reading = Reading(app)
    assert [row.sequence_nr for row in reading.poll()] == [1]
    app.purge(reading)
    app.run("DROP SEQUENCE bridge_outbox_ordering_seq")
    app.run(add, "2")
    app.init()
    assert [(row.sequence_nr, row.payload) for row in reading.poll()] == [(2, b"2")]
