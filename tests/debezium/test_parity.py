"""Real Debezium and bridge, configured by importing its connector, publish the same rows alike."""

import json
import re
import uuid
from dataclasses import dataclass, replace
from itertools import cycle

import psycopg
import pytest

from tests.debezium.comparison import JSON, ROUTER, Comparison, converters, routing
from tests.services.debezium import (
    AVRO_CONVERTER_PLUGIN,
    POSTGRES_PLUGIN,
    connect_worker,
    outbox_connector,
)

pytestmark = pytest.mark.stores

_KEYS = ["1", "", " a b ", 'q"b\\s/', "tab\tline\n\x01\x1f\x7f", "Größe", "日本", "😀", "\u2028"]
_DOCUMENTS = [
    "{}",
    '{ "b": 1,\n "a": {"z": true, "y": {"x": "deep"}}, "empty": {} }',
    r'{"text": "é 日本 😀 \ud83d\ude00 \"q\" \\ \/ \b\f\n\r\t \u001f \u007f \u2028", "ключ😀": ""}',
    '{"n": [0, -1, 2147483647], "long": 2147483648, "min": -9223372036854775808, "zero": -0}',
    '{"a": 1.0, "b": 19.990, "c": 0.001, "d": 0.0009, "e": 9999999.5, "f": 10000000.5, "g": -0.0}',
    '{"pi": 3.14159265358979323846264, "small": 1.5e-10, "exponent": 1e2, "large": 1.25e300}',
    '{"null": null, "nested": {"null": null}, "none": [], "holes": [1, null, 2]}',
    '{"items": [{"sku": "a", "n": 1, "tags": ["x"]}, null, {"sku": "b", "n": 2, "tags": ["y"]}]}',
    '{"grid": [[1, 2], [], [3]], "rows": [[{"a": {"b": 1}}], [{"a": {"b": 2}, "c": 3}]]}',
    '{"twice": 1, "other": 2, "twice": "last"}',
    '{"mixed": [1, "two"]}',
    '{"widths": [1, 2.5]}',
    '{"only": [null]}',
    '{"first": [[], [1]]}',
    '{"big": 123456789012345678901234567890}',
    '{"items": [{"price": 1}, {"price": 1.5}]}',
    '{"items": [{"a": 1}, {"a": null}, {"a": 2}]}',
    '{"items": [{"a": 1}, null, {"a": 2, "b": 3}]}',
    '{"": 1}',
    '{"": null, " ": {"a": {}}}',
    "[1, 2]",
    '[{"a": 1}]',
    "[]",
    '"a string"',
    "12.50",
    "null",
    None,
]
_TEXTS = [
    "",
    " \t\n",
    "\u00a0",
    "not JSON",
    ' {"indented": 1}',
    '{"cut": ',
    '{"a": 1} and more',
    '{"nan": NaN}',
    '{"huge": 1e999}',
    r'{"lone": "\ud800"}',
]
_EXTRA_COLUMNS = {
    "note": ("text", 'é"😀'),
    "small": ("smallint", -7),
    "amount": ("integer", 42),
    "version": ("bigint", 2**63 - 1),
    "urgent": ("boolean", True),
    "tenant": ("uuid", uuid.UUID(int=7)),
    "context": ("json", '{"a": [1]}'),
    "seen": ("timestamp", "1969-12-31 23:59:58.5"),
    "coarse": ("timestamp(3)", "2024-02-29 01:02:03.456"),
    "zoned": ("timestamptz", "2024-02-29 01:02:03.12+02"),
    "zoned3": ("timestamptz(3)", "2024-02-29 01:02:03.12+02"),
    "zoned0": ("timestamptz(0)", "2024-02-29 01:02:03+02"),
    "seconds": ("timestamp(0)", "2024-02-29 01:02:03"),
    "whole": ("timestamptz", "2024-02-29 01:02:03+00"),
}


def _placed(placement):
    items = [f"type:{placement}:eventType", f"id:{placement}:eventId"]
    items += [f"{column}:{placement}" for column in _EXTRA_COLUMNS]
    return {f"{ROUTER}table.fields.additional.placement": ",".join(items)}


_EXPAND = {f"{ROUTER}table.expand.json.payload": "true"}
_TOMBSTONES = {f"{ROUTER}route.tombstone.on.empty.payload": "true"}
_KEEP = {
    f"{ROUTER}table.json.payload.null.behavior": "optional_bytes",
    f"{ROUTER}table.json.payload.empty.array.behavior": "optional_string",
}
_ROLES = {
    "id": "table.field.event.id",
    "aggregatetype": "route.by.field",
    "aggregateid": "table.field.event.key",
    "type": "table.field.event.type",
    "payload": "table.field.event.payload",
}


