"""The contract suites on the in-memory broker, and faults that only it can inject."""

import uuid
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from bridge.core.model.published_head import PublishedHead
from bridge.core.relay.effects import Verdict
from bridge.errors import UnavailableError
from bridge.records.cursor_codec import encode_cursor
from bridge.records.outbound import OutboundRecord
from bridge.records.published_heads import HeadRecords, encode_head
from bridge.relay.shard.topic_catalog import TagTopicAdmin
from tests.contracts.heads import HeadsContract, HeadsSubject
from tests.contracts.parked_store import ParkedStoreContract
from tests.contracts.publisher import (
    CursorStoreContract,
    KafkaSubject,
    PublisherContract,
    Seen,
    a_cursor,
)
from tests.doubles.kafka.adapters import (
    MemoryCursorStore,
    MemoryHeads,
    MemoryParkedStore,
    MemoryPublisher,
    MemoryTopics,
)
from tests.doubles.kafka.broker import LostResponse, MemoryBroker

CURSORS = "cursors"


class MemoryHeadsSubject(HeadsSubject):
    def __init__(self) -> None:
        self._broker = MemoryBroker()
        self._broker.create_topic("heads", 2, {})
        self._broker.create_topic(CURSORS, 1, {})

    def view(self, *, patient: bool = True) -> MemoryHeads:  # noqa: ARG002 - it never waits
        return MemoryHeads(self._broker, "heads", [0, 1])

    def publisher(self) -> MemoryPublisher:
        return MemoryPublisher(self._broker, "id", CURSORS, 0, b"0")

    def records(self) -> HeadRecords:
        return HeadRecords(self._broker.topics()["heads"].facts)

    @contextmanager
    def open_transaction(self) -> Iterator[None]:
        session = self._broker.init("foreign")
        self._broker.begin(session)
        head = encode_head(PublishedHead(99))
        self._broker.produce(session, OutboundRecord("heads", 0, b"a", head, 1, []))
        yield
        self._broker.abort(session)


class TestMemoryHeads(HeadsContract):
    @pytest.fixture
    def subject(self) -> MemoryHeadsSubject:
        return MemoryHeadsSubject()


class MemorySubject(KafkaSubject):
    def __init__(self) -> None:
        super().__init__()
        self.broker = MemoryBroker(transaction_timeout_ms=15_000)
        self.broker.create_topic(CURSORS, 1, {})

    def make_publisher(self, queue_messages: int | None) -> MemoryPublisher:  # noqa: ARG002
        return MemoryPublisher(self.broker, "id", CURSORS, 0, b"0")

    def store(self, *, patient: bool = True) -> MemoryCursorStore:  # noqa: ARG002
        return MemoryCursorStore(self.broker, CURSORS, 0)

    def parked_store(self, topic: str, *, patient: bool = True) -> MemoryParkedStore:  # noqa: ARG002
        return MemoryParkedStore(self.broker, topic, 0)

    def topic(self, partitions: int = 1, max_message_bytes: int = 1_048_588) -> str:
        name = uuid.uuid4().hex
        self.broker.create_topic(name, partitions, {"max.message.bytes": str(max_message_bytes)})
        return name

    def committed(self, topic: str, *, ended: bool = True) -> list[Seen]:  # noqa: ARG002
        numbers = range(self.broker.topics()[topic].facts.partitions)
        return [
            Seen(r.partition, r.key, r.value, r.timestamp_ms, r.headers)
            for number in numbers
            for r in self.broker.committed(topic, number)
        ]

    @contextmanager
    def open_transaction(self) -> Iterator[None]:
        session = self.broker.init("foreign")
        self.broker.begin(session)
        self.broker.produce(session, OutboundRecord(CURSORS, 0, b"", b"open", 1, []))
        yield
        self.broker.abort(session)

    def write_garbage(self, value: bytes | None) -> None:
        session = self.broker.init("foreign")
        self.broker.begin(session)
        self.broker.produce(session, OutboundRecord(CURSORS, 0, b"", value or b"", 1, []))
        self.broker.commit(session)


@pytest.fixture
def subject() -> MemorySubject:
    return MemorySubject()


class TestMemoryPublisher(PublisherContract):
    pass


class TestMemoryCursorStore(CursorStoreContract):
    pass


def _commit_with_lost_answer(subject: MemorySubject, happened: LostResponse) -> None:
    publisher = subject.publisher()
    assert publisher.open(1_000) is None
    assert publisher.begin() is None
    subject.broker.lose_next_commit(happened)
    failure = publisher.commit(encode_cursor(a_cursor(1)))
    assert failure is not None
    assert failure.verdict is Verdict.NEW_PRODUCER


def test_a_commit_whose_response_is_lost_may_have_happened(subject: MemorySubject) -> None:
    _commit_with_lost_answer(subject, LostResponse.COMMITTED)
    assert subject.store().latest() == a_cursor(1)


def test_a_commit_that_did_not_happen_hides_the_end_until_the_next_producer(
    subject: MemorySubject,
) -> None:
    _commit_with_lost_answer(subject, LostResponse.NOT_COMMITTED)
    with pytest.raises(UnavailableError):
        subject.store().latest()
    publisher = subject.publisher()
    assert publisher.open(1_000) is None
    assert publisher.begin() is None
    assert publisher.commit(encode_cursor(a_cursor(2))) is None
    assert subject.store().latest() == a_cursor(2)


def test_a_transaction_that_takes_too_long_is_aborted_and_its_owner_fenced(
    subject: MemorySubject,
) -> None:
    topic, publisher = subject.topic(), subject.publisher()
    assert publisher.open(1_000) is None
    assert publisher.begin() is None
    assert publisher.send([OutboundRecord(topic, 0, b"", b"", 1, [])]) is None
    subject.broker.advance(15_000)
    failure = publisher.commit(encode_cursor(a_cursor(1)))
    assert failure is not None
    assert failure.verdict is Verdict.FENCED
    assert subject.committed(topic) == []


def test_a_broker_that_is_down_fails_everything_and_comes_back(subject: MemorySubject) -> None:
    subject.broker.reachable = False
    failure = subject.publisher().open(1_000)
    assert failure is not None
    assert failure.verdict is Verdict.NEW_PRODUCER
    with pytest.raises(UnavailableError):
        subject.store().latest()
    subject.broker.reachable = True
    assert subject.store().latest() is None


def test_a_recreated_topic_has_a_new_id_and_no_old_records(
    subject: MemorySubject,
) -> None:
    topics: TagTopicAdmin = MemoryTopics(subject.broker, 3)
    before = topics.ensure(["t"])["t"]
    publisher = subject.publisher()
    assert publisher.open(1_000) is None
    assert publisher.begin() is None
    assert publisher.send([OutboundRecord("t", 2, b"", b"", 1, [])]) is None
    assert topics.first_with_records(["t", CURSORS]) == "t"
    subject.broker.delete_topic("t")
    assert topics.facts(["t"]) == {}
    after = topics.ensure(["t"])["t"]
    assert publisher.commit(encode_cursor(a_cursor(1))) is None
    assert after.topic_id != before.topic_id
    assert topics.first_with_records(["t"]) is None
    assert list(topics.existing()) == [CURSORS, "t"]


class TestMemoryParkedStore(ParkedStoreContract):
    pass
