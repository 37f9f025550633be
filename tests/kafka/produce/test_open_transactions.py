"""Records that recovery reads are written again with the same bytes."""

from dataclasses import astuple

import pytest
from confluent_kafka import Producer

from bridge.kafka.admin.topic_settings import TAG_TOPIC_CONFIG, TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.choice import chosen_publisher
from bridge.kafka.produce.open_transactions import KafkaTails
from tests.contracts.publisher import BATCH_BYTES
from tests.hostile.consumer import TopicReader


@pytest.mark.parametrize("wanted", ["bulk", "librdkafka"])
def test_a_record_keeps_null_empty_and_binary_values(kafka, app, wanted):
    settings, topic = KafkaSettings(kafka.bootstrap_servers, {}), f"{app}.events"
    KafkaTopics(settings, TopicDefaults(1, -1)).create([topic], 1, TAG_TOPIC_CONFIG)
    headers = [("null", None), ("empty", b""), ("nul", b"a\0b"), ("binary", b"\xff"), ("é", "é")]
    producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
    for value in (None, b""):
        producer.produce(topic, value, b"key", 0, timestamp=1_000, headers=headers)
    assert producer.flush(60) == 0
    read = KafkaTails(settings).read({(topic, 0): (0, 2)}, committed=False)[topic, 0]
    publisher = chosen_publisher(wanted, settings)(settings, app, topic, 0, b"cursor")
    try:
        assert (publisher.open(BATCH_BYTES) or publisher.begin()) is None
        assert (publisher.send([one.record for one in read]) or publisher.commit(b"")) is None
    finally:
        publisher.close()
    seen = [astuple(one)[3:] for one in TopicReader(kafka.bootstrap_servers, topic).read()]
    assert seen[2:4] == seen[:2]
    assert [value for _, value, _, _ in seen[:2]] == [None, b""]
