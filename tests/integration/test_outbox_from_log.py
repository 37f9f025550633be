"""Outbox tables without sequence numbers, read from the database's log."""

import json

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tests.hostile.relays import Relay
from tests.integration.outbox_stage import OutboxStage
from tests.services.mysql import READABLE_LOG
from tests.waiting import wait_until


@pytest.fixture(
    params=[
        "wal",
        "mariadb",
        pytest.param("mysql", marks=pytest.mark.slow),
    ]
)
def outbox(request, tmp_path, kafka, app):
    server = None
    if request.param == "wal":
        url = request.getfixturevalue("database_url")
    else:
        server = request.getfixturevalue("shared_mysql")(request.param, **READABLE_LOG)
        url = request.getfixturevalue("mysql_database")(request.param, **READABLE_LOG)
    stage = OutboxStage(tmp_path, url, kafka.bootstrap_servers, app)
    stage.mysql = server
    stage.create_outbox()
    return stage


def _lose_the_log(outbox):
    if outbox.mysql:
        outbox.mysql.purge_log()
        return
    outbox.sql(
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
        " WHERE database = current_database() AND NOT temporary"
    )


@pytest.mark.slow_cases("mariadb")
def test_old_kept_and_deleted_rows_are_published_in_commit_order(outbox):
    outbox.write("a", 1)
    outbox.configure({"relay": {"shards": 2}}, partitions=2)
    outbox.bridge.call("init")
    with outbox.engine.connect() as slow:
        slow.exec_driver_sql(
            "INSERT INTO outbox VALUES ('00000000-0000-0000-0000-000000000001', 'order', 'a',"
            """ 'Changed', '{"n": 4}')"""
        )
        outbox.write("a", 2, 3, delete=True)
        outbox.write("d", 1)  # of the other shard
        assert outbox.verified() == {"not_published_yet": 2, "compared": 0}
        outbox.drain()
        slow.commit()
    assert outbox.verified() == {"not_published_yet": 1, "compacted": 2, "compared": 2}
    assert json.loads(outbox.bridge.call("status", "--json"))["journals"][0]["lag"]["rows"] == 1
    outbox.drain()
    assert outbox.values() == {"a": [1, 2, 3, 4], "d": [1]}
    assert outbox.verified() == {"compacted": 2, "compared": 3}
    triggers = "SELECT * FROM information_schema.triggers WHERE event_object_table = 'outbox'"
    assert not [row for row in outbox.sql(triggers) if outbox.engine.url.database in row]


def test_a_run_until_caught_up_logs_the_backfills_order_and_what_it_has_published(outbox):
    outbox.sql(
        "CREATE TABLE counted (id int PRIMARY KEY, aggregatetype text, aggregateid text,"
        " type text, payload text)"
    )
    outbox.sql(
        "INSERT INTO counted VALUES (1, 'order', 'a', 'A', '{}'), (2, 'order', 'a', 'A', '{}')"
    )
    outbox.configure(table="counted", columns={"id": "id"})
    outbox.bridge.call("init")
    printed = outbox.bridge.end_of_run("relay", "--until-caught-up", timeout_s=120).err
    lines = {line["event"]: line for line in map(json.loads, printed.splitlines())}
    assert lines["attached"]["position"] == "backfill by id, at its beginning"
    assert (lines["published"]["events"], lines["published"]["topics"]) == (
        2,
        [f"{outbox.app}.order"],
    )


def test_verify_finds_a_changed_row_and_a_lost_record(outbox):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1)
    outbox.write("b", 1)
    outbox.drain()
    outbox.sql("""UPDATE outbox SET payload = '{"n": 9}' WHERE aggregateid = 'a'""")
    other = "00000000-0000-0000-0000-000000000007"
    with outbox.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        if not outbox.is_postgres:
            connection.exec_driver_sql("SET SESSION sql_log_bin = 0")
        connection.exec_driver_sql(f"UPDATE outbox SET id = '{other}' WHERE aggregateid = 'b'")
    ended = outbox.bridge.end_of_call("verify", "--json")
    assert (ended.code, ended.json["changed"], ended.json["missing"]) == (1, 1, 1)
    [missing] = ended.json["examples"]["missing"]
    assert (missing["sequence_nr"], missing["detail"]) == (None, f"event id '{other}'")


@pytest.mark.slow_cases("wal")
def test_start_now_lists_no_row(outbox):
    outbox.write("a", 1, 2)
    outbox.configure(start="now")
    outbox.bridge.call("init")
    outbox.write("a", 3)
    home = "bridge_public_outbox." if outbox.is_postgres else ""
    assert outbox.sql(f"SELECT * FROM {home}bridge_before") == []
    outbox.configure(start="beginning")
    refused = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "ran with `start: now`" in refused.err) == (3, True)
    outbox.configure(start="now")
    outbox.drain()
    assert outbox.values() == {"a": [3]}
    assert outbox.verified() == {"unidentified": 2, "compared": 1}


