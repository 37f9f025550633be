"""Proposals from facts about tables, without a database."""

import json

import pytest
from ruamel.yaml import YAML

from bridge.adopt.discover.database import BINLOG_SETTINGS
from bridge.adopt.discover.guessing import likelihood
from bridge.adopt.discover.output import proposal_yaml, url_without_secrets
from bridge.adopt.discover.proposal import Settings, candidates, propose
from bridge.adopt.discover.sample import sample_record
from bridge.adopt.discover.tables import ColumnFacts, Obstacle, TableFacts
from bridge.config.load import load_config
from bridge.errors import SetupError
from bridge.journals.mysql.binlog.setup import checks
from bridge.layouts import THIRD_PARTY_LAYOUTS, reference

SETTINGS = Settings("postgresql://shop@db/shop", "shop", "kafka:9092")
NO_LOG = Obstacle("log", False, "set wal_level")
PLAIN = "id:uuid aggregate_id event_type payload:json"


def table(name, columns, *rows, unique=("id",)):
    """Columns are ``name:kind``; ``serial`` is a rising integer, and ``?`` allows NULL."""
    found = {}
    for column in columns.split():
        own, _, kind = column.rstrip("?").partition(":")
        rises = kind == "serial"
        found[own] = ColumnFacts("integer" if rises else kind or "text", "?" in column, rises)
    printed = [[json.dumps(v) if isinstance(v, dict) else v for v in row] for row in rows]
    schema, _, name = name.rpartition(".")
    keys = tuple(frozenset(key.split()) for key in unique)
    sampled = tuple(dict(zip(found, row, strict=True)) for row in printed)
    return TableFacts(schema or "public", name, found, keys, sampled)


def proposed(*tables, obstacles=(), wanted=None):
    return propose(SETTINGS, candidates(tables, wanted), tables, obstacles)


def values(guesses):
    return {key: guess.value for key, guess in guesses.items()}


def unsure(proposal):
    return {
        key: one.reason for key, one in (proposal.keys | proposal.columns).items() if one.unsure
    }


@pytest.mark.parametrize("name", [n for n in THIRD_PARTY_LAYOUTS if "cassandra" not in n])
def test_a_built_in_layout_is_recognised_under_any_table_name(name):
    layout = THIRD_PARTY_LAYOUTS[name]
    kinds = dict.fromkeys(layout.names, "text")
    kinds[reference(layout.payload).column] = "bytes" if layout.binary else "json"
    if layout.timestamp:
        kinds[layout.timestamp] = {"ms": "integer"}.get(layout.time_format, layout.time_format)
    tables = [table("things", " ".join(map(":".join, kinds.items())), unique=())]
    if tags := layout.tag_table:
        tables.append(table(tags.table, " ".join([*tags.keys, tags.column]), unique=()))
    assert THIRD_PARTY_LAYOUTS[proposed(*tables).keys["layout"].value] == layout


def test_a_layout_without_a_key_is_marked_unless_the_table_adds_one():
    columns = "id:uuid listener_id event_type serialized_event publication_date:time"
    assert "no order" in unsure(proposed(table("event_publication", columns)))["persistence_id"]
    found = proposed(table("event_publication", f"{columns} aggregate_id"))
    assert values(found.columns) == {"persistence_id": "aggregate_id"}


def test_plain_names_are_guessed_without_doubt():
    columns = "Id:serial EventId:uuid AggregateType AggregateId Type Payload:bytes Headers:json?"
    row = ("1", "e-1", "order", "o-1", "Placed", b'{"n": 1}', {"trace": "t"}, "1700000000000")
    found = proposed(table("Outbox", f"{columns} CreatedAt:integer", row, unique=("Id", "EventId")))
    assert values(found.columns) == {
        "payload": "Payload",
        "payload_format": "bytes",
        "content_type": "application/json",
        "event_id": "EventId",
        "headers": "EventId",
        "id": "Id",
        "event_type": "Type",
        "persistence_id": "AggregateId",
        "tags_column": "AggregateType",
        "timestamp": "CreatedAt",
        "timestamp_format": "ms",
        "metadata": "Headers",
    }
    assert (found.keys["ordering"].value, unsure(found)) == ("wal", {})
    assert sample_record(found)[0] == [
        "topic: shop.order",
        "key: o-1",
        "type: Placed",
        "headers: content-type=application/json, EventId=e-1, trace=t, ce_*",
        'value: {"n": 1}',
    ]


def test_members_of_an_envelope_are_found_also_inside_a_string():
    headers = json.dumps({"event.type": "Placed", "partitionKey": "o-1"})
    found = proposed(
        table("outbox", "id:serial message", ("1", {"headers": headers, "body": {"n": 1}}))
    )
    assert values(found.columns).items() >= {
        ("payload", 'message."body"'),
        ("event_type", 'message."headers"."event.type"'),
        ("persistence_id", 'message."headers"."partitionKey"'),
        ("metadata", 'message."headers"'),
    }
    assert unsure(found).keys() >= {"payload", "event_type", "persistence_id"}
    assert {"key: o-1", "type: Placed", 'value: {"n": 1}'} <= {*sample_record(found)[0]}


@pytest.mark.parametrize(
    ("columns", "key", "alternative"),
    [
        ("order_id customer_id", "order_id", "customer_id"),
        ("aggregate_id partition_key", "partition_key", "aggregate_id"),
        ("tenant_id correlation_id", "id", "correlation_id"),
    ],
)
def test_an_ambiguous_key_is_marked_with_its_alternatives(columns, key, alternative):
    found = proposed(table("outbox", f"id:uuid type payload:json {columns}"))
    assert found.columns["persistence_id"].value == key
    assert alternative in unsure(found)["persistence_id"]


