"""Column types, server modes and keys of other people's tables, and the hints for them."""

import re

import pytest
from sqlalchemy import make_url

from tests.adopt.test_command import discover, role, stage, url

__all__ = ["role", "stage", "url"]

on_postgresql = pytest.mark.parametrize("url", ["postgresql"], indirect=True)
on_mariadb = pytest.mark.parametrize("url", ["mariadb"], indirect=True)

_EVENTS = (
    "CREATE TABLE events (tenant_id varchar(9), stream_id varchar(9), version int, "
    "type varchar(9), data json, PRIMARY KEY (tenant_id, stream_id, version))"
)
_INSERT = """INSERT INTO events VALUES ('{0}', 's', 1, 'Added', '{{"n": 1}}')"""


def without_tenant(stage, **keys):
    columns = {"persistence_id": "stream_id", "sequence_nr": "version", "payload": "data"}
    stage.configure(layout="custom", table="events", columns=columns | {"tags": "events"}, **keys)


@on_postgresql
def test_tenants_are_kept_apart_and_a_key_that_merges_them_is_refused(stage):
    stage.sql(_EVENTS, _INSERT.format("a"), _INSERT.format("b"))
    found = discover(stage)
    assert "ordering: wal" in found.out
    without_tenant(stage, ordering="wal")
    refused = stage.bridge.end_of_call("init")
    assert (refused.code, "holds several" in refused.err) == (3, True), refused
    stage.bridge.config.write_text(found.out)
    stage.bridge.call("init")
    stage.drain()
    assert stage.values() == {"a/s": [1], "b/s": [1]}


@on_postgresql
def test_the_log_accepts_a_repeated_row_without_a_tenant(stage):
    stage.sql("CREATE TABLE events (stream_id text, version int, data json)")
    stage.sql(*["""INSERT INTO events VALUES ('s', 1, '{"n": 1}')"""] * 2)
    without_tenant(stage, ordering="wal")
    stage.bridge.call("init")
    stage.drain()
    assert stage.values() == {"s": [1]}


@on_mariadb
def test_tenants_lose_no_event_where_a_key_is_one_column(stage):
    stage.sql(_EVENTS, _INSERT.format("a"), _INSERT.format("b"))
    without_tenant(stage)
    refused = stage.bridge.end_of_call("init")
    assert (refused.code, "holds several" in refused.err) == (3, True), refused
    assert "`bridge init` may refuse them" in discover(stage).out
    refused = stage.bridge.end_of_call("init")
    assert (refused.code, "nothing shows their order" in refused.err) == (3, True), refused
    stage.sql("ALTER TABLE events ADD id serial")
    assert "version is unique only with tenant_id" in discover(stage).out
    stage.bridge.call("init")
    stage.drain()
    assert sorted(dict(record.headers)["tenant_id"] for record in stage.records()) == [b"a", b"b"]


@pytest.mark.parametrize(
    ("url", "is_partitioned"),
    [("postgresql", False), ("postgresql", True), ("mariadb", False)],
    indirect=["url"],
)
def test_an_installed_journal_that_merges_tenants_gets_a_warning(stage, is_partitioned):
    stage.sql(_EVENTS + (" PARTITION BY LIST (tenant_id)" if is_partitioned else ""))
    if is_partitioned:
        stage.sql("CREATE TABLE all_tenants PARTITION OF events DEFAULT")
    without_tenant(stage)
    stage.bridge.call("init")
    stage.sql(_INSERT.format("a"), _INSERT.format("b"))
    for command in (["init"], ["check", "--connect"]):
        ended = stage.bridge.end_of_call(*command)
        assert (ended.code, "no unique index" in ended.out + ended.err) == (0, True), ended


@on_postgresql
@pytest.mark.parametrize("statement", [0, 1])
def test_the_hint_for_a_large_object_makes_the_payload_readable(stage, statement):
    stage.sql(
        'CREATE TABLE "Outbox" (id serial PRIMARY KEY, "Payload" oid NOT NULL)',
        """INSERT INTO "Outbox" VALUES (1, lo_from_bytea(0, '{"n": 1}'))""",
    )
    refused = discover(stage)
    assert (refused.code, "column Payload has type oid" in refused.err) == (3, True), refused
    stage.sql(re.findall("`(ALTER .*?)`", refused.err)[statement])
    assert 'value: {"n": 1}' in discover(stage).err


def _without_topics(notes):
    """Other tests create and delete topics on these brokers meanwhile."""
    return re.sub(r"Topics:\n(  .*\n)+", "", notes)


@on_mariadb
def test_the_sql_mode_changes_nothing(stage, role):
    account = make_url(role)
    stage.sql(f"GRANT ALL ON {account.database}.* TO {account.username}")
    expected = _without_topics(discover(stage, url=role).err)
    assert "CREATE" not in expected
    for mode in ("ANSI_QUOTES", "ANSI", "NO_BACKSLASH_ESCAPES", "ORACLE", "MSSQL", "TRADITIONAL"):
        in_mode = account.update_query_dict({"sql_mode": mode}).render_as_string(False)
        found = discover(stage, url=in_mode)
        assert (_without_topics(found.err), "key: o-1" in found.err) == (expected, True), mode


@on_mariadb
def test_a_mark_of_type_bit_is_read(stage):
    stage.sql(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload json, published bit(1) NOT NULL)",
        "INSERT INTO outbox VALUES (1, '{}', 1), (2, '{}', 0)",
    )
    assert "found in 1 of the 2 sampled rows" in discover(stage).out


def test_init_refuses_a_sent_value_that_misses_the_sent_rows(stage):
    stage.sql(
        "CREATE TABLE outbox (id serial PRIMARY KEY, payload json NOT NULL, status varchar(9))",
        """INSERT INTO outbox VALUES (1, '{"n": 1}', 'SENT'), (2, '{"n": 2}', 'NEW')""",
    )
    proposal, config = discover(stage).out, stage.bridge.config
    wrong = "sent" if stage.is_postgres else "done"  # MariaDB's collation ignores the case
    config.write_text(proposal.replace("{status: SENT}", f"{{status: {wrong}}}"))
    refused = stage.bridge.end_of_call("init")
    assert (refused.code, "held-rows" in refused.err) == (3, True), refused
    setting = re.search("`(sent: .*?)`", refused.err)[1]
    config.write_text(proposal.replace("sent: {status: SENT}", setting))
    stage.bridge.call("init")
    stage.drain()
    assert stage.values() == {"2": [2]}