@pytest.mark.slow_cases("wal")
def test_a_parked_event_whose_row_is_gone_is_replayed_from_its_dead_letter(outbox, kafka):
    # Not for the dead-letter topic, or the relay would refuse to park.
    outbox.configure({"topics": {"config": {"retention.ms": "86400000"}}})
    outbox.bridge.call("init")
    large = "x" * 2_500_000  # more than the dead-letter topic takes in one record, too
    outbox.write("a", 1, large, 3, delete=True)
    outbox.write("b", 1, delete=True)
    outbox.drain()
    assert outbox.values() == {"a": [1], "b": [1]}
    topic = ConfigResource("topic", f"{outbox.app}.order")
    limit = ConfigEntry("max.message.bytes", "4000000", incremental_operation=AlterConfigOpType.SET)
    topic.add_incremental_config(limit)
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
    admin.incremental_alter_configs([topic])[topic].result()
    wait_until(
        lambda: admin.describe_configs([topic])[topic].result()[limit.name].value == limit.value,
        30,
        "the new limit",
    )
    with Relay(outbox.bridge) as relay:
        outbox.write("a", 4, delete=True)
        outbox.bridge.run("dlq", "replay", "a", timeout_s=120)
        outbox.write("a", 5, delete=True)
        wait_until(lambda: len(outbox.records()) == 6, 60, "all events")
        assert relay.terminate() == 0
    assert outbox.values() == {"a": [1, large, 3, 4, 5], "b": [1]}
    assert outbox.verified() == {"compacted": 6, "compared": 0}


def test_an_event_that_is_too_large_to_fetch_stops_the_relay_and_is_not_lost(outbox):
    outbox.configure({"relay": {"max_payload_bytes": 2_000, "max_metadata_bytes": 2_000}})
    outbox.bridge.call("init")
    outbox.write("a", 1, "x" * 5_000, delete=True)
    stopped = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert (stopped.code, "relay.max_payload_bytes" in stopped.err) == (6, True)
    outbox.configure()
    outbox.drain()
    assert outbox.values() == {"a": [1, "x" * 5_000]}


@pytest.mark.slow_cases("wal")
def test_an_oversized_row_parks_only_its_entity_and_is_replayed_from_the_table(outbox):
    large = "é" * 5_000
    outbox.write("backfill", large)
    outbox.configure({"relay": {"max_payload_bytes": 2_000, "max_metadata_bytes": 2_000}})
    outbox.bridge.call("init")
    outbox.write("kept", 1, large, 2, large)
    outbox.write("changed", large, 2)
    outbox.write("other", 1)
    outbox.drain()
    assert outbox.values() == {"kept": [1], "other": [1]}
    assert outbox.bridge.call("dlq", "list").count("keep its row") == 3

    def replayed():
        outbox.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
        outbox.drain()
        [ledger] = outbox.bridge.end_of_call("dlq", "list", "--json").json.values()
        return {one["persistence_id"]: one for one in ledger["parked"]}

    assert ["max_payload_bytes" in one["reason"] for one in replayed().values()] == [True] * 3
    outbox.sql("UPDATE outbox SET payload = '{}' WHERE aggregateid = 'changed'")
    outbox.configure()
    [(key, left)] = replayed().items()
    assert (key, "the table no longer has" in left["reason"]) == ("changed", True)
    outbox.bridge.end_of_call("dlq", "discard", key, str(left["first"]), "--wait", "0")
    outbox.drain()
    kept = {"backfill": [large], "kept": [1, large, 2, large]}
    assert outbox.values() == {**kept, "changed": [2], "other": [1]}


@pytest.mark.slow_cases("mariadb")
def test_after_a_lost_log_the_kept_rows_are_published_once_under_higher_numbers(outbox):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1, 1)
    outbox.write("a", 2, delete=True)
    outbox.drain()
    outbox.write("a", 1)
    _lose_the_log(outbox)
    assert outbox.bridge.end_of_run("relay", "--until-caught-up").code == 6
    outbox.bridge.call("init")
    outbox.write("a", 3, delete=True)
    refused = outbox.bridge.end_of_call("cursors", "reanchor", "--yes")
    assert (refused.code, "--drop-events" in refused.err) == (6, True)
    assert "they are lost" in outbox.bridge.run("cursors", "reanchor", "--yes", "--drop-events")
    outbox.write("a", 4)
    outbox.drain()
    assert outbox.values() == {"a": [1, 1, 2, 1, 3, 4]}
    assert outbox.verified() == {"compacted": 2, "compared": 4}


@pytest.mark.slow_cases("wal")
def test_lost_cursors_cost_no_event_that_only_the_log_has(outbox, kafka):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1, delete=True)
    outbox.drain()
    outbox.write("a", 2, delete=True)
    kafka.delete_topics(prefix=f"{outbox.app}--orders--cursors")
    outbox.bridge.run("cursors", "reanchor", "--yes")
    outbox.write("a", 3, delete=True)
    outbox.drain()
    assert outbox.values() == {"a": [1, 2, 3]}


def test_the_columns_of_the_digest_cannot_change_before_the_backfill_is_published(outbox):
    outbox.write("a", 1)
    outbox.configure()
    outbox.bridge.call("init")
    outbox.configure(columns={"persistence_id": "type"})
    outbox.bridge.call("init")
    refused = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "listed the existing rows by" in refused.err) == (3, True)
    outbox.configure()
    outbox.drain()
    outbox.write("a", 2)
    outbox.configure(columns={"event_id": "type"})
    outbox.drain()
    assert outbox.values() == {"a": [1, 2]}
