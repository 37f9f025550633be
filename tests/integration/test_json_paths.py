"""Columns that are paths into JSON, times as text, and events without a key."""

import json

import pytest

from tests.integration.outbox_stage import OutboxStage
from tests.waiting import wait_until

_COLUMNS = {
    "persistence_id": 'body."head"."order.id"',
    "optional_key": True,
    "event_id": "id",
    "payload": 'body."data"',
    "event_type": 'body."head"."event-type"',
    "timestamp": 'body."head"."at"',
    "tags_column": 'body."head"."topics"',
    "tags_format": "commas",
    "headers": ['body."head"."trace"'],
    "metadata": "extra",
}


def _body(key="a", at="2026-03-02T10:15:30.1239+01:00", **more):
    head = {"order.id": key, "event-type": "Placed", "at": at, "topics": "x,y", "trace": 7}
    return json.dumps({"head": json.dumps(head), "data": {"n": 1}} | more)


@pytest.mark.parametrize("kind", ["text", "jsonb"])
@pytest.mark.parametrize("ordering", ["snapshot", "wal"])
@pytest.mark.sampled
def test_on_postgresql(ordering, kind, tmp_path, database_url, kafka, app):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.sql(f"CREATE TABLE events (id serial PRIMARY KEY, body {kind}, extra text DEFAULT '[]')")

    def write(*bodies):
        for body in bodies:
            stage.sql(f"INSERT INTO events (body) VALUES (CAST(:body AS {kind}))", body=body)

    write(_body())
    stage.configure(layout="custom", ordering=ordering, columns=_COLUMNS)
    stage.bridge.call("init")
    write(_body(None, "1772442930123"), _body("b", "2026-03-02 09:15:30.123", data='{"n": 1}'))
    write(_body("time", "2026-02-30"), _body("now", "now"), _body("payload", data=None))
    write("{not JSON" if kind == "text" else '"only a string"')
    stage.drain()

    records = [record for record in stage.records() if record.topic == f"{app}.y"]
    assert [record.key for record in records] == [b"a", b"2", b"b"]
    for record in records:
        headers = dict(record.headers)
        assert record.value == b'{"n": 1}'
        assert (headers["ce_type"], headers["trace"]) == (b"Placed", b"7")
        assert headers["ce_time"] == b"2026-03-02T09:15:30.123Z"
    parked = json.loads(stage.bridge.call("dlq", "list", "--json"))["orders"]["parked"]
    reasons = {entity["persistence_id"]: entity["reason"] for entity in parked}
    assert "no time" in reasons.pop("time")
    assert "no time" in reasons.pop("now")
    assert 'no valid JSON at body."data"' in reasons.pop("payload")
    assert list(reasons) == ["7"]  # it has no topic
    assert '"data": null' in stage.bridge.call("dlq", "show", "payload", "--payload")
    assert stage.bridge.verify()["coverage"]["compared"] == 6
    stage.bridge.call("uninstall", "--drop-events")
    assert stage.sql("SELECT proname FROM pg_proc WHERE proname LIKE 'bridge%'") == []


def test_postgresql_follows_each_path_of_a_logged_row_once(tmp_path, database_url, kafka, app):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.sql(f"ALTER DATABASE {stage.engine.url.database} SET track_functions = 'pl'")
    stage.configure(columns={"persistence_id": 'payload."n"'})
    stage.bridge.call("init")
    stage.write("key", 1, 2, 3)
    stage.drain()

    assert list(stage.values()) == ["1", "2", "3"]
    calls = "SELECT calls FROM pg_stat_user_functions WHERE funcname = 'bridge_json_member'"
    assert wait_until(lambda: stage.sql(calls), 30, "the relay's session has ended") == [(3,)]


def test_on_sqlite(tmp_path, kafka, app):
    stage = OutboxStage(tmp_path, f"sqlite:///{tmp_path}/app.db", kafka.bootstrap_servers, app)
    stage.sql(
        "CREATE TABLE events (id text, n integer, body text, extra text, PRIMARY KEY (id, n))"
    )
    insert = "INSERT INTO events VALUES (:id, :n, :body, '[]')"
    stage.sql(insert, id="a", n=1, body=_body())
    own = {"persistence_id": "id", "sequence_nr": "n", "optional_key": False}
    stage.configure(layout="custom", ordering="auto", columns=_COLUMNS | own)
    stage.bridge.call("init")
    stage.sql(insert, id="a", n=2, body=_body(at="1772442930123"))
    long = "12.345678901234567891"
    stage.sql(insert, id="a", n=3, body=_body().replace('\\"trace\\": 7', f'\\"trace\\": {long}'))
    stage.sql(insert, id="bad", n=1, body="{not JSON")
    stage.sql(insert, id="now", n=1, body=_body(at="now"))
    stage.drain()
    assert stage.values() == {"a": [1] * 6}
    assert {dict(record.headers)["trace"] for record in stage.records()} == {b"7", long.encode()}
    assert {dict(one.headers)["ce_time"] for one in stage.records()} == {
        b"2026-03-02T09:15:30.123Z"
    }
    parked = json.loads(stage.bridge.call("dlq", "list", "--json"))["orders"]["parked"]
    assert {entity["persistence_id"] for entity in parked} == {"bad", "now"}


def test_repeated_keys_are_refused_also_with_a_path(tmp_path, database_url, kafka, app):
    outbox = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    outbox.sql(
        "CREATE TABLE ev (id text, nr int, body text)",
        """INSERT INTO ev VALUES ('a', 1, '{"data": 1}'), ('a', 1, '{"data": 2}')""",
    )
    keys = {"persistence_id": "id", "sequence_nr": "nr", "tags": "a"}
    paths = {"payload": 'body."data"', "event_type": 'body."type"', "timestamp": 'body."at"'}
    outbox.configure(layout="custom", table="ev", ordering="snapshot", columns=keys | paths)
    refused = outbox.bridge.end_of_call("init")
    assert (refused.code, "holds several events 'a'/1" in refused.err) == (3, True)
