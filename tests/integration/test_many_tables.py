"""One journal of many tables, and one of logical decoding messages, each through one slot."""

import json

import pytest

from bridge.journals.postgres.wal.retention.advancing import KEPT_BYTES
from tests.hostile.relays import Relay
from tests.integration.outbox_stage import OutboxStage
from tests.waiting import wait_until

_BY_TENANT = {
    "persistence_id": ["$schema", "aggregateid"],
    "tags_column": ["$schema", "aggregatetype"],
}
_MESSAGES = {
    "persistence_id": '$."key"',
    "payload": '$."body"',
    "event_id": '$."id"',
    "event_type": '$."type"',
    "tags_column": '$."topic"',
}


@pytest.fixture
def stage(tmp_path, database_url, kafka, app):
    return OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)


def _add_tenant(stage, name):
    stage.sql(f"CREATE SCHEMA {name}")
    stage.create_outbox(f"{name}.outbox")


def _emit(stage, content, prefix="outbox", transactional=True):
    content = content if isinstance(content, bytes) else json.dumps(content).encode()
    statement = "SELECT pg_logical_emit_message(:transactional, :prefix, CAST(:content AS bytea))"
    stage.sql(statement, transactional=transactional, prefix=prefix, content=content)


def _message(n, key="a"):
    return {"id": f"{key}{n}", "key": key, "topic": "order", "type": "Made", "body": {"n": n}}


def test_tenants_are_read_from_their_first_row_whenever_they_appear(stage):
    for name in ("tenant_a", "other"):
        _add_tenant(stage, name)
    stage.sql("CREATE TABLE tenant_a.outbox_offsets (consumer text)")
    stage.write("x", 1, table="tenant_a.outbox")
    stage.configure(schema="tenant_*", table="outbox*", columns=_BY_TENANT)
    stage.bridge.call("init")
    stage.sql("INSERT INTO tenant_a.outbox_offsets VALUES ('not an event')")
    stage.write("x", 2, table="tenant_a.outbox")
    stage.write("x", 1, table="other.outbox")
    for name in ("tenant_b", "tenant_gone"):
        _add_tenant(stage, name)
        stage.write("x", 1, table=f"{name}.outbox")
    stage.sql("DROP SCHEMA tenant_gone CASCADE")
    stage.drain()
    assert stage.values() == {"tenant_a/x": [1, 2], "tenant_b/x": [1], "tenant_gone/x": [1]}
    topics = {record.topic.removeprefix(f"{stage.app}.") for record in stage.records()}
    assert topics == {"tenant_a.order", "tenant_b.order", "tenant_gone.order"}
    assert stage.verified() == {"compacted": 1, "compared": 3}
    stage.bridge.call("uninstall")
    assert stage.sql("SELECT nspname FROM pg_namespace WHERE nspname LIKE 'bridge%'") == []


def test_a_table_that_is_renamed_into_the_journal_is_reported(stage):
    for name in ("tenant_a", "draft"):
        _add_tenant(stage, name)
    stage.write("x", 1, table="draft.outbox")
    stage.configure(schema="tenant_*", columns=_BY_TENANT)
    stage.bridge.call("init")
    stage.sql("ALTER SCHEMA draft RENAME TO tenant_b")
    stage.write("x", 2, table="tenant_b.outbox")
    assert "table_joined_late" in stage.bridge.end_of_run("relay", "--until-caught-up").err
    assert "tenant_b.outbox was renamed" in stage.bridge.end_of_call("check", "--connect").out
    assert stage.values() == {"tenant_b/x": [2]}
    assert stage.verified() == {"missing": 1, "compared": 1}
    assert "renamed into the journal" in stage.bridge.end_of_call("verify").out


def test_each_row_has_the_name_that_its_schema_had_when_it_was_written(stage):
    for name in ("tenant_a", "tenant_b", "draft"):
        _add_tenant(stage, name)
    stage.configure(schema="tenant_*", columns=_BY_TENANT)
    stage.bridge.call("init")
    for table in ("tenant_b.outbox", "draft.outbox"):
        stage.write("x", 1, table=table)
    for value in range(200):
        stage.write("x", value, table="tenant_a.outbox")
    for old, new in (("tenant_a", "tenant_c"), ("draft", "tenant_a"), ("tenant_b", "archive")):
        stage.sql(f"ALTER SCHEMA {old} RENAME TO {new}")
        stage.write("y", 1, table=f"{new}.outbox")
        stage.write("y", 2, table=f"{new}.outbox")
    stage.sql("DROP SCHEMA tenant_a CASCADE")
    stage.drain()
    before = {"tenant_a/x": list(range(200)), "tenant_b/x": [1]}
    assert stage.values() == before | {"tenant_c/y": [1, 2], "tenant_a/y": [1, 2]}


