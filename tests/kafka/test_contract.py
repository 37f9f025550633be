"""The publisher and cursor store suites on a real broker."""

import sys
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from typing import cast

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from bridge.errors import UnavailableError
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.kafka.produce.publisher import KafkaPublisher
from bridge.kafka.state.cursors import KafkaCursorStore
from bridge.kafka.state.parked import KafkaParkedStore
from bridge.records.cursor_codec import encode_cursor
from tests.contracts.parked_store import ParkedStoreContract
from tests.contracts.publisher import (
    BATCH_BYTES,
    CursorStoreContract,
    KafkaSubject,
    PublisherContract,
    Seen,
    a_cursor,
)
from tests.integration.proxy import Api, Proxy
from tests.services import KafkaBroker

FOREVER = str(2**63 - 1)
_WAIT_S = {True: 60.0, False: 1.0}


class RealSubject(KafkaSubject):
    def __init__(self, broker: KafkaBroker, app: str, kind=KafkaPublisher) -> None:
        super().__init__()
        self._kind = kind
        self._servers = broker.bootstrap_servers
        self._app = app
        self._topics = KafkaTopics(KafkaSettings(self._servers, {}), TopicDefaults(1, 1))
        self._cursors = f"{app}--orders--cursors"
        self._topics.create([self._cursors], 1, {})

    def make_publisher(self, queue_messages: int | None):
        queue = {} if queue_messages is None else {"queue.buffering.max.messages": queue_messages}
        settings = KafkaSettings(self._servers, {key: str(value) for key, value in queue.items()})
        return self._kind(settings, f"{self._app}--orders--0", self._cursors, 0, b"0")

    def store(self, *, patient: bool = True) -> KafkaCursorStore:
        settings = KafkaSettings(self._servers, {})
        return KafkaCursorStore(settings, self._cursors, 0, wait_s=_WAIT_S[patient])

    def parked_store(self, topic: str, *, patient: bool = True) -> KafkaParkedStore:
        return KafkaParkedStore(KafkaSettings(self._servers, {}), topic, 0, wait_s=_WAIT_S[patient])

    def topic(self, partitions: int = 1, max_message_bytes: int = 1_048_588) -> str:
        name = f"{self._app}.{uuid.uuid4().hex[:8]}"
        config = {
            "max.message.bytes": str(max_message_bytes),
            "retention.ms": "-1",
            "message.timestamp.after.max.ms": FOREVER,
        }
        self._topics.create([name], partitions, config)
        return name

    def committed(self, topic: str, *, ended: bool = True) -> list[Seen]:
        return read_committed(self._servers, topic, ended=ended)

    @contextmanager
    def open_transaction(self) -> Iterator[None]:
        producer = self._foreign_producer()
        producer.begin_transaction()
        producer.produce(self._cursors, b"open", partition=0)
        assert producer.flush(10) == 0
        yield
        producer.abort_transaction(10)
        producer.close()

    def write_garbage(self, value: bytes | None) -> None:
        producer = self._foreign_producer()
        producer.begin_transaction()
        producer.produce(self._cursors, value, partition=0)
        producer.commit_transaction(10)
        producer.close()

    def _foreign_producer(self) -> Producer:
        producer = Producer(
            {"bootstrap.servers": self._servers, "transactional.id": f"{self._app}-foreign"}
        )
        producer.init_transactions(10)
        return producer


def read_committed(servers: str, topic: str, *, ended: bool = True) -> list[Seen]:
    """Return the committed records up to the LSO; see `KafkaSubject.committed`."""
    if ended:
        KafkaTopics(KafkaSettings(servers, {}), TopicDefaults(1, 1)).await_visible([topic], 60)
    consumer = Consumer(
        {
            "bootstrap.servers": servers,
            "group.id": "unused",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
            "enable.auto.commit": False,
            "fetch.wait.max.ms": 10 if ended else 500,
        }
    )
    partitions = consumer.list_topics(topic, 10).topics[topic].partitions
    seen = [record for number in partitions for record in _drain(consumer, topic, number)]
    consumer.close()
    return seen


def _drain(consumer: Consumer, topic: str, number: int) -> Iterator[Seen]:
    consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING)])
    while True:
        message = consumer.poll(10)
        assert message is not None
        if message.error() is not None:
            return
        found = cast("list[tuple[str, bytes]]", message.headers() or [])
        headers = tuple((name, value.decode()) for name, value in found)
        key, value = message.key(), message.value()
        assert not isinstance(key, str)
        assert not isinstance(value, str)
        yield Seen(number, key, value, message.timestamp()[1], headers)


@pytest.fixture
def subject(kafka: KafkaBroker, app: str) -> RealSubject:
    return RealSubject(kafka, app)


class TestKafkaPublisher(PublisherContract):
    pass


class TestBulkPublisher(PublisherContract):
    @pytest.fixture
    def subject(self, kafka: KafkaBroker, app: str) -> RealSubject:
        return RealSubject(kafka, app, BulkPublisher)


class TestKafkaCursorStore(CursorStoreContract):
    def test_a_silent_leader_does_not_look_like_a_missing_cursor(
        self, subject: RealSubject, kafka: KafkaBroker, app: str, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """The client then reports a negative offset, and no error."""
        publisher = subject.publisher()
        assert (publisher.open(BATCH_BYTES) or publisher.begin()) is None
        assert publisher.commit(encode_cursor(a_cursor(7))) is None
        monkeypatch.setattr("bridge.kafka.client.stale_metadata._LIMIT_S", 0)
        with Proxy(kafka.bootstrap_servers) as proxy:
            proxy.lose_answers(Api.LIST_OFFSETS, sys.maxsize)
            store = KafkaCursorStore(KafkaSettings(proxy.address, {}), f"{app}--orders--cursors", 0)
            with pytest.raises(UnavailableError):
                store.latest()


class TestKafkaParkedStore(ParkedStoreContract):
    pass
