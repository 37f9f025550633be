"""`records.value` and `records.headers`, without servers."""

import json
from uuid import UUID

import pytest

from bridge.admin.context import JournalContext
from bridge.adopt.config_text import validated
from bridge.core.model.rows import JournalRow
from bridge.errors import ConfigError
from bridge.records.inbound import InboundRecord, decode
from bridge.records.topic_facts import TopicFacts

_TOPIC = TopicFacts("shop.orders", "", 1, 10**6, -1, 2**63 - 1, 2**63 - 1, append_time=True)
_COLUMNS = {"id": "id", "persistence_id": "key", "payload": "body", "tags": "orders"}
_NUMBERS = b'{"price": 1.10, "big": 1e400, "text": "\\u00e9", "user": {"id": 1E3}}'


def _config(records, *, top=None, **columns):
    journal = {"url": "postgresql://db.invalid/shop", "layout": "custom", "ordering": "wal"}
    journal |= {"columns": _COLUMNS | columns, "records": records}
    kafka = {"bootstrap_servers": "kafka.invalid:9092"}
    return validated({"app": "shop", "kafka": kafka, "journals": {"outbox": journal}} | (top or {}))


def _encoded(config, payload=b'{"n": 1}', number=1, content_type="application/json", **columns):
    metadata = tuple((f"column:{name}", text) for name, text in columns.items())
    time_ms = 1_714_564_800_120
    row = JournalRow(
        "o-1", number, payload, ("orders",), time_ms, "Paid", content_type, metadata, ()
    )
    encoder = JournalContext(config, "outbox").encoder(None)
    [encoded] = encoder.encode([row], {_TOPIC.name: _TOPIC}, 0)
    return encoded


def _value(members, payload=b'{"n": 1}', **columns):
    [record] = _encoded(_config({"value": members}), payload, **columns).records
    return record.value.decode()


def _event(record):
    headers = [(name, text.encode()) for name, text in record.headers]
    return decode(InboundRecord("t", 0, 0, record.key, record.value, headers), "outbox")


def test_members_come_from_columns_paths_and_constants():
    members = {
        "id": {"from": "id", "as": "number"},
        'meta."by"."user"': 'body."user"."id"',
        'meta."a.b"': {"constant": "shop"},
        "version": {"constant": 2},
        "labels": {"constant": "[]", "as": "json"},
        "urgent": {"from": "urgent", "as": "boolean"},
        "tenant": 'extra."tenant"',
    }
    assert _value(members, _NUMBERS, id="7", urgent="1", extra='{"tenant": "a"}') == (
        '{"id":7,"meta":{"by":{"user":1E3},"a.b":"shop"},"version":2,"labels":[],'
        '"urgent":true,"tenant":"a"}'
    )


@pytest.mark.parametrize("text", ['{"a": 1}', "12", 'x","admin":"true', "", "\0\n😀"])
def test_a_columns_text_stays_text(text):
    assert json.loads(_value({"note": "note", "data": "body"}, note=text))["note"] == text


def test_null_is_written_or_left_out():
    members = {"a": "a", "b": {"from": "b", "omit_null": True}, "c": 'body."none"'}
    assert _value(members) == '{"a":null,"c":null}'


@pytest.mark.parametrize(
    ("members", "payload"),
    [
        ({"é": {"constant": "é"}, "data": "body"}, _NUMBERS),
        ({"data": "body", "type": "type"}, b" [1, 2.50] "),
        ({'a."b"': {"from": "body", "as": "text"}}, 'no "JSON" é'.encode()),
        ({"data": {"from": "body", "as": "base64"}}, b"\0\xff\xfe"),
        ({"type": "type", "*": "body"}, _NUMBERS),
        ({'data."*"': "body", 'data."type"': "type"}, b"{}"),
    ],
)
def test_a_projection_gets_the_stored_payload(members, payload):
    columns = {"type": "Paid"} if "type" in members.values() else {}
    [record] = _encoded(_config({"value": members}), payload, **columns).records
    assert isinstance(json.loads(record.value), dict)
    event = _event(record)
    assert (event.payload, event.content_type, event.metadata) == (payload, "application/json", {})


def test_the_content_type_describes_the_value():
    config = _config({"value": {"text": {"from": "body", "as": "text"}}})
    [record] = _encoded(config, b"hello", content_type="text/plain").records
    assert dict(record.headers)["content-type"] == "application/json"
    assert _event(record).content_type == "text/plain"


def test_a_named_member_replaces_a_merged_one():
    value = _value({"*": "body", "price": "price", "type": "type"}, _NUMBERS, price="2", type="T")
    assert value == '{"price":"2","big":1e400,"text":"é","user":{"id":1E3},"type":"T"}'


