"""A row of an outbox table that the relay does not publish is parked or reported."""

import json
import re

import pytest

from tests.hostile.consumer import TopicReader
from tests.integration.outbox_stage import OutboxStage
from tests.services.mysql import READABLE_LOG


@pytest.fixture(params=["postgres", "mariadb"])
def stage(request, tmp_path, kafka, app):
    if request.param == "postgres":
        url = request.getfixturevalue("database_url")
    else:
        url = request.getfixturevalue("mysql_database")(request.param, **READABLE_LOG)
    return OutboxStage(tmp_path, url, kafka.bootstrap_servers, app)


def _logged(stage, event):
    """Run a relay until it has caught up, and return its log lines of one kind."""
    end = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert end.work_code == 0, end.err
    return [json.loads(line) for line in end.err.splitlines() if f'"{event}"' in line]


def _given_up(stage):
    """Return the causes that `verify` names, and assert that it claims no agreement."""
    assert "agree" not in stage.bridge.end_of_call("verify").out
    return list(stage.bridge.end_of_call("verify", "--json").json["coverage"]["given_up"])


@pytest.mark.slow_cases("postgres")
def test_rows_without_a_topic_are_parked_and_deleted_ones_are_counted(stage):
    stage.sql(
        "CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype varchar(9),"
        " aggregateid varchar(9), type varchar(9), payload text)"
    )
    topics = {4: "NULL", 5: "''", 6: "'audit'"}
    for n in range(1, 10):
        topic = topics.get(n, "'order'")
        stage.sql(f"INSERT INTO outbox VALUES ({n}, {topic}, 'o{n}', 'T', :p)", p=f'{{"n": {n}}}')
    stage.configure(columns={"id": "id", "sent": False}, topics={"exclude": ["audit"]})
    stage.bridge.call("init")
    stage.sql("DELETE FROM outbox WHERE id IN (1, 7, 9)")
    assert sum(line["rows"] for line in _logged(stage, "backfill_rows_missing")) == 3
    assert stage.values() == {"o2": [2], "o3": [3], "o8": [8]}
    parked = json.loads(stage.bridge.call("dlq", "list", "--json"))["orders"]["parked"]
    assert {one["persistence_id"] for one in parked if "no topic" in one["reason"]} == {"o4", "o5"}
    assert stage.verified() == {"parked": len(parked), "compared": 3}
    assert _given_up(stage) == ["backfill_rows_missing"]
    commands = [("status",), ("verify",), ("relay", "--until-caught-up")]
    ends = [stage.bridge.end_of_run(*command) for command in commands]
    assert [end.code for end in ends] == [6, 6, 6]
    [hint] = {re.search(r"run `bridge ([^`]+)`", end.out + end.err)[1] for end in ends}
    stage.bridge.call(*hint.split())
    assert [stage.bridge.end_of_run(*command).code for command in commands] == [0, 0, 0]
    said = stage.bridge.call("uninstall", "--drop-events")
    assert f"{len(parked)} events parked and not published" in said


@pytest.mark.parametrize("stage", ["postgres"], indirect=True)
@pytest.mark.parametrize(
    ("tag", "published"), [("all", [0, 1]), ("order", [1])], ids=["all", "exclude"]
)
def test_a_deleted_row_without_a_topic_is_parked_until_the_routing_decides(stage, tag, published):
    stage.create_outbox()
    stage.configure()
    stage.bridge.call("init")
    insert = "INSERT INTO outbox VALUES (gen_random_uuid(), '', 'a', 'T', :payload)"
    stage.sql(insert, "DELETE FROM outbox", payload='{"n": 0}')
    stage.write("a", 1)
    stage.drain()
    assert (stage.values(), "`topics.all`" in stage.bridge.call("dlq", "list")) == ({}, True)
    topic = f"{stage.app}.{tag}"
    stage.configure(topics={"all": topic} if tag == "all" else {"exclude": [""]})
    stage.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    stage.drain()
    assert [json.loads(r.value)["n"] for r in stage.records() if r.topic == topic] == published