def test_ids_inside_json_are_only_named_as_possible_keys():
    row = ("1", json.dumps(json.dumps({"id": "u-1"})), {"__TypeId__": "Made", "sessionId": "s"})
    found = proposed(table("outbox", "id:serial payload:json headers:json", row))
    assert found.columns["event_type"].value == 'headers."__TypeId__"'
    assert unsure(found)["persistence_id"].endswith('or payload."id", headers."sessionId"')


@pytest.mark.parametrize(("unique", "number"), [("id", None), ("aggregate_id version", "version")])
def test_a_version_is_a_sequence_number_only_in_a_unique_key(unique, number):
    found = proposed(table("events", f"{PLAIN} version:integer", unique=("id", unique)))
    assert values(found.columns).get("sequence_nr") == number


def test_a_topic_column_with_gaps_is_not_used_because_rows_would_have_no_topic():
    rows = [("1", "t", {}), ("2", None, {})]
    found = proposed(table("outbox", "id:serial topic? payload:json", *rows))
    assert "tags_column: topic" in unsure(found)["tags"]


@pytest.mark.parametrize(
    "other",
    [
        table("orders", "id:serial customer_id status data:json created_at:time"),
        table("settings", "id:serial key value type"),
        table("events", "id:serial name description starts_at:time"),
        table("messages", "id:serial message_type content", ("1", "text", "hello")),
        table("notifications", "id:serial user_id type body sent_at:time"),
        table("inbox_messages", PLAIN),
        table("outbox_lock", "id:serial locked_at:time"),
    ],
    ids=str,
)
def test_other_tables_are_skipped(other):
    assert likelihood(other) == 0


def test_the_likeliest_table_is_chosen_and_the_others_are_named():
    tables = table("domain_events", f"{PLAIN} at:time"), table("outbox", PLAIN)
    assert "--table public.domain_events" in unsure(proposed(*tables))["table"]
    assert proposed(*tables, wanted="domain_events").table is tables[0]


@pytest.mark.parametrize(
    ("names", "schema", "name", "tags"),
    [
        ("tenant_1.outbox tenant_12.outbox", "tenant_*", "outbox", ["$schema"]),
        ("order_outbox offer_outbox", "public", "*_outbox", ["$table"]),
    ],
)
def test_tables_of_one_shape_become_a_pattern_only_under_wal(names, schema, name, tags):
    tables = [table(one, PLAIN) for one in names.split()]
    found = proposed(*tables)
    assert (found.keys["schema"].value, found.keys["table"].value) == (schema, name)
    assert found.columns["tags_column"].value == tags
    assert str(tables[1]) in unsure(proposed(*tables, obstacles=[NO_LOG]))["table"]


def test_a_pattern_never_takes_in_a_table_of_another_shape():
    tables = table("outbox_a", PLAIN), table("outbox_b", PLAIN), table("outbox_lock", "id")
    assert proposed(*tables).keys["table"].value == "outbox_a"


def test_without_the_log_only_the_trigger_is_proposed():
    found = proposed(table("outbox", PLAIN), obstacles=[NO_LOG])
    assert (found.keys["install"].value, found.for_log, found.required) == ("outbox", [NO_LOG], [])
    columns = "id:serial stream_id version:integer type data:json"
    store = table("events", columns, unique=("id", "stream_id version"))
    assert proposed(store, obstacles=[NO_LOG]).keys["install"].value == "outbox"


def test_a_table_without_a_payload_is_refused():
    with pytest.raises(SetupError, match="no column looks like a payload"):
        proposed(table("users", "id:serial name"), wanted="users")


@pytest.mark.parametrize("name", ["no", "007", "a: b #c", "${HOME}", "*x", "ü'\\"])
def test_names_and_values_stay_text(name, tmp_path):
    row = ("e", "k\napp: other", "T\u2028\x1b", {"password": "hunter2"})
    found = proposed(table(name, PLAIN, row), wanted=name)
    text = proposal_yaml(SETTINGS, found, SETTINGS.url)
    (tmp_path / "bridge.yaml").write_text(text)
    assert load_config(tmp_path / "bridge.yaml", {}).journals == found.config.journals
    assert "hunter2" not in text
    helm = YAML(typ="safe", pure=True).load(f"%YAML 1.1\n---\n{text}")
    assert helm["journals"]["outbox"]["table"] == name.replace("${", "$${")


@pytest.mark.parametrize(
    ("url", "shown", "needed"),
    [
        ("mysql://u@h:3306/d", "mysql://u@h:3306/d", []),
        ("mysql://u:p%40:w@h:3306/d", "mysql://u:${DB_PASSWORD}@h:3306/d", ["DB_PASSWORD"]),
        (
            "postgres://h/d?password=p&a=b",
            "postgres://h/d?password=${DB_PASSWORD}&a=b",
            ["DB_PASSWORD"],
        ),
        (
            "postgres://h/d?sslpassword=p",
            "postgres://h/d?sslpassword=${DB_SSL_PASSWORD}",
            ["DB_SSL_PASSWORD"],
        ),
    ],
)
def test_passwords_become_variables(url, shown, needed):
    assert url_without_secrets(url, {"_": url}) == (shown, needed)
    assert url_without_secrets(url, {"A": url, "DATABASE_URL": url}) == ("${DATABASE_URL}", [])


def test_the_binlog_settings_are_those_that_the_relay_checks():
    assert {name: value for name, (value, _) in checks._NEEDED.items()} == BINLOG_SETTINGS