@pytest.mark.parametrize(
    ("form", "written"),
    [
        ({"as": "iso"}, "2024-05-01T12:00:00.120Z"),
        ({"as": "iso", "digits": 7}, "2024-05-01T12:00:00.1200000Z"),
        ({"as": "iso", "digits": "shortest", "zone": "Asia/Tokyo"}, "2024-05-01T21:00:00.12+09:00"),
        ({"as": "iso", "digits": "python", "zone": "+00:00"}, "2024-05-01T12:00:00.120000+00:00"),
        ({"as": "iso", "digits": "java", "zone": "none"}, "2024-05-01T12:00:00.120"),
        ({"as": "sql"}, "2024-05-01 12:00:00"),
        ({"as": "epoch_s"}, 1714564800),
        ({"as": "epoch_s", "digits": 2}, 1714564800.12),
        ({"as": "epoch_ms"}, 1714564800120),
        ({"as": "epoch_us"}, 1714564800120000),
        ({"as": "epoch_ns"}, 1714564800120000000),
    ],
)
@pytest.mark.parametrize(
    "stored", ["2024-05-01 14:00:00.12+02", "2024-05-01 12:00:00.120000", "1714564800120"]
)
def test_times_have_the_usual_forms(form, written, stored):
    members = {"own": {"from": "at", **form}, "event": {"from": "$time", **form}}
    assert json.loads(_value(members, at=stored)) == {"own": written, "event": written}


def test_a_local_time_is_read_in_the_columns_zone():
    members = {"utc": {"from": "at", "as": "iso"}, "local": {"from": "at", "as": "sql"}}
    config = _config({"value": members}, timestamp="at", timezone="Asia/Tokyo")
    [record] = _encoded(config, at="2024-05-01 21:00:00").records
    assert record.value == b'{"utc":"2024-05-01T12:00:00.000Z","local":"2024-05-01 21:00:00"}'


def test_a_made_up_id_depends_on_the_row_and_not_on_its_sequence_number():
    config = _config({"value": {"id": {"from": "$id", "as": "uuid"}}})
    rows = [(1, "7"), (2, "7"), (1, "8")]
    values = [_encoded(config, number=number, id=id_).records[0].value for number, id_ in rows]
    first, again, other = (UUID(json.loads(value)["id"]) for value in values)
    assert first == again != other


def test_headers_are_renamed_and_may_take_bridges_names():
    headers = {"X-Id": "request", "user": 'body."user"."id"', "ce_type": {"constant": "mine"}}
    config = _config({"headers": headers | {"absent": "none"}})
    [record] = _encoded(config, _NUMBERS, request="r-1").records
    found = dict(record.headers)
    assert [found[name] for name in headers] == ["r-1", "1E3", "mine"]
    assert (record.value, config.records_of("outbox").description) == (_NUMBERS, "raw")
    event = _event(record)
    assert (event.type, event.metadata) == ("Paid", {"X-Id": "r-1", "user": "1E3"})


def test_a_tombstone_has_the_headers_and_no_value():
    records = {"value": {"data": "body"}, "headers": {"X-Id": "request", "n": 'body."n"'}}
    config = _config(records, top={"topics": {"compacted": "*"}})
    [record] = _encoded(config, None, request="r-1").records
    found = dict(record.headers)
    assert (record.value, found["X-Id"], "n" in found) == (None, "r-1", False)


@pytest.mark.parametrize(
    ("members", "payload", "reason"),
    [
        ({"data": "body"}, b'1,"admin":true', "its payload is not JSON"),
        ({"*": "body"}, b"[1]", "its payload is no JSON object"),
        ({"n": 'body."n"'}, b"<n/>", 'body."n" is not text in a JSON document'),
        (
            {"n": {"from": "note", "as": "number"}},
            b"{}",
            "note is not a number, which the member n",
        ),
        ({"n": {"from": "note", "as": "json"}}, b"{}", "note is not JSON"),
        ({"n": {"from": "note", "as": "iso"}}, b"{}", "note is not a time"),
    ],
)
def test_a_row_that_does_not_fit_is_parked_with_the_reason(members, payload, reason):
    problem = _encoded(_config({"value": members}), payload, note="s3cret").problem
    assert reason in problem
    assert "s3cret" not in problem


@pytest.mark.parametrize(
    ("records", "message"),
    [
        ({"value": {"a": {}}}, "needs either `from` or `constant`"),
        ({"value": {"a": "x", 'a."b"': "y"}}, "is also the object of other members"),
        ({"value": {"*": "other"}}, "only the payload can be merged"),
        ({"value": {"a": {"constant": "{", "as": "json"}}}, "is not JSON"),
        ({"value": {"a": {"from": "x", "digits": 3}}}, "needs `as: iso`"),
        ({"value": {"a": {"from": "x", "as": "iso", "zone": "Mars"}}}, "expected Z, none"),
        ({"value": {"a": "x"}, "format": "json"}, "must be raw"),
        ({"headers": {"bridge_late": "x"}}, "is a reserved header"),
        ({"headers": {"id": "other"}}, "bridge needs this header"),
    ],
)
def test_a_wrong_shape_is_refused(records, message):
    with pytest.raises(ConfigError, match=message):
        _config(records)


def test_a_shape_belongs_to_a_journal():
    with pytest.raises(ConfigError, match="move it to journals"):
        _config({}, top={"records": {"value": {"data": "body"}}})


def test_the_description_ignores_the_order_that_helm_changes():
    members = {"b": "b", "a": {"from": "a", "as": "number"}}
    descriptions = {
        _config({"value": dict(order(members.items()))}).records_of("outbox").description
        for order in (list, sorted)
    }
    assert descriptions == {'shaped {"a": {"as": "number", "from": "a"}, "b": {"from": "b"}}'}
