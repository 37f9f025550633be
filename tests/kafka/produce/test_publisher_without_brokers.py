"""A publisher without brokers times out, so that the relay can stop or retry."""

import pytest

from bridge.core.relay.effects import Failed, Verdict
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.kafka.produce.publisher import KafkaPublisher
from bridge.records.outbound import OutboundRecord
from tests.services import KafkaFactory
from tests.waiting import wait_until

_BATCH_BYTES = 1_048_588


@pytest.mark.timeout(150)
@pytest.mark.parametrize("kind", [BulkPublisher, KafkaPublisher])
def test_a_broker_lost_in_a_transaction_neither_blocks_the_commit_nor_the_end(
    private_kafka: KafkaFactory, app: str, monkeypatch: pytest.MonkeyPatch, kind
) -> None:
    kafka = private_kafka()
    settings = KafkaSettings(kafka.bootstrap_servers, {})
    topic, cursors = f"{app}.a", f"{app}--orders--cursors"
    KafkaTopics(settings, TopicDefaults(1, -1)).ensure([topic, cursors])
    publisher = kind(settings, app, cursors, 0, b"cursor")
    wait_until(lambda: publisher.open(_BATCH_BYTES) is None, 60, "the first producer of a broker")
    assert publisher.begin() is None
    assert publisher.send([OutboundRecord(topic, 0, b"e", b"x", 1, [])]) is None
    kafka.kill()
    for limit in ("FLUSH", "INIT", "ABORT"):
        monkeypatch.setattr(publisher, f"{limit}_TIMEOUT_S", 1.0)
    # The time-out of the test is the assertion: the client's own close would wait for ever.
    failure = publisher.commit(b"cursor")
    assert isinstance(failure, Failed)
    assert failure.verdict is Verdict.NEW_PRODUCER
    publisher.close()
    again = publisher.open(_BATCH_BYTES)
    assert isinstance(again, Failed)
    assert again.verdict is Verdict.NEW_PRODUCER
    publisher.close()
