"""A tenant's table whose columns have other types stops no other table of a pattern."""

import json
import uuid
from collections import defaultdict

import pytest
from sqlalchemy import make_url

from tests.integration.outbox_stage import OutboxStage

_USUAL = {
    "id": "bigint",
    "aggregatetype": "varchar(50)",
    "aggregateid": 'text COLLATE "C"',
    "type": "text DEFAULT 'Changed'",
    "payload": "jsonb",
    "at": "timestamptz DEFAULT clock_timestamp()",
    "sent_at": "timestamptz",
}
_READABLE = {
    "usual": {},
    "text_id": {"id": "text"},
    "others": {"aggregatetype": "topic", "aggregateid": "int", "payload": "json"},
    "collated": {"aggregateid": 'text COLLATE "POSIX"', "sent_at": "boolean"},
}
_UNFIT = {"bytes": {"payload": "bytea"}, "no_time": {"at": "text DEFAULT 'noon'"}}
_COLUMNS = {
    "id": "id",
    "persistence_id": ["$table", "aggregateid"],
    "timestamp": "at",
    "sent": "sent_at",
}
_REINSTALL = (["uninstall"], ["init"], ["cursors", "reanchor", "--yes", "--drop-events"])


@pytest.fixture
def stage(tmp_path, database_url, kafka, app):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.sql("CREATE TYPE topic AS ENUM ('order')")
    stage.configure(table="t_*", columns=_COLUMNS)
    return stage


def _create(stage, tenants):
    for name, types in tenants.items():
        columns = ", ".join(f"{column} {kind}" for column, kind in (_USUAL | types).items())
        stage.sql(f"CREATE TABLE t_{name} ({columns})")


def _write(stage, tenants, *numbers):
    insert = (
        "INSERT INTO t_{0} (id, aggregatetype, aggregateid, payload)"
        """ VALUES ('{1}', 'order', '7', '{{"n": {1}}}')"""
    )
    stage.sql(*(insert.format(name, n) for name in tenants for n in numbers))


def _parked(stage):
    return json.loads(stage.bridge.call("dlq", "list", "--json"))["orders"]["parked"]


def test_tenants_with_other_types_at_init(stage):
    unfit = _UNFIT | {"renamed": {}}
    _create(stage, _READABLE | unfit)
    stage.sql("ALTER TABLE t_renamed RENAME at TO written_at")
    _write(stage, _READABLE | unfit, 9, 10)
    stage.bridge.call("init")
    _write(stage, _READABLE | unfit, 11)
    stage.drain()
    assert stage.values() == {f"t_{name}/7": [9, 10, 11] for name in _READABLE}
    assert stage.verified() == {"parked": 3, "compared": 12}
    checked = stage.bridge.call("check", "--connect")
    assert all(f"the backfill lacks 2 rows of public.t_{name}" in checked for name in unfit)

    assert "replay its parked rows and discard those that stay parked" in checked
    stage.sql(
        "ALTER TABLE t_bytes ALTER payload TYPE jsonb USING convert_from(payload, 'UTF8')::jsonb",
        "ALTER TABLE t_no_time ALTER at DROP DEFAULT, ALTER at TYPE timestamptz USING now()",
        "ALTER TABLE t_renamed RENAME written_at TO at",
    )
    stage.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    stage.drain()
    for one in _parked(stage):
        event = one["persistence_id"], str(one["first"])
        stage.bridge.end_of_call("dlq", "discard", *event, "--wait", "0")
    stage.drain()
    for command in _REINSTALL:
        stage.bridge.call(*command)
    found = defaultdict(list)
    for record in stage.records():
        found[record.key.decode()].append(json.loads(record.value)["n"])
    in_order = {f"t_{name}/7": [9, 10, 11] for name in _READABLE | _UNFIT}
    assert (found, _parked(stage)) == (in_order | {"t_renamed/7": [11, 9, 10]}, [])


def test_tenants_with_other_types_that_come_before_the_backfill_is_read(stage):
    later = {name: types for name, types in (_READABLE | _UNFIT).items() if types}
    _create(stage, {"usual": {}})
    _write(stage, ["usual"], 1)
    stage.bridge.call("init")
    _create(stage, later)
    _write(stage, later, 1)
    stage.bridge.call("status")
    stage.drain()
    stage.bridge.call("cursors", "reanchor", "--yes")
    assert stage.values() == {f"t_{name}/7": [1] for name in _READABLE}
    assert stage.verified() == {"parked": 2, "compared": 4}


def test_a_later_tenant_that_the_relay_may_not_read_does_not_stop_the_backfill(stage):
    role = f"relay_{uuid.uuid4().hex[:8]}"
    columns = {key: value for key, value in _COLUMNS.items() if key != "sent"}
    stage.configure(table="t_*", columns=columns)
    stage.sql(f"CREATE ROLE {role} LOGIN REPLICATION")
    _create(stage, {"usual": {}})
    _write(stage, ["usual"], 1)
    stage.bridge.call("init", "--relay-role", role)
    _create(stage, {"later": {}})
    _write(stage, ["later"], 1)
    url = make_url(stage.url).set(username=role).render_as_string(hide_password=False)
    stage.configure(table="t_*", columns=columns, url=url)
    stage.drain()
    assert stage.values() == {"t_usual/7": [1], "t_later/7": [1]}
