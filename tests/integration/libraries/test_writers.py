"""Real libraries write, before and after `bridge init`, and their events arrive in Kafka."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.integration.libraries import writers
from tests.integration.libraries.stage import WAYS
from tests.integration.libraries.tables import TABLES

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

each_way = pytest.mark.parametrize("way", WAYS)


def _relay(stage, write, layout, way, more=None, **journal):
    """Publish two events from before `init` and two later ones; return their records."""
    write(stage.url, 1, 2)
    stage.attach(layout, way, more, **journal)
    write(stage.url, 3, 4)
    stage.drain()
    records = stage.published()
    assert [record.payload["n"] for record in records] == [1, 2, 3, 4]
    for record in records:
        assert abs(datetime.fromisoformat(record.time) - datetime.now(UTC)) < timedelta(minutes=20)
    assert stage.verified() == {"compared": 4}
    return records


def _kinds(records):
    return {(record.topic, record.key, record.type) for record in records}


@each_way
def test_emmett(stage, way):
    records = _relay(stage, writers.emmett(), "emmett", way, accept_risks=["moving-rows"])
    assert _kinds(records) == {("events", "order-1", "OrderPlaced")}
    ids = stage.sql(
        "SELECT message_id FROM emt_messages WHERE message_kind = 'E' ORDER BY stream_position"
    )
    assert [one.headers for one in records] == [{"message_id": id_, "user": "ada"} for [id_] in ids]
    assert stage.sql("SELECT count(*) FROM emt_messages WHERE message_kind = 'C'") == [(4,)]


@each_way
def test_django_without_its_publish_command(stage, way):
    records = _relay(
        stage,
        writers.django(),
        "django-outbox-pattern",
        way,
        {"topics": {"map": {"/topic/orders.v1": f"{stage.app}.orders"}}},
        columns={"persistence_id": 'body."id"'},
    )
    assert _kinds(records) == {("orders", "1", "bridge.event")}
    assert all(record.headers["dop-msg-id"] == record.headers["id"] for record in records)
    scheduled = 1
    assert stage.sql("SELECT status FROM published") == [(scheduled,)] * 4


@each_way
def test_axon_with_jdbc(stage, way):
    columns = {"content_type": "application/json"}
    records = _relay(stage, writers.java("axon", "AxonWriter"), "axon-jdbc", way, columns=columns)
    assert {record.content_type for record in records} == {"application/json"}
    assert _kinds(records) == {("events", "order-1", "shop.AxonWriter$OrderPlaced")}
    assert {record.headers["type"] for record in records} == {"Order"}


@each_way
def test_axon_with_jpa_and_bytea(stage, way):
    dialect = "spring.jpa.database-platform=shop.AxonJpaWriter$ByteaDialect"
    records = _relay(stage, writers.java("axon", "AxonJpaWriter", dialect), "axon", way)
    assert _kinds(records) == {("events", "order-1", "shop.AxonJpaWriter$OrderPlaced")}
    assert {record.headers["type"] for record in records} == {"Order"}


def test_axon_with_jpa_and_large_objects_is_refused(stage):
    writers.java("axon", "AxonJpaWriter")(stage.url, 1)
    for ordering in ("snapshot", "wal"):
        stage.configure(layout="axon", ordering=ordering)
        refused = stage.bridge.end_of_call("init")
        assert refused.code == 3
        assert all(word in refused.err for word in ("payload", "oid", "bytea"))


@each_way
def test_watermill(stage, way):
    tables = {"table": "watermill_orders"}
    columns = {"persistence_id": 'metadata."order"', "tags": "watermill_orders"}
    if way == "wal":
        tables = {"table": "watermill_*"}
        columns = {"persistence_id": 'metadata."order"', "tags_column": "$table"}
    records = _relay(stage, writers.watermill(), "watermill", way, columns=columns, **tables)
    assert _kinds(records) == {("watermill_orders", "order-1", "OrderPlaced")}
    assert [record.headers["offset"] for record in records] == ["1", "2", "3", "4"]
    assert stage.sql("SELECT to_regclass('watermill_offsets_orders') IS NOT NULL") == [(True,)]


@each_way
def test_spring_modulith_with_an_empty_listener(stage, way):
    columns = {"persistence_id": 'serialized_event."order"'}
    write = writers.java("modulith", "ModulithWriter")
    records = _relay(stage, write, "spring-modulith", way, columns=columns)
    assert _kinds(records) == {("orders", "order-1", "shop.ModulithWriter$OrderPlaced")}

    deleting = "spring.modulith.events.completion-mode=delete"
    writers.java("modulith", "ModulithWriter", deleting)(stage.url, 5)
    rows = stage.sql("SELECT listener_id, status FROM event_publication")
    assert rows == [("orders", "COMPLETED")] * 4
    stage.drain()
    assert stage.values() == {"order-1": [1, 2, 3, 4, 5]}
    stage.bridge.verify()


@each_way
def test_eventuate_tram_without_its_cdc_service(stage, way):
    stage.sql(*TABLES["eventuate-tram"].ddl)  # the producer creates no table
    write = writers.java("eventuate", "EventuateWriter")
    records = _relay(stage, write, "eventuate-tram", way, schema="eventuate")
    assert _kinds(records) == {("shop.Order", "order-1", "shop.OrderPlaced")}
    assert all(record.headers["ID"] == record.headers["id"] for record in records)
    assert stage.sql("SELECT published FROM eventuate.message") == [(0,)] * 4
