"""`bridge cut-over` compares the relay's records with the connector's before it writes."""

import json

import pytest
from confluent_kafka.schema_registry import Schema

from tests.integration.administration import Administrator
from tests.ops.cut_over.outbox import PARTITIONS

_BOTH = "ad"
"""Aggregates in partitions 0 and 1."""


def _debezium(**settings):
    return {"format": "debezium", "debezium": settings}


def _refused(outbox, *flags):
    """Return the comparison, and the error."""
    ended = outbox.cut_over("--json", *flags)
    assert (ended.code, ended.json["result"]) == (6, "refused"), ended
    assert "no cursor" in outbox.bridge.call("cursors", "show")
    return ended.json["comparison"], ended.err


def test_another_value_is_shown_with_its_setting_and_can_be_accepted(keeping):
    keeping.configure(records=_debezium(value_converter="json-schemas", expand_json=True))
    keeping.connector_publishes(keeping.write(_BOTH), key='"{}"')  # with an earlier converter
    keeping.bridge.call("init")
    events = keeping.write(_BOTH * 2)
    keeping.connector_publishes(events[:2], rewrite=lambda e: {"value": f'{{"n":{e.n}}}'})

    found, error = _refused(keeping)
    assert (found["compared"], found["different"]) == (2, 2)
    assert found["settings"] == {"records.debezium.value_converter": "json"}
    assert "set `records.debezium.value_converter: json`" in error
    shown = found["differences"][0]
    assert (shown["part"], shown["connector"]) == ("value", '{"n":4}')
    assert (shown["bridge"][:10], shown["bridge"][-1]) == ('{"schema":', "…")

    accepted = keeping.cut_over("--accept-differences")
    assert (accepted.code, 'connector  {"n":4}' in accepted.out) == (0, True), accepted
    keeping.connector_publishes(events[:1], rewrite=lambda _: {"value": "again"})
    assert keeping.counts()["resumed"] == 2  # a rerun does not ask again


def test_another_key_partition_or_topic_cannot_be_accepted(keeping):
    keeping.bridge.call("init")
    events = keeping.write(_BOTH)
    keeping.connector_publishes(events, rewrite=lambda e: {"partition": 1 - e.partition})
    found, error = _refused(keeping, "--accept-differences")
    assert [one["part"] for one in found["differences"]] == ["partition"] * 2
    assert "custom partitioner" in error

    other = f"{keeping.app}.orders"
    Administrator(keeping.servers).create_topic(other, {}, PARTITIONS)
    keeping.connector_publishes(keeping.write("a"), rewrite=lambda _: {"topic": other})
    assert f"the connector has chosen {other}" in keeping.refusal("--accept-differences")


@pytest.mark.slow
def test_a_column_in_ce_id_is_compared_and_taken_over(keeping):
    def placed(event):
        context = ("__debezium.context.runId", "1")
        return {"headers": [("id", event.id), ("ce_id", event.id), context]}

    keeping.configure(records=_debezium(headers=["id:eventId"]))
    keeping.bridge.call("init")
    keeping.connector_publishes(keeping.write(_BOTH * 2)[:2], rewrite=placed)
    found, _ = _refused(keeping)
    assert {one["part"] for one in found["differences"]} == {"header ce_id", "header eventId"}
    assert found["settings"] == {"records.debezium.headers": ["id:ce_id"]}

    keeping.configure(records=_debezium(headers=["id:ce_id"]))
    assert keeping.counts()["pending"] == 2
    keeping.assert_delivered()
    assert all(h["ce_id"] == h["id"] for h in (dict(r.headers()) for r in keeping.consumed()))
    assert keeping.bridge.verify()["coverage"]["compared"] == 2


def test_an_event_that_the_relay_would_park_is_a_difference(keeping):
    keeping.bridge.call("init")
    keeping.connector_publishes(keeping.write(_BOTH) + keeping.write("a", empty=True))
    found, _ = _refused(keeping)
    assert (found["compared"], found["different"]) == (3, 1)
    assert "its payload is NULL" in found["differences"][0]["bridge"]
    assert found["settings"] == {"records.format": "debezium"}


def test_nothing_to_compare_needs_the_flag(deleting):
    deleting.connector_publishes(deleting.write(_BOTH))
    deleting.bridge.call("init")
    assert "in any topic" in _refused(deleting, "--past-init")[1]
    deleting.write(_BOTH)
    assert _refused(deleting, "--past-init")[0]["not_compared"] == [deleting.topic]
    assert deleting.counts("--past-init", "--accept-differences")["pending"] == 2
    deleting.assert_delivered()


@pytest.mark.slow
def test_each_topic_with_records_and_pending_events_needs_a_comparison(keeping):
    other = f"{keeping.app}.all"
    Administrator(keeping.servers).create_topic(other, {}, PARTITIONS)
    keeping.configure(topics={"all": other})
    keeping.bridge.call("init")
    keeping.connector_publishes(keeping.write(_BOTH))
    assert keeping.counts("--dry-run")["pending"] == 2  # that topic is new to its consumers

    keeping.connector_publishes(
        keeping.written[:1], rewrite=lambda _: {"topic": other, "headers": [], "value": "x"}
    )
    found, _ = _refused(keeping)
    assert (found["topics"], found["not_compared"]) == ({keeping.topic: 2}, [other])


@pytest.mark.slow
def test_avro_keys_and_values_are_recognised_and_taken_over(keeping, apicurio):
    json_text = {"type": "string", "connect.version": 1, "connect.name": "io.debezium.data.Json"}
    with apicurio.client() as client:
        key_id, value_id = (
            client.register_schema(f"{keeping.topic}-{part}", Schema(json.dumps(schema), "AVRO"))
            for part, schema in (("key", "string"), ("value", ["null", json_text]))
        )

    def avro(event):
        key, value = (bytes([2 * len(s)]) + s.encode() for s in (event.aggregate, event.payload))
        return {"key": key_id.to_bytes(5) + key, "value": value_id.to_bytes(5) + b"\2" + value}

    keeping.configure(records=_debezium())
    keeping.bridge.call("init")
    events = keeping.write("abcdefgh" * 2)
    keeping.connector_publishes(events[:8], rewrite=avro)
    found, error = _refused(keeping, "--accept-differences")
    assert (found["settings"], "look like AvroConverter's" in error) == ({}, True)

    registry = {"url": apicurio.url}
    keeping.configure(records=_debezium(), schema_registry=registry)
    converters = {"key_converter": "avro", "value_converter": "avro"}
    settings = {f"records.debezium.{key}": value for key, value in converters.items()}
    assert _refused(keeping)[0]["settings"] == settings

    keeping.configure(records=_debezium(**converters, expand_json=True), schema_registry=registry)
    assert _refused(keeping)[0]["settings"] == {"records.debezium.expand_json": False}
    with apicurio.client() as client:
        assert len(client.get_versions(f"{keeping.topic}-value")) == 1

    keeping.configure(records=_debezium(**converters), schema_registry=registry)
    assert keeping.counts()["pending"] == 8
    keeping.assert_delivered()
    written = {(record.key(), record.value()) for record in keeping.consumed()}
    assert written == {tuple(avro(event).values()) for event in events}
    assert keeping.bridge.verify()["coverage"]["compared"] == 8
