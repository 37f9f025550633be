"""Published heads on a real broker, and their local cache."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest
from confluent_kafka import Producer

from bridge.core.model.published_head import PublishedHead
from bridge.errors import OperatorError
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.admin.topic_settings import COMPACTED_TOPIC_CONFIG, TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.publisher import KafkaPublisher
from bridge.kafka.state.heads import CachedOffset, HeadsCache, KafkaHeads
from bridge.records.published_heads import HeadRecords, encode_head
from tests.contracts.heads import HeadsContract, HeadsSubject
from tests.hostile.consumer import TopicReader
from tests.integration.administration import Administrator
from tests.logs.capture import capture_logs
from tests.services import KafkaBroker, KafkaFactory
from tests.waiting import wait_until

PARTITIONS = 2


class RealHeads(HeadsSubject):
    def __init__(self, broker: KafkaBroker, app: str, cache: Path) -> None:
        self._settings = KafkaSettings(broker.bootstrap_servers, {})
        self._app, self.cache = app, cache
        self._cursors, self.topic = f"{app}--orders--cursors", f"{app}--orders--heads"
        self.topics = KafkaTopics(self._settings, TopicDefaults(PARTITIONS, 1))
        self.topics.create([self._cursors, self.topic], PARTITIONS, COMPACTED_TOPIC_CONFIG)

    def view(self, *, patient: bool = True) -> KafkaHeads:
        facts = self.topics.facts([self.topic])[self.topic]
        return KafkaHeads(self._settings, lambda: facts, 0, 1, self.cache, 60.0 if patient else 1.0)

    def publisher(self) -> KafkaPublisher:
        return KafkaPublisher(self._settings, f"{self._app}--orders--0", self._cursors, 0, b"0")

    def records(self) -> HeadRecords:
        return HeadRecords(self.topics.facts([self.topic])[self.topic])

    @contextmanager
    def open_transaction(self) -> Iterator[None]:
        producer = Producer(
            {
                "bootstrap.servers": self._settings.bootstrap_servers,
                "transactional.id": f"{self._app}-foreign",
            }
        )
        producer.init_transactions(10)
        producer.begin_transaction()
        producer.produce(self.topic, encode_head(PublishedHead(99)), b"a", partition=0)
        assert producer.flush(10) == 0
        yield
        producer.abort_transaction(10)
        producer.close()


@pytest.fixture
def subject(kafka: KafkaBroker, app: str, tmp_path: Path) -> RealHeads:
    return RealHeads(kafka, app, tmp_path / "cache" / "orders-0.heads")


class TestKafkaHeads(HeadsContract):
    pass


def _loaded(subject: RealHeads, *entities: str) -> dict[str, int]:
    view = subject.view()
    view.recall()
    found = view.of(entities)
    view.close()
    return {pid: head.last for pid, head in found.items()}


def test_a_cache_is_used_as_far_as_it_reaches(subject: RealHeads) -> None:
    subject.commit({"a": PublishedHead(1), "b": PublishedHead(1)})
    assert _loaded(subject, "a", "b") == {"a": 1, "b": 1}
    cache = HeadsCache(subject.cache)
    for partition, up_to in cache.read_up_to().items():
        cache.store(partition, up_to, [(b"from the cache", encode_head(PublishedHead(5)))])
    cache.close()
    subject.commit({"a": PublishedHead(2)})
    assert _loaded(subject, "a", "b", "from the cache") == {"a": 2, "b": 1, "from the cache": 5}


@pytest.mark.parametrize("harm", ["lost", "garbage", "other topic", "too far", "other partitions"])
def test_a_cache_that_does_not_match_the_topic_is_rebuilt(subject: RealHeads, harm: str) -> None:
    subject.commit({"a": PublishedHead(3)})
    assert _loaded(subject, "a") == {"a": 3}
    if harm == "lost":
        subject.cache.unlink()
    elif harm == "garbage":
        subject.cache.write_bytes(b"no database at all" * 999)
    else:
        cache = HeadsCache(subject.cache)
        known = cache.read_up_to()
        topic_id = "another" if harm == "other topic" else known[0].topic_id
        offset = 10**6 if harm == "too far" else known[0].next_offset
        partition = 5 if harm == "other partitions" else 0
        cache.store(partition, CachedOffset(topic_id, offset, None), [(b"a", b"wrong")])
        cache.close()
    assert _loaded(subject, "a") == {"a": 3}


def test_a_cache_is_rebuilt_after_log_truncation(
    subject: RealHeads, monkeypatch: pytest.MonkeyPatch
) -> None:
    subject.commit({"a": PublishedHead(3)})
    assert _loaded(subject, "a") == {"a": 3}
    with closing(HeadsCache(subject.cache)) as cache:
        for partition, up_to in cache.read_up_to().items():
            earlier = replace(up_to, leader_epoch=-2)
            cache.store(partition, earlier, [(b"a", encode_head(PublishedHead(9)))])
    monkeypatch.setattr(LogRangeReader, "was_truncated", lambda *_: True)
    assert _loaded(subject, "a") == {"a": 3}


def test_heads_that_were_deleted_are_not_taken_for_unpublished(
    subject: RealHeads, kafka: KafkaBroker
) -> None:
    subject.commit({"a": PublishedHead(3)})
    Administrator(kafka.bootstrap_servers).empty_topic(subject.topic)
    with closing(subject.view()) as view, pytest.raises(OperatorError, match="were deleted"):
        view.recall()


@pytest.mark.slow
def test_heads_outlive_the_compaction_of_their_topic(
    private_kafka: KafkaFactory, app: str, tmp_path: Path
) -> None:
    broker = private_kafka(1, {"log.cleaner.backoff.ms": "100"})
    subject = RealHeads(broker, app, tmp_path / "heads")
    Administrator(broker.bootstrap_servers).set_topic(subject.topic, "segment.ms", "1")
    reader, numbers = TopicReader(broker.bootstrap_servers, subject.topic), count(1)

    def compacted() -> int | None:
        last = next(numbers)
        subject.commit({"a": PublishedHead(last)})
        return last if len(list(reader.read())) < last - 3 else None

    last = wait_until(compacted, 120, "the first records are compacted away")
    assert _loaded(subject, "a") == {"a": last}


def test_a_cache_that_another_relay_holds_is_left_to_it(subject: RealHeads) -> None:
    subject.commit({"a": PublishedHead(3)})
    other = subject.view()
    other.recall()
    assert _loaded(subject, "a") == {"a": 3}
    assert other.of(["a"]) == {"a": PublishedHead(3)}
    other.close()


def test_a_full_disk_is_retriable(subject: RealHeads, monkeypatch: pytest.MonkeyPatch) -> None:
    subject.commit({"a": PublishedHead(3)})
    real, failures = HeadsCache.store, iter([True])

    def full(self: HeadsCache, *args: object) -> None:
        if next(failures, False):
            raise sqlite3.OperationalError("database or disk is full")
        real(self, *args)  # type: ignore[arg-type]

    monkeypatch.setattr(HeadsCache, "store", full)
    assert _loaded(subject, "a") == {"a": 3}


def test_a_standby_tails_without_waiting_and_a_takeover_reads_only_the_rest(
    subject: RealHeads,
) -> None:
    subject.commit({"a": PublishedHead(1), "b": PublishedHead(1)})
    assert _loaded(subject, "a") == {"a": 1}  # they are visible by now
    subject.cache.unlink()
    with closing(subject.view()) as view:
        with subject.open_transaction():
            view.tail()
        assert view.of(["a"]) == {"a": PublishedHead(1)}
        subject.commit({"a": PublishedHead(2)})
        with capture_logs() as logs:
            view.recall()
        assert "heads_are_read_anew" not in [line["event"] for line in logs]
        subject.commit({"b": PublishedHead(2)})
        view.tail()  # too late: it belongs to the relay now
        assert view.of(["a", "b"]) == {"a": PublishedHead(2), "b": PublishedHead(1)}