@dataclass
class Case:
    """A connector and its table.

    Attributes:
        renamed: the columns have other names than the router's defaults.
        without: payloads that contain one of these are left out.
    """

    options: dict[str, str]
    key_type: str = "text not null"
    payload_type: str = "text"
    aggregate_types: tuple[str, ...] = ("Order", "line-item")
    renamed: bool = False
    topic: str = "${routedByValue}"
    without: tuple[str, ...] = ()

    @property
    def names(self):
        return {column: f"my_{column}" if self.renamed else column for column in _ROLES}

    @property
    def keys(self):
        if self.key_type.startswith("text"):
            return _KEYS
        return [uuid.UUID(int=n) for n in range(5)] if "uuid" in self.key_type else [0, -5, 32767]

    @property
    def payloads(self):
        if self.payload_type == "bytea":
            return [b"\x00\xff\xfe", b"", b" ", b'{"a": 1}', None]
        texts = _DOCUMENTS + (_TEXTS if self.payload_type == "text" else [])
        return [text for text in texts if not any(part in (text or "") for part in self.without)]


def _slow(*arguments, **options):
    return pytest.param(Case(*arguments, **options), marks=pytest.mark.slow)


_CASES = {
    "worker defaults": Case({}, payload_type="jsonb"),
    "strings, header aliases": Case(converters("string", "string") | _placed("header")),
    "expanded, tombstones": Case(converters("json", "json") | _EXPAND | _TOMBSTONES),
    "expanded in an envelope with schemas": Case(
        converters("schemas", "schemas") | _EXPAND | _KEEP | _placed("envelope"),
        key_type="bigint not null",
        # Debezium names a schema after the first aggregate type that it saw with it.
        aggregate_types=("Order",),
    ),
    "renamed columns, one topic": Case(
        converters("schemas", "schemas")
        | _EXPAND
        | {f"{ROUTER}table.field.event.timestamp": "stamp"},
        key_type="uuid",
        payload_type="json",
        renamed=True,
        topic="all",
    ),
    "bytes": Case(
        converters("json", "json")
        | {"value.converter": "io.debezium.converters.BinaryDataConverter"}
        | _TOMBSTONES,
        key_type="integer not null",
        payload_type="bytea",
    ),
    "strings, tombstones": _slow(converters("string", "string") | _TOMBSTONES, "uuid not null"),
    "JSON strings": _slow(converters("json", "json"), topic="$1.events"),
    "envelope, tombstones": _slow(converters("json", "json") | _placed("envelope") | _TOMBSTONES),
    "expanded jsonb": _slow(
        converters("string", "json") | _EXPAND | _KEEP,
        payload_type="jsonb",
    ),
    "expanded structs as strings": _slow(converters("string", "string") | _EXPAND),
    "envelope as a string": _slow(converters("string", "string") | _placed("envelope")),
    "bytes in base64": _slow({}, key_type="smallint", payload_type="bytea"),
    "JSON headers": _slow(converters("json", "json", "json") | _placed("header")),
    "JSON headers with schemas": _slow(converters(None, None, "schemas") | _placed("header")),
    "a delegate for text": _slow(
        {
            "value.converter": "io.debezium.converters.BinaryDataConverter",
            "value.converter.delegate.converter.type": JSON,
            "value.converter.delegate.converter.type.schemas.enable": "false",
        }
    ),
    "CloudEvents headers": _slow(
        converters("string", "string")
        | {
            f"{ROUTER}table.fields.additional.placement": "id:header:ce_id,type:header:ce_type,"
            "note:header:content-type,zoned:header:ce_time,aggregatetype:header:ce_source,"
            "tenant:header:ce_subject"
        }
    ),
}
# The converter fails on names that Avro forbids, and writes a lone surrogate as "?".
_NOT_AVRO = ("ключ", '" ":', "lone")
_AVRO_CASES = {
    "strings": Case({}, payload_type="jsonb"),
    "bytes": Case(_TOMBSTONES, "smallint not null", "bytea"),
    "expanded": Case(_EXPAND, "uuid not null", without=_NOT_AVRO),
    "expanded in an envelope": Case(
        _EXPAND | _KEEP | _placed("envelope"), "bigint", "json", ("Order",), without=_NOT_AVRO
    ),
}


@pytest.fixture(scope="module")
def worker(kafka):
    with connect_worker(kafka.bootstrap_servers) as running:
        yield running


@pytest.fixture(scope="module")
def avro_worker(kafka):
    plugins = (POSTGRES_PLUGIN, AVRO_CONVERTER_PLUGIN)
    with connect_worker(kafka.bootstrap_servers, plugins) as running:
        yield running


def _create_table(url, case):
    types = ("uuid primary key", "varchar(255) not null", case.key_type, "text not null")
    columns = dict(zip(case.names.values(), (*types, case.payload_type), strict=True))
    columns |= {name: declared for name, (declared, _) in _EXTRA_COLUMNS.items()}
    listed = ", ".join(f"{name} {declared}" for name, declared in columns.items())
    with psycopg.connect(url) as connection:
        connection.execute(f"CREATE TABLE outbox ({listed}, stamp timestamp)")


