"""The layouts of libraries, on PostgreSQL tables of their shapes."""

from datetime import UTC, datetime, timedelta
from itertools import product

import pytest

from tests.integration.libraries.stage import WAYS
from tests.integration.libraries.tables import TABLES

_ALWAYS_RUN = {("cap", "wal"), ("masstransit", "trigger")}


def _require_records(stage, expected):
    """Assert that event `n` has the `n`th of these records, in its order within its topic."""
    wanted = sorted(enumerate(expected, 1), key=lambda pair: pair[1].topic)
    found = sorted(stage.published(), key=lambda record: record.topic)
    assert [record.payload for record in found] == [{"n": n} for n, _ in wanted]
    for record, (_, one) in zip(found, wanted, strict=True):
        assert record[:-1] == one._replace(time=one.time or record.time)
        if one.time is None:
            assert abs(datetime.fromisoformat(record.time) - datetime.now(UTC)) < timedelta(hours=1)


@pytest.mark.parametrize(
    ("layout", "way"),
    [
        pytest.param(*case, marks=() if case in _ALWAYS_RUN else pytest.mark.slow)
        for case in product(TABLES, WAYS)
    ],
)
@pytest.mark.slow_cases("masstransit-trigger")
def test_each_row_is_published_once_whatever_happens_to_it_later(stage, layout, way):
    table, expected = TABLES[layout], []

    def write(*, keyed=True):
        row, record = table.event(len(expected) + 1, keyed)
        stage.insert(table.name, row)
        expected.append(record)

    stage.sql(*table.ddl)
    write()
    write()
    stage.attach(layout, way, **table.journal)
    write()
    write(keyed=False)
    if table.updates:
        stage.drain()
    write()
    for update in table.updates:
        stage.sql(update.replace(":", r"\:"))
    stage.drain()
    _require_records(stage, expected)
    assert stage.verified() == {"compared": 5}
    if table.deletes:
        write()
        stage.sql(f"DELETE FROM {table.name}")
        stage.drain()
        _require_records(stage, expected)
        stage.bridge.verify()


def test_watermill_has_a_topic_for_each_table_but_those_of_offsets(stage):
    table = TABLES["watermill"]

    def write(topic, n):
        stage.insert(f"watermill_{topic}", table.event(n, True)[0])

    def create(topic):
        stage.sql(
            table.ddl[0].replace("watermill_events", f"watermill_{topic}"),
            f"CREATE TABLE watermill_offsets_{topic} (consumer_group varchar(255) PRIMARY KEY,"
            " offset_acked bigint, last_processed_transaction_id xid8 NOT NULL)",
            f"INSERT INTO watermill_offsets_{topic} VALUES ('mail', 0, '0')",
        )

    create("orders")
    write("orders", 1)
    stage.attach("watermill", "wal", table="watermill_*", columns={"tags_column": "$table"})
    write("orders", 2)
    create("bills")
    write("bills", 1)  # the same message, and the same offset
    stage.sql("UPDATE watermill_offsets_orders SET offset_acked = 2")
    stage.drain()
    write("bills", 2)
    assert stage.verified() == {"not_published_yet": 1, "compared": 3}
    stage.drain()
    found = sorted((record.topic, record.payload["n"]) for record in stage.published())
    assert found == [(f"watermill_{topic}", n) for topic in ("bills", "orders") for n in (1, 2)]
    assert stage.verified() == {"compared": 4}


@pytest.mark.parametrize("way", [pytest.param("wal", marks=pytest.mark.slow), "trigger"])
def test_equal_watermill_messages_without_a_uuid_are_distinct_events(stage, way):
    table = TABLES["watermill"]
    row = table.event(1, True)[0] | {"uuid": ""}
    stage.sql(*table.ddl)
    stage.insert(table.name, row)
    stage.attach("watermill", way)
    stage.insert(table.name, row)
    stage.insert(table.name, row)
    stage.drain()
    assert len(stage.published()) == 3
    assert stage.verified() == {"compared": 3}


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_eventuate_with_ids_from_the_database_needs_them_configured(stage, way):
    table = TABLES["eventuate-tram"]
    row = table.event(1, True)[0] | {"id": ""}
    stage.sql(
        *table.ddl,
        f"ALTER TABLE {table.name} DROP CONSTRAINT message_pkey, ADD dbid bigserial PRIMARY KEY",
    )
    stage.insert(table.name, row)
    columns = {"id": "dbid", "event_id": "dbid"}
    stage.attach("eventuate-tram", way, columns=columns, **table.journal)
    stage.insert(table.name, row)
    stage.drain()
    assert [record.key for record in stage.published()] == ["order-1"] * 2
    assert stage.verified() == {"compared": 2}


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_emmett_publishes_neither_commands_nor_archived_events_again(stage, way):
    table = TABLES["emmett"]
    stage.sql(*table.ddl)
    stage.insert(table.name, table.event(1, True)[0])
    stage.attach("emmett", way, **table.journal)
    stage.insert(table.name, table.event(2, True)[0] | {"message_kind": "C"})
    stage.insert(table.name, table.event(3, True)[0])
    stage.sql("UPDATE emt_messages SET is_archived = true")
    stage.drain()
    assert stage.values() == {"order-1": [1, 3]}
    stage.bridge.verify()


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_emmett_keeps_equal_streams_of_two_tenants_apart(stage, way):
    table = TABLES["emmett"]
    stage.sql(*table.ddl, "CREATE TABLE emt_b PARTITION OF emt_messages FOR VALUES IN ('b')")
    columns = {"persistence_id": ["partition", "stream_id"]}
    stage.attach("emmett", way, columns=columns, **table.journal)
    for tenant in ("default", "b"):
        stage.insert(table.name, table.event(1, True)[0] | {"partition": tenant})
    stage.drain()
    assert stage.values() == {"default/order-1": [1], "b/order-1": [1]}


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_a_cap_message_without_a_value_is_parked(stage, way):
    table = TABLES["cap"]
    stage.sql(*table.ddl)
    stage.attach("cap", way, **table.journal)
    empty = table.event(1, False)[0]
    stage.insert(table.name, empty | {"Content": empty["Content"].replace('{"n":1}', "null")})
    stage.insert(table.name, table.event(2, True)[0])
    stage.drain()
    assert stage.values() == {"order-1": [2]}
    assert stage.verified()["parked"] == 1


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_other_listeners_of_spring_modulith_can_be_left_out(stage, way):
    table = TABLES["spring-modulith"]
    stage.sql(*table.ddl)
    stage.attach("spring-modulith", way, {"topics": {"include": ["orders"]}})
    for n in (1, 2):
        stage.insert(table.name, table.event(n, n == 2)[0])
    stage.drain()
    assert [(record.topic, record.payload) for record in stage.published()] == [
        ("orders", {"n": 2})
    ]
    stage.bridge.verify()