def test_a_running_relay_publishes_a_table_from_its_schemas_rename_on(stage):
    for name in ("tenant_a", "draft"):
        _add_tenant(stage, name)
    stage.configure(schema="tenant_*", columns=_BY_TENANT)
    stage.bridge.call("init")
    with Relay(stage.bridge):
        for table in ("draft.outbox", "tenant_a.outbox"):
            stage.write("x", 1, table=table)
        wait_until(stage.values, 60, "the first record")
        stage.sql("ALTER SCHEMA draft RENAME TO tenant_b")
        stage.write("x", 2, table="tenant_b.outbox")
        stage.write("x", 2, table="tenant_a.outbox")
        wait_until(lambda: stage.values()["tenant_a/x"] == [1, 2], 60, "the last record")
    assert stage.values() == {"tenant_a/x": [1, 2], "tenant_b/x": [2]}


def test_a_table_that_was_unlogged_for_a_time_is_reported(stage):
    _add_tenant(stage, "tenant_a")
    stage.configure(schema="tenant_*", columns=_BY_TENANT)
    stage.bridge.call("init")
    stage.write("x", 1, table="tenant_a.outbox")
    _add_tenant(stage, "tenant_b")
    stage.sql("TRUNCATE tenant_b.outbox")
    assert "table_change_undone" not in stage.bridge.end_of_run("relay", "--until-caught-up").err
    stage.sql("ALTER TABLE tenant_a.outbox SET UNLOGGED")
    stage.write("x", 2, table="tenant_a.outbox")
    stage.sql("ALTER TABLE tenant_a.outbox SET LOGGED")
    assert "table_change_undone" in stage.bridge.end_of_run("relay", "--until-caught-up").err
    assert stage.verified() == {"missing": 1, "compared": 1}
    assert "renamed or unlogged" in stage.bridge.end_of_call("verify").out


def _add_partitioned_tenant(stage, name):
    like = "(LIKE tenant_a.outbox) PARTITION BY LIST (aggregateid)"
    stage.sql(f"CREATE SCHEMA {name}", f"CREATE TABLE {name}.outbox {like}")


def _reported(stage, event):
    """Run a relay to its end; return the tables that it logs with this event."""
    lines = stage.bridge.end_of_run("relay", "--until-caught-up").err.splitlines()
    return sorted(json.loads(line)["table"] for line in lines if f'"{event}"' in line)


def test_tables_that_the_log_does_not_deliver_are_reported_and_stop_no_other(stage):
    for name in ("tenant_a", "tenant_b"):
        _add_tenant(stage, name)
    _add_partitioned_tenant(stage, "tenant_c")
    stage.configure(schema="tenant_*", columns=_BY_TENANT)
    stage.bridge.call("init")
    stage.sql(
        "ALTER TABLE tenant_b.outbox SET UNLOGGED",
        "CREATE UNLOGGED TABLE tenant_c.part PARTITION OF tenant_c.outbox DEFAULT",
        "CREATE TABLE tenant_a.child () INHERITS (tenant_a.outbox)",
    )
    for table in ("tenant_a.outbox", "tenant_a.child", "tenant_b.outbox", "tenant_c.outbox"):
        stage.write("x", 1, table=table)
    unread = ["tenant_a.child", "tenant_b.outbox", "tenant_c.part"]
    assert _reported(stage, "table_not_read") == unread
    assert stage.values() == {"tenant_a/x": [1]}
    report = stage.bridge.end_of_call("verify", "--json").json
    assert (report["missing"], list(report["coverage"]["given_up"])) == (3, ["table_not_read"])