def _insert_rows(url, case):
    """Insert a row for each payload, and return their ids."""
    ids = []
    with psycopg.connect(url) as connection:
        for n, (key, payload) in enumerate(zip(cycle(case.keys), case.payloads)):
            ids.append(str(uuid.uuid4()))
            extra = [value if n % 3 else None for _, value in _EXTRA_COLUMNS.values()]
            kind = case.aggregate_types[n % len(case.aggregate_types)]
            values = [ids[-1], kind, key, "Créé" if n % 5 else "", payload, *extra]
            marks = ", ".join(["%s"] * len(values))
            stamp = "date_trunc('milliseconds', now() AT TIME ZONE 'UTC') - interval '1 hour'"
            connection.execute(f"INSERT INTO outbox VALUES ({marks}, {stamp})", values)
    return ids


@pytest.mark.parametrize("case", _CASES.values(), ids=_CASES)
def test_records_are_equal(case, worker, kafka, database_url, app, tmp_path, monkeypatch):
    _compare(case, worker, kafka, database_url, app, tmp_path, monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize("case", _AVRO_CASES.values(), ids=_AVRO_CASES)
def test_avro_records_are_equal(
    case, avro_worker, apicurio, kafka, database_url, app, tmp_path, monkeypatch
):
    """Equal bytes include the schema's id, so bridge has found the connector's schemas."""
    settings = {
        "": "io.apicurio.registry.utils.converter.AvroConverter",
        ".apicurio.registry.url": apicurio.url.replace("ccompat/v7", "registry/v2"),
        ".apicurio.registry.auto-register": "true",
        ".apicurio.registry.as-confluent": "true",
        ".apicurio.registry.use-id": "contentId",
        ".apicurio.registry.headers.enabled": "false",
    }
    options = {f"{side}.converter{k}": v for side in ("key", "value") for k, v in settings.items()}
    with apicurio.client() as client:  # each shape of an expanded payload is another version
        client.set_compatibility(level="NONE")
        try:
            case = replace(case, options=options | case.options)
            _compare(case, avro_worker, kafka, database_url, app, tmp_path, monkeypatch)
        finally:
            client.set_compatibility(level="BACKWARD")


def _compare(case, worker, kafka, database_url, app, tmp_path, monkeypatch):
    renamed = {ROUTER + _ROLES[role]: name for role, name in case.names.items() if case.renamed}
    connector = outbox_connector(database_url, routing(app, case.topic) | renamed | case.options)
    monkeypatch.setenv("DB_PASSWORD", connector["database.password"])
    _create_table(database_url, case)
    comparison = Comparison(worker, kafka.bootstrap_servers, app, connector, tmp_path)
    bridge = comparison.imported()
    bridge.call("init")
    ids = []

    def write():
        worker.wait_until_streaming(app, database_url)
        ids.extend(_insert_rows(database_url, case))
        return len(ids)

    expected = comparison.of_connector(write)
    actual = comparison.of_relay(bridge)

    assert actual == expected
    headers = [dict(r[2])["id"].decode() for records in actual.values() for r in records]
    assert sorted(re.findall("[0-9a-f-]{36}", " ".join(headers))) == sorted(ids)
    assert bridge.verify()["rows"] == len(ids)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "arguments", "as_object"),
    [
        ({}, ["--column=payload=text"], False),
        ({}, ["--column=payload=json"], True),
        (_EXPAND, [], True),
    ],
    ids=["strings", "objects", "expanded"],
)
def test_records_of_logical_messages_are_equal(
    options, arguments, as_object, worker, kafka, database_url, app, tmp_path, monkeypatch
):
    messages = {
        "transforms": "decode,outbox",
        "transforms.decode.type": "io.debezium.connector.postgresql.transforms."
        "DecodeLogicalDecodingMessageContent",
        "message.prefix.include.list": "shop",
        "table.exclude.list": ".*",
        "publication.autocreate.mode": "all_tables",
        f"{ROUTER}table.fields.additional.placement": "type:header:eventType",
    }
    options = routing(app) | converters("schemas", "json") | messages | options
    connector = outbox_connector(database_url, options)
    del connector["table.include.list"]
    monkeypatch.setenv("DB_PASSWORD", connector["database.password"])
    comparison = Comparison(worker, kafka.bootstrap_servers, app, connector, tmp_path)
    bridge = comparison.imported(*arguments)
    bridge.call("init")

    def write():
        worker.wait_until_streaming(app, database_url)
        with psycopg.connect(database_url) as connection:
            for n, (key, text) in enumerate(zip(filter(None, _KEYS), _DOCUMENTS, strict=False)):
                event = {
                    "id": f"e{n}",
                    "aggregatetype": "Order",
                    "aggregateid": key,
                    "type": "Paid",
                }
                payload = text if as_object else json.dumps(text)
                content = f'{json.dumps(event)[:-1]}, "payload": {payload}}}'
                connection.execute("SELECT pg_logical_emit_message(true, 'shop', %s)", [content])
        return n + 1

    expected = comparison.of_connector(write)
    assert comparison.of_relay(bridge) == expected
