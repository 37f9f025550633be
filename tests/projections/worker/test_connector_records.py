"""Projections on topics that were taken over from Debezium."""

from confluent_kafka import Producer

from tests.logs.capture import capture_logs
from tests.projections.shop import catch_up, numbers


def test_the_connectors_records_are_skipped_with_one_warning(shop, model, kafka):
    shop.publish(numbers("anna", 1, 1))
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers, "log_level": 0})
    for value in (b"{}", None):
        producer.produce(shop.topic("orders"), value, b'"anna"', 0, headers=[("id", "7")])
    assert producer.flush(60) == 0
    shop.publish(numbers("anna", 2, 3))

    with capture_logs() as logs:
        catch_up(model.projection(attempts=1), shop.config)

    assert model.applied() == numbers("anna", 1, 3)
    assert [entry["event"] for entry in logs].count("connector_records_skipped") == 1
