"""The trigger orders an outbox table's events by their commits, and forgets rows that are gone."""

from contextlib import closing

import psycopg
import pytest

from bridge.journals.postgres.polling.outbox import PostgresOutbox
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, Reading
from tests.journals.outbox_trigger import assert_outdated
from tests.journals.postgres.application import DEBEZIUM, MARTEN, payloads
from tests.logs.capture import capture_logs

_ADD = "INSERT INTO outbox (aggregateid, payload) VALUES ('tea', '{}')"


@pytest.fixture
def shop(application):
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.init()
    return app


def _forget(app):
    with closing(PostgresOutbox(SqlTarget((APP, NAME), app.url, app.table))) as outbox:
        assert not outbox.forget()
    return [pid for (pid,) in app.run("SELECT persistence_id FROM bridge_purged ORDER BY first_nr")]


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "SERIALIZABLE"])
@pytest.mark.parametrize("later", [[], ["3"]], ids=["one event", "one more after the other's"])
def test_a_transaction_that_is_overtaken_follows_the_other(shop, isolation, later):
    reading = Reading(shop)
    with psycopg.connect(shop.url, autocommit=True) as slow:
        slow.execute(f"BEGIN ISOLATION LEVEL {isolation}; {_ADD.format(2)}")
        shop.run(f"BEGIN ISOLATION LEVEL {isolation}; {_ADD.format(1)}; COMMIT")
        slow.execute(";".join([*map(_ADD.format, later), "COMMIT"]))
    rows = reading.poll()
    assert payloads(rows) == ["1", "2", *later]
    numbers = [row.sequence_nr for row in rows]
    assert numbers == sorted(set(numbers))


@pytest.mark.parametrize(
    "change", ["TRUNCATE outbox", "ALTER TABLE outbox ADD more int", "CREATE INDEX ON outbox (id)"]
)
def test_the_inserting_transaction_may_change_the_table(shop, change):
    shop.run(f"BEGIN; {_ADD.format(1)}; {change}; COMMIT")
    assert [(row.sequence_nr, row.payload) for row in Reading(shop).poll()] == [(1, b"1")]


def test_the_applications_lastval_survives_the_insert_and_the_commit(shop):
    with psycopg.connect(shop.url, autocommit=True) as slow:
        slow.execute("CREATE SEQUENCE ids START 70")
        slow.execute(f"BEGIN; {_ADD.format(2)}; SELECT nextval('ids'); {_ADD.format(3)}")
        assert slow.execute("SELECT lastval()").fetchone() == (70,)
        shop.run(_ADD.format(1))
        slow.execute("COMMIT; SET ROLE pg_monitor")  # a role without privileges on bridge's tables
        assert slow.execute("SELECT lastval()").fetchone() == (70,)
    assert payloads(Reading(shop).poll()) == ["1", "2", "3"]


def test_a_transaction_may_become_read_only_after_its_insert(shop):
    with psycopg.connect(shop.url, autocommit=True) as slow:
        slow.execute(f"BEGIN; {_ADD.format(1)}; SET TRANSACTION READ ONLY")
        shop.run(_ADD.format(2))
        slow.execute("COMMIT")
    assert payloads(Reading(shop).poll()) == ["1", "2"]


def test_a_repeated_row_is_no_sign_of_a_purge(shop):
    shop.run(f"{_ADD.format(1)}; {_ADD.format(2)}")
    shop.run("INSERT INTO outbox SELECT * FROM outbox WHERE payload::text = '1'")
    shop.run("UPDATE outbox SET payload = '9' WHERE payload::text = '2'")
    with capture_logs() as logs:
        assert payloads(Reading(shop).poll()) == ["1", "2"]
    assert "purged_rows_left_out" not in [line["event"] for line in logs]


def test_a_lost_commit_trigger_is_refused_until_init(shop):
    shop.run("ALTER TABLE bridge_outbox DISABLE TRIGGER bridge_outbox_commit")
    assert "does not always fire" in shop.findings("error")
    shop.run("DROP TRIGGER bridge_outbox_commit ON bridge_outbox")
    assert_outdated(shop)
    shop.init()
    assert shop.findings("error") == ""


def test_no_key_is_forgotten_while_its_row_is_only_out_of_sight(shop):
    reading = Reading(shop)
    shop.run(f"{_ADD.format(1)}; UPDATE outbox SET done = true, aggregatetype = 'other'")
    assert payloads(reading.poll()) == ["1"]
    shop.purge(reading)
    assert _forget(shop) == ["tea"]
    shop.run("ALTER TABLE outbox RENAME TO away; CREATE TABLE outbox (LIKE away)")
    assert _forget(shop) == ["tea"]
    shop.run("DROP TABLE outbox; ALTER TABLE away RENAME TO outbox")
    shop.configure(payload="type")
    assert _forget(shop) == ["tea"]
    shop.configure()
    shop.run("DELETE FROM outbox")
    assert _forget(shop) == ["bridge-invalid-key:forgotten"]


def test_an_archived_stream_is_dropped_and_one_that_begins_again_is_parked(application):
    app = application(MARTEN, "marten", "outbox")
    add = "INSERT INTO mt_events (stream_id, version) VALUES ('{}', 1)"
    app.run(f"{add.format('archived')}; {add.format('deleted')}")
    app.init()  # the backfill's events have no digests
    reading = Reading(app)
    app.run(add.format("other"))
    assert len(reading.poll()) == 3
    app.purge(reading)
    app.run("DELETE FROM mt_events WHERE stream_id = 'deleted'")
    app.run(f"UPDATE mt_events SET is_archived = true; {add.format('deleted')}")
    rows = reading.poll()
    assert ([row.persistence_id for row in rows], payloads(rows)) == (["deleted"], ["parked"])
