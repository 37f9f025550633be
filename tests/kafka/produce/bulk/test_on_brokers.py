"""The bulk publisher beside librdkafka's, and through what a long run brings."""

import json
import re
import struct
import subprocess
import zipfile
from pathlib import Path

import pytest
from aiokafka.protocol import coordination, metadata, produce, transaction, types

from bridge.core.model.rows import JournalRow
from bridge.core.relay.effects import Verdict
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.kafka.produce.publisher import KafkaPublisher
from bridge.records.cursor_codec import encode_cursor
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.topic_names import TopicNames
from bridge.records.transactions import TransactionRecords
from tests import services
from tests.contracts.publisher import BATCH_BYTES, a_cursor
from tests.hostile.consumer import TopicReader
from tests.integration.proxy import Api, Proxy
from tests.kafka.test_contract import RealSubject
from tests.logs.capture import capture_logs
from tests.services.kafka_jars import kafka_jars
from tests.waiting import wait_until


@pytest.fixture
def subject(kafka, app):
    return RealSubject(kafka, app)


@pytest.fixture
def opened(kafka, app, subject):  # noqa: ARG001 - `subject` creates the cursor topic
    publishers = []

    def open_(kind=BulkPublisher, servers=kafka.bootstrap_servers, properties=None):
        settings = KafkaSettings(servers, properties or {})
        publishers.append(kind(settings, app, f"{app}--orders--cursors", 0, b"0"))
        assert publishers[-1].open(BATCH_BYTES) is None
        return publishers[-1]

    yield open_
    for publisher in publishers:
        publisher.close()


def _commit(publisher, topic, *numbers):
    records = [OutboundRecord(topic, 0, b"key", b"%d" % n, 1, []) for n in numbers]
    failure = publisher.begin() or publisher.send(records)
    return failure or publisher.commit(encode_cursor(a_cursor(numbers[-1])))


def _numbers(subject, topic):
    return [int(seen.value) for seen in subject.committed(topic)]


@pytest.mark.parametrize(
    ("first", "second"), [(BulkPublisher, KafkaPublisher), (KafkaPublisher, BulkPublisher)]
)
def test_either_publisher_fences_the_other_and_continues_its_cursors(
    subject, opened, first, second
):
    topic, earlier = subject.topic(), opened(first)
    assert _commit(earlier, topic, 1) is None
    later = opened(second)
    assert subject.store().latest() == a_cursor(1)
    assert _commit(earlier, topic, 9).verdict is Verdict.FENCED
    assert _commit(later, topic, 2) is None
    assert (_numbers(subject, topic), subject.store().latest()) == ([1, 2], a_cursor(2))


def test_a_producer_that_is_fenced_after_its_batches_commits_nothing(subject, opened):
    topic, earlier = subject.topic(), opened()
    assert (earlier.begin() or earlier.send([OutboundRecord(topic, 0, b"", b"9", 1, [])])) is None
    failure = earlier.commit(encode_cursor(a_cursor(9)), check=lambda _: opened() and None)
    assert failure.verdict is Verdict.FENCED
    assert (_numbers(subject, topic), subject.store().latest()) == ([], None)


@pytest.mark.slow
def test_a_transaction_that_the_broker_has_timed_out_commits_nothing(kafka, subject, opened):
    topic, stalled = subject.topic(), opened()
    reader = TopicReader(kafka.bootstrap_servers, topic)

    def until_aborted(_offsets):
        assert reader.has_open_transaction()
        wait_until(lambda: not reader.has_open_transaction(), 120, "the broker's abort")

    assert (stalled.begin() or stalled.send([OutboundRecord(topic, 0, b"", b"9", 1, [])])) is None
    assert stalled.commit(encode_cursor(a_cursor(9)), check=until_aborted).verdict is Verdict.FENCED
    assert _commit(opened(), topic, 1) is None
    assert (_numbers(subject, topic), subject.store().latest()) == ([1], a_cursor(1))


@pytest.mark.parametrize("left", [2, 3])
def test_sequence_numbers_wrap(subject, opened, left):
    """A broker takes any first sequence number, and refuses a wrong next one."""
    topic, publisher = subject.topic(), opened()
    publisher._session.producer._sequences[topic, 0] = 2**31 - left
    assert (_commit(publisher, topic, 1, 2, 3) or _commit(publisher, topic, 4)) is None
    assert _numbers(subject, topic) == [1, 2, 3, 4]


def test_connections_that_were_closed_while_idle_cost_no_producer(kafka, subject, opened):
    topic = subject.topic()
    with Proxy(kafka.bootstrap_servers) as proxy:
        publisher = opened(servers=proxy.address)
        assert _commit(publisher, topic, 1) is None
        proxy.cut_connections()
        assert _commit(publisher, topic, 2) is None
    assert _numbers(subject, topic) == [1, 2]


def test_a_throttled_producer_reports_it_and_goes_on(kafka, subject, opened):
    def throttled(api, frame):
        return [frame[:-4] + struct.pack(">i", 50) if api == Api.PRODUCE else frame]

    topic = subject.topic()
    with Proxy(kafka.bootstrap_servers) as proxy, capture_logs() as logs:
        proxy.change_answers = throttled
        publisher = opened(servers=proxy.address)
        assert (_commit(publisher, topic, 1) or _commit(publisher, topic, 2)) is None
    assert [line["throttle_s"] for line in logs if line["event"] == "throttled"] == [0.05]


