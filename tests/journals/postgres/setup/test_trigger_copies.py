"""A copy of the trigger publishes no foreign event, and fails no write and no replication."""

import re
from collections.abc import Iterator
from dataclasses import replace

import psycopg
import pytest

from bridge.journals.postgres.setup.plan_and_apply import install
from bridge.journals.shared.lock_retry import LockRetry
from tests.contracts.journal_subject import Reading
from tests.journals.dumps import schema_dump
from tests.journals.postgres.application import DEBEZIUM, EVENTS, MakeApplication, payloads
from tests.services import PostgresServer
from tests.waiting import wait_until

_ADD = "INSERT INTO {}.outbox (aggregateid, payload) VALUES ('a', %s)"


@pytest.fixture
def other_url(postgres: PostgresServer) -> Iterator[str]:
    url = postgres.create_database()
    yield url
    postgres.drop_database(url)


def _run(url: str, script: str) -> None:
    with psycopg.connect(url, autocommit=True) as conn:
        conn.execute(script.encode())


def _tenant(url: str) -> str:
    """Return a script that clones schema `public` as `second`, as tenancy libraries do."""
    dump = re.sub("(?m)^(CREATE|COMMENT ON) SCHEMA .*", "", schema_dump(url, "-xO", "-n", "public"))
    return "CREATE SCHEMA second;" + dump.replace("public.", "second.")


def test_a_cloned_tenant_has_its_own_events(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.init()
    reading = Reading(app)
    _run(app.url, _tenant(app.url))
    assert app.run("SELECT count(*) FROM pg_trigger WHERE tgname = 'bridge_outbox_copy'") == [(6,)]
    app.run(_ADD.format("second"), "2")
    app.run(_ADD.format("public"), "1")
    assert payloads(reading.poll()) == ["1"]
    second = application("", "debezium-outbox", "outbox")
    second.table = replace(app.table, schema="second")
    install(app.conn, second.table, retry=LockRetry(5.0))
    app.run(_ADD.format("second"), "3")
    assert (payloads(Reading(second).poll()), reading.poll()) == (["2", "3"], [])


def test_a_clone_of_an_upgraded_installation_is_harmless_in_any_database(
    application: MakeApplication, other_url: str
) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    app.init_format(2)
    app.init()
    script = _tenant(app.url) + ";INSERT INTO second.events VALUES ('a', 1, 'second', 't', 1)"
    for url in (app.url, other_url):
        _run(url, script)
    app.run("INSERT INTO public.events VALUES ('a', 1, 'first', 't', 1)")
    assert payloads(Reading(app).poll()) == ["first"]


def test_a_restored_dump_collects_events_before_init(
    application: MakeApplication, other_url: str
) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.init()
    app.run(_ADD.format("public"), "1")
    _run(other_url, schema_dump(app.url, data=True))
    restored = application("", "debezium-outbox", "outbox", url=other_url)
    restored.run(_ADD.format("public"), "2")
    restored.run("SET session_replication_role = replica")
    restored.run(_ADD.format("public"), "3")
    restored.run("DELETE FROM outbox")
    restored.init()
    assert payloads(Reading(restored).poll()) == ["1", "2", "3"]
    assert payloads(Reading(app).poll()) == ["1"]


@pytest.mark.parametrize("tables", ["ALL TABLES", "TABLE events"])
def test_a_subscriber_with_the_trigger_replicates_and_has_one_copy_of_each_event(
    application: MakeApplication, other_url: str, tables: str
) -> None:
    app = application(EVENTS, "actor-ts", "outbox")
    app.init()
    add = "INSERT INTO events VALUES ('a', %s, '', 't', 1)"
    app.run(add, 1)
    _run(other_url, schema_dump(app.url))
    app.run(f"CREATE PUBLICATION copied FOR {tables}")
    slot = app.conn.info.dbname  # on one server, CREATE SUBSCRIPTION would wait for itself
    app.run("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", slot)
    subscriber = application("", "actor-ts", "outbox", url=other_url)
    subscriber.run(
        f"CREATE SUBSCRIPTION copied CONNECTION '{app.url}' PUBLICATION copied"
        f" WITH (create_slot = false, slot_name = {slot}, copy_data = false)"
    )
    try:
        app.run(add, 2)
        app.run(add, 3)
        wait_until(lambda: len(subscriber.run("SELECT 1 FROM events")) == 2, what="replication")
        assert subscriber.run("SELECT sequence_nr FROM bridge_outbox ORDER BY 1") == [(2,), (3,)]
    finally:
        subscriber.run("DROP SUBSCRIPTION copied")
