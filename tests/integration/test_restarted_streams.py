"""A stream that is deleted and begun again is parked, and a row that is inserted again is not."""

import pytest

from tests.hostile.relays import Relay
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import url_of
from tests.upgrade.test_released_code import EVENTS
from tests.waiting import wait_until


@pytest.mark.parametrize(
    ("product", "log"),
    [
        ("postgresql", True),
        ("postgresql", False),
        ("mariadb", False),
        ("sqlite", False),
        pytest.param("mariadb", True, marks=pytest.mark.slow),
    ],
)
@pytest.mark.slow_cases("postgresql-False", "sqlite-False")
def test_no_event_of_the_new_stream_is_dropped(request, product, log, tmp_path, kafka, app):
    url = f"sqlite:///{tmp_path}/j.db" if product == "sqlite" else url_of(request, product)
    stage = OutboxStage(tmp_path, url, kafka.bootstrap_servers, app)
    stage.sql(EVENTS)
    stage.configure(layout="actor-ts", ordering=stage.log_ordering if log else "auto")
    stage.bridge.call("init")

    def begin(entity, *payloads):
        stage.sql("DELETE FROM events WHERE persistence_id = :entity", entity=entity)
        for number, payload in enumerate(payloads, 1):
            insert = "INSERT INTO events VALUES (:entity, :number, :payload, 'red', 1700000000000)"
            stage.sql(insert, entity=entity, number=number, payload=payload)

    def published(entity):
        return [int(record.value) for record in stage.records() if record.key == entity.encode()]

    begin("cart", "1", "2")
    begin("restored", "1")
    if not log:
        stage.drain()  # the trigger compares a row by itself until its copy is purged
    begin("cart", "3", "4", "5")
    begin("restored", "1", "2")
    stage.drain()
    is_parked_alone = product == "sqlite"  # under a stand-in id, so later events go on
    assert published("cart") == [1, 2, *[5] * is_parked_alone]
    assert published("restored") == [1, 2]
    parked = stage.bridge.call("dlq", "list")
    assert "sequence number" in parked
    assert "restored" not in parked
    if not is_parked_alone:
        with Relay(stage.bridge):
            stage.bridge.call("dlq", "replay", "cart")
            wait_until(lambda: published("cart") == [1, 2, 3, 4, 5], 60, "the new stream")