def test_a_missing_topic_is_reported_and_not_created(kafka, app, opened, monkeypatch):
    monkeypatch.setattr("bridge.kafka.produce.bulk.producer.METADATA_PROPAGATION_MS", 100)
    failure = _commit(opened(), f"{app}.missing", 1)
    assert (failure.verdict, failure.error.code) == (Verdict.NEW_PRODUCER, "kafka-unavailable")
    assert f"{app}.missing: Broker: Unknown topic" in failure.error.what
    topics = KafkaTopics(KafkaSettings(kafka.bootstrap_servers, {}), TopicDefaults(1, 1))
    assert topics.facts([f"{app}.missing"]) == {}


def _rows(tag):
    traced = (("traceparent", "00-4bf92f3577b34da6-01"), ("ü", "ö"))
    return [
        JournalRow(
            f"ключ-{n % 7}", n, b"x" * (1 + n * n % 9_000), (tag,),
            1_700_000_000_000 - n**3 % 99_991, "Placed", "text/x" if n % 2 else None,
            traced[: n % 3], (),
        )
        for n in range(600)
    ]  # fmt: skip


def test_a_java_consumer_finds_the_same_records_as_with_librdkafka(kafka, app, subject, opened):
    sides = [(KafkaPublisher, "none")]
    sides += [(BulkPublisher, codec) for codec in ("none", "gzip", "snappy", "lz4", "zstd")]
    topics = KafkaTopics(KafkaSettings(kafka.bootstrap_servers, {}), TopicDefaults(1, 1))
    names = [subject.topic(partitions=2) for _ in sides]
    for name, (kind, codec) in zip(names, sides, strict=True):
        routing = TopicNames(app=app, journal="orders", template="{app}.{tag}", mapping={"t": name})
        page = RowEncoder(routing, "/shop").encode_page(
            _rows("t"), topics.facts([name]), 1_700_000_000_000
        )
        odd = OutboundRecord(name, 0, b"", None, 1, [("null", None), ("bytes", b"\0"), ("no", "")])
        publisher = opened(kind, properties={"compression.type": codec})
        assert publisher.begin() is None
        assert (
            publisher.send(TransactionRecords(page, ("bridge_transaction", "1.0"), set())) is None
        )
        assert (publisher.send([odd]) or publisher.commit(b"cursor")) is None
        assert publisher.abort_with([odd]) is None
    topics.await_visible(names, 60)
    program = Path(services.__file__).with_name("JavaConsumer.java")
    java = ["java", "-XX:TieredStopAtLevel=1", "-Dfile.encoding=UTF-8", "-cp", f"{kafka_jars()}/*"]
    lines = subprocess.check_output([*java, program, kafka.bootstrap_servers, *names]).splitlines()
    wanted, *others = (
        [line.split(b" ", 1)[1] for line in lines if line.startswith(name.encode())]
        for name in names
    )
    assert len(wanted) == 601
    assert all(found == wanted for found in others)


_PRIMITIVES = {
    types.Boolean: "bool",
    types.Int8: "int8",
    types.Int16: "int16",
    types.Int32: "int32",
    types.Int64: "int64",
    types.Bytes: "records",
}


def _shape(kind):
    if isinstance(kind, types.Schema):
        return [_shape(field) for field in kind.fields]
    if isinstance(kind, types.Array):
        return ("array", _shape(kind.array_of))
    return "string" if isinstance(kind, types.String) else _PRIMITIVES[kind]


def _includes(versions, version):
    first, _, last = versions.removesuffix("+").partition("-")
    return int(first) <= version and (versions.endswith("+") or version <= int(last or first))


def _defined(fields, version, structs):
    found = []
    for field in (one for one in fields if _includes(one["versions"], version)):
        name = field["type"].removeprefix("[]")
        members = field.get("fields") or structs.get(name)
        shape = _defined(members, version, structs) if members else name
        shape = shape[0] if members and len(shape) == 1 else shape  # the same bytes
        found.append(shape if name == field["type"] else ("array", shape))
    return found


@pytest.mark.servers
@pytest.mark.parametrize(
    ("name", "request_"),
    [
        ("Metadata", metadata.MetadataRequest._CLASSES[-1]),
        ("FindCoordinator", coordination.FindCoordinatorRequest._CLASSES[-1]),
        ("InitProducerId", transaction.InitProducerIdRequest._CLASSES[-1]),
        ("AddPartitionsToTxn", transaction.AddPartitionsToTxnRequest._CLASSES[-1]),
        ("Produce", produce.ProduceRequest_v7),
        ("EndTxn", transaction.EndTxnRequest._CLASSES[-1]),
    ],
)
def test_each_message_has_the_fields_that_kafka_defines(name, request_):
    [jar] = Path(kafka_jars()).glob("kafka-clients-*.jar")
    for side, message in (("Request", request_), ("Response", request_.RESPONSE_TYPE)):
        text = zipfile.Path(jar, f"common/message/{name}{side}.json").read_text()
        definition = json.loads(re.sub(r"(?m)^\s*//.*", "", text))
        structs = {one["name"]: one["fields"] for one in definition.get("commonStructs", ())}
        assert definition["apiKey"] == message.API_KEY
        assert _includes(definition["validVersions"], message.API_VERSION)
        assert not _includes(definition["flexibleVersions"], message.API_VERSION)
        assert _shape(message.SCHEMA) == _defined(
            definition["fields"], message.API_VERSION, structs
        )
