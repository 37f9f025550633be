"""librdkafka's test cluster behind the same objects as real brokers."""

import pytest
from confluent_kafka import KafkaException

from bridge.config import Config
from bridge.core.relay.effects import Failed
from bridge.demo.mock_cluster import MockCluster
from bridge.kafka.admin.log_ranges import read_offset_ranges
from bridge.kafka.client import diagnosis
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.client.lifecycle import create_client, in_background
from bridge.kafka.client.stale_metadata import existing_on_controller
from bridge.reconcile.topics import read_records
from bridge.records.outbound import OutboundRecord

CONFIG = Config.model_validate(
    {
        "app": "shop",
        "kafka": {"bootstrap_servers": "unused:9092"},
        "journals": {"orders": {"url": "sqlite:///unused.db", "layout": "bridge"}},
    }
)


@pytest.fixture
def brokers() -> Brokers:
    """A cluster of the test's own."""
    return MockCluster().brokers(CONFIG)


def test_ensure_creates_topics(brokers: Brokers) -> None:
    topics = brokers.topics
    assert topics.facts(["shop.red"]) == {}
    assert topics.existing() == []
    made = topics.ensure(["shop.red", "shop.blue"])
    assert topics.existing() == ["shop.blue", "shop.red"]
    assert {facts.partitions for facts in made.values()} == {4}
    assert made["shop.red"].topic_id != made["shop.blue"].topic_id
    assert topics.facts(["shop.red"]) == topics.ensure(["shop.red"])
    assert topics.first_with_records(["shop.red", "shop.blue"]) is None


def test_consumers_skip_the_control_batches(brokers: Brokers) -> None:
    brokers.topics.ensure(["shop.red", "shop--orders--cursors"])
    publisher = brokers.publisher(brokers.settings, "shop", "shop--orders--cursors", 0, b"shop")
    assert _ok(publisher.open(1_000_000))
    for number in range(3):
        assert _ok(publisher.begin())
        record = OutboundRecord("shop.red", 2, b"a", b"{}", 1_700_000_000_000 + number, [])
        assert _ok(publisher.send([record]))
        assert _ok(publisher.commit(b"cursor"))
    publisher.close()
    assert brokers.topics.first_with_records(["shop.red"]) == "shop.red"
    spans = read_offset_ranges(brokers.settings, {"shop.red": 4})
    assert [r.key for r in read_records(brokers.settings, spans)] == [b"a"] * 3


def test_a_request_to_the_controller_is_refused_instead_of_timing_out(brokers: Brokers) -> None:
    admin = create_client(brokers.settings.admin_class, brokers.settings.administrator())
    with pytest.raises(KafkaException, match="there is no controller"):
        existing_on_controller(admin, ["shop.red"])


def test_the_diagnosis_of_a_slow_call_gets_a_response(brokers: Brokers, monkeypatch) -> None:
    monkeypatch.setattr(diagnosis, "_LIMIT_S", 600.0)  # so only a response can end it
    assert in_background(lambda: diagnosis.diagnose(brokers.settings)).result(60) is None


def _ok(outcome: Failed | None) -> bool:
    return outcome is None