def test_a_foreign_partition_is_reported(stage):
    _add_tenant(stage, "tenant_a")
    stage.sql(
        "CREATE TABLE tenant_a.outbox_2 (LIKE tenant_a.outbox) PARTITION BY LIST (aggregateid)",
        "CREATE FOREIGN DATA WRAPPER nowhere",
        "CREATE SERVER elsewhere FOREIGN DATA WRAPPER nowhere",
    )
    stage.configure(schema="tenant_*", table="outbox*", columns=_BY_TENANT)
    stage.bridge.call("init")
    stage.write("x", 1, table="tenant_a.outbox")
    stage.drain()  # a backfill would need a server that answers
    stage.sql(
        "CREATE FOREIGN TABLE tenant_a.far PARTITION OF tenant_a.outbox_2 DEFAULT SERVER elsewhere"
    )
    assert _reported(stage, "table_not_read") == ["tenant_a.far"]


def test_tables_that_join_with_rows_between_two_checks_are_reported(stage):
    _add_tenant(stage, "tenant_a")
    _add_partitioned_tenant(stage, "tenant_b")
    stage.configure(schema="tenant_*", columns=_BY_TENANT)
    stage.bridge.call("init")
    _add_tenant(stage, "draft")
    stage.sql(*(f"CREATE TABLE {name} (LIKE tenant_a.outbox)" for name in ("filled", "empty")))
    for table in ("draft.outbox", "filled", "tenant_a.outbox"):
        stage.write("x", 1, table=table)
    stage.sql("ALTER SCHEMA draft RENAME TO tenant_c")
    assert _reported(stage, "table_joined_late") == ["tenant_c.outbox"]
    stage.sql(
        "ALTER TABLE tenant_b.outbox ATTACH PARTITION filled FOR VALUES IN ('x')",
        "ALTER TABLE tenant_b.outbox ATTACH PARTITION empty DEFAULT",
    )
    stage.bridge.call("init")
    assert _reported(stage, "table_joined_late") == ["public.filled"]
    assert stage.verified() == {"missing": 2, "compared": 1}


def test_a_pattern_that_matches_no_table_is_refused(stage):
    stage.configure(schema="tenant_*")
    refused = stage.bridge.end_of_call("init")
    assert (refused.code, "no table that matches tenant_*.outbox" in refused.err) == (3, True)


def test_messages_are_published_without_any_table(stage):
    stage.configure(layout="custom", message_prefix="outbox", columns=_MESSAGES)
    stage.bridge.call("init")
    _emit(stage, _message(1))
    _emit(stage, _message(7), prefix="outbox2")
    _emit(stage, _message(8), transactional=False)
    _emit(stage, b"\xff\0 is no JSON")
    with stage.engine.connect() as undone:
        undone.exec_driver_sql("SELECT pg_logical_emit_message(true, 'outbox', '{}')")
    _emit(stage, _message(2))
    assert "message_not_transactional" in stage.bridge.end_of_run("relay", "--until-caught-up").err
    _emit(stage, _message(3))
    stage.drain()
    assert stage.values() == {"a": [1, 2, 3]}
    headers = dict(stage.records()[0].headers)
    assert (headers["id"], headers["ce_type"]) == (b"a1", b"Made")
    [parked] = json.loads(stage.bridge.call("dlq", "list", "--json"))["orders"]["parked"]
    assert 'no valid JSON at $."body"' in parked["reason"]
    assert "is no JSON" in stage.bridge.call("dlq", "show", parked["persistence_id"], "--payload")
    assert stage.verified() == {"compacted": 3, "parked": 1, "compared": 0}
    assert "acknowledged message_not_transactional" in stage.bridge.call("acknowledge")


def test_a_new_cursor_on_an_advanced_slot_keeps_the_messages_in_it(stage, kafka):
    stage.configure(layout="custom", message_prefix="outbox", columns=_MESSAGES)
    stage.bridge.call("init")
    _emit(stage, b"x" * (KEPT_BYTES + 1_000_000), prefix="filler")
    _emit(stage, _message(1))
    stage.drain()
    _emit(stage, _message(2))
    kafka.delete_topics(prefix=f"{stage.app}--orders--cursors")
    stage.bridge.run("cursors", "reanchor", "--yes")
    _emit(stage, _message(3))
    stage.drain()
    assert stage.values() == {"a": [1, 2, 3]}
    first, second, _ = (int(dict(one.headers)["ce_sequence"]) for one in stage.records())
    assert second > first + 1
