"""A broker is down while a relay commits, so Kafka omits the marker in that broker's partition."""

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import commit_fenced
from bridge.config import load_config
from bridge.core.relay.manifest import Contents
from bridge.kafka.admin.topic_settings import COMPACTED_TOPIC_CONFIG, TAG_TOPIC_CONFIG
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.relay.factory import assemble_relay
from bridge.relay.shard.transactions import writer
from tests.hostile.checker import check
from tests.integration.administration import Administrator
from tests.integration.stage import rows
from tests.services import resolve_kafka
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(600)

_STRUCK = 3
_SMALL = {"max.message.bytes": "20000"}
"""The transaction takes several batches, and so must its records when they are written again."""


@pytest.fixture(scope="module")
def three_brokers():
    with resolve_kafka(disposable=True).start(3, {}) as cluster:
        yield cluster


@pytest.fixture
def stage(three_brokers, make_stage):
    three_brokers.start()
    Administrator(three_brokers.bootstrap_servers).wait_until_in_sync()
    return make_stage(servers=three_brokers.bootstrap_servers)


@pytest.fixture
def omit_marker(stage, three_brokers, monkeypatch):
    """Return a function that publishes 120 events, the last 100 without a marker in one topic."""

    def omit(topic, settings):
        admin = AdminClient({"bootstrap.servers": stage.servers, "log_level": 0})
        new = NewTopic(topic, 1, replica_assignment=[[_STRUCK]], config=dict(settings))
        admin.create_topics([new])[topic].result(60)
        three_brokers.wait_until_ready()
        stage.append(rows("a", 20))
        stage.bridge.call("relay", "--until-caught-up")
        stage.append(rows("b", 100, padding=1_000))
        relay = assemble_relay(load_config(stage.bridge.config, {}), "orders", until_caught_up=True)
        commit, length = BulkPublisher._commit, stage.reader.log_length(stage.topic(), 1)
        others = Administrator(stage.servers.split(",")[0])

        def commit_without_leader(publisher):
            if stage.reader.log_length(stage.topic(), 1) >= length + 100:
                patched.setattr(BulkPublisher, "_commit", commit)  # for the stop's last witness
                three_brokers.kill(_STRUCK)
                wait_until(lambda: others.leaders().get((topic, 0)) == -1, 60, "no leader")
                relay.stop()
            return commit(publisher)

        with monkeypatch.context() as patched:
            patched.setattr(BulkPublisher, "_commit", commit_without_leader)
            # A busy machine must not turn the commit into an abort.
            patched.setattr("bridge.kafka.produce.bulk.producer.TRANSACTION_TIMEOUT_MS", 300_000)
            patched.setattr("bridge.kafka.client.deadline.STOP_GRACE_S", 60)
            relay.run()
        three_brokers.start(_STRUCK)

    return omit


def _write_as_another_service(stage, number):
    producer = Producer({"bootstrap.servers": stage.servers, "log_level": 0})
    for _ in range(number):
        producer.produce(stage.topic(), b"{}", b"other", 0, headers=[("trace", b"\xff\0")])
    assert producer.flush(60) == 0


def _judge(stage):
    own = [record for record in stage.records() if record.key != b"other"]
    findings = check(stage.stored(), own, stage.topic)
    assert (len(own), any(findings.counts().values())) == (120, False), str(findings)


def test_a_relay_recovers_a_committed_transaction_in_a_shared_topic(stage, omit_marker):
    omit_marker(stage.topic(), TAG_TOPIC_CONFIG | _SMALL)
    _write_as_another_service(stage, 1)
    assert '"records": 100' in stage.bridge.end_of_run("relay", "--until-caught-up").err
    _judge(stage)


def test_a_cursor_without_its_marker_counts_in_a_shared_topic(stage, omit_marker):
    omit_marker(f"{stage.app}--orders--cursors", COMPACTED_TOPIC_CONFIG)
    _write_as_another_service(stage, 600)
    assert '"restored"' in stage.bridge.end_of_run("relay", "--until-caught-up").err
    _judge(stage)


def test_a_command_recovers_before_it_replaces_the_cursor(stage, omit_marker):
    omit_marker(stage.topic(), TAG_TOPIC_CONFIG)
    config = load_config(stage.bridge.config, {})
    commit_fenced(JournalContext(config, "orders"), 0, lambda cursor: cursor)
    _judge(stage)


def test_a_relay_that_cannot_identify_its_records_stops_and_its_hint_works(
    stage, omit_marker, monkeypatch
):
    with monkeypatch.context() as patched:
        patched.setattr(writer, "Contents", lambda count, first, _: Contents(count, first, 0))
        omit_marker(stage.topic(), TAG_TOPIC_CONFIG)
    length = stage.reader.log_length(stage.topic(), 1)
    refused = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "--start-offset 21`" in refused.err) == (6, True), refused.err
    assert stage.reader.log_length(stage.topic(), 1) == length
    _abort_hanging_transaction(stage)
    assert stage.bridge.end_of_run("relay", "--until-caught-up").code == 6
    stage.bridge.call("cursors", "reanchor", "--yes")
    _judge(stage)


def _abort_hanging_transaction(stage):
    """Write the abort marker that `kafka-transactions.sh abort` would write."""
    name = f"{stage.app}--orders--0"
    producer = Producer({"bootstrap.servers": stage.servers, "transactional.id": name})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(stage.topic(), partition=0)
    assert producer.flush(60) == 0
    producer.abort_transaction(60)