def test_a_key_that_is_reused_after_its_copy_was_purged_is_parked(stage):
    stage.sql(
        "CREATE TABLE events (entity varchar(9), nr bigint, body text, at timestamp(3) NULL,"
        " PRIMARY KEY (entity, nr))"
    )
    columns = {"persistence_id": "entity", "sequence_nr": "nr", "payload": "body", "tags": ["t"]}
    columns["timestamp"] = "at"
    ordering = "snapshot" if stage.is_postgres else "gaps"
    stage.configure(
        layout="custom", table="events", ordering=ordering, install="outbox", columns=columns
    )
    stage.bridge.call("init")
    stage.sql("INSERT INTO events VALUES ('a', 1, :p, now())", p='{"n": 1}')
    assert _logged(stage, "keys_repeated") == []
    stage.sql("DELETE FROM events", "INSERT INTO events VALUES ('a', 1, :p, now())", p='{"n": 2}')
    assert _logged(stage, "keys_repeated") == []
    assert stage.values() == {"a": [1]}
    assert "an earlier event has its sequence number" in stage.bridge.call("dlq", "list", "--json")


@pytest.mark.parametrize("stage", ["mariadb"], indirect=True)
def test_a_copy_from_a_binary_log_has_only_the_named_columns_and_is_mapped_again(stage):
    stage.sql(
        "CREATE TABLE outbox (id binary(16) PRIMARY KEY, aggregatetype varchar(9),"
        " aggregateid varchar(9), type varchar(9), payload text, iban text DEFAULT 'DE02100',"
        " body text CHARACTER SET latin1, tries int DEFAULT 7, at datetime(3) DEFAULT '2020-01-02')"
    )
    insert = """INSERT INTO outbox (id, aggregatetype, aggregateid, body)
        VALUES (UNHEX(MD5(:n)), 'order', 'a', CONCAT('{"n": "ä', :n, '"}'))"""
    stage.sql(insert, n=1)
    named = {"event_id": "id", "headers": ["tries", "body"], "timestamp": "at"}
    stage.configure(columns=named)
    stage.bridge.call("init")
    stage.sql(insert, n=2)
    stage.drain()
    assert stage.values() == {}
    letters = [one.value for one in TopicReader(stage.servers, f"{stage.app}--orders--dlq").read()]
    assert (len(letters), any(b"DE02100" in value for value in letters)) == (4, False)
    stage.sql("DELETE FROM outbox")
    corrected = named | {"payload": "body", "headers": ["tries"]}
    stage.sql("ALTER TABLE outbox ADD added_since text")
    stage.configure(columns=corrected | {"metadata": "added_since"})
    stage.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    stage.drain()
    assert stage.values() == {"a": ["ä1", "ä2"]}
    found = [dict(one.headers) for one in stage.records()]
    assert {(one["tries"], one["ce_time"]) for one in found} == {
        (b"7", b"2020-01-02T00:00:00.000Z")
    }
    assert [one["id"][:9] for one in found] == [b"c4ca4238-", b"c81e728d-"]


@pytest.mark.parametrize("is_published", [False, True])
@pytest.mark.sampled
def test_uninstall_counts_the_deleted_rows_of_an_unpublished_backfill(stage, is_published):
    stage.create_outbox()
    for key in "abc":
        stage.write(key, 1)
    stage.configure()
    stage.bridge.call("init")
    if is_published:
        stage.drain()
    stage.sql("DELETE FROM outbox WHERE aggregateid <> 'b'")
    said = stage.bridge.call("uninstall", *["--drop-events"] * (not is_published))
    assert ("the backfill had 2 events not known to be published" in said) != is_published


@pytest.mark.parametrize("stage", ["mariadb"], indirect=True)
@pytest.mark.parametrize("change", ["RENAME COLUMN payload TO body", "ADD COLUMN body json"])
def test_init_copies_the_rows_that_a_trigger_missed_before_a_rename_or_says_why_not(stage, change):
    stage.create_outbox()
    stage.configure(ordering="gaps")
    stage.bridge.call("init")
    stage.write("a", 1)
    stage.sql("DROP TRIGGER bridge_outbox_copy")
    stage.write("b", 2)
    stage.sql(f"ALTER TABLE outbox {change}")
    stage.configure(ordering="gaps", columns={"payload": "body"})
    said = stage.bridge.end_of_call("init").err
    stage.drain()
    is_renamed = change.startswith("RENAME")
    assert stage.values() == ({"a": [1], "b": [2]} if is_renamed else {"a": [1]})
    assert ("so they are not published" in said) != is_renamed
