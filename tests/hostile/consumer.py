"""An independent `read_committed` consumer, and queries for end offsets."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from typing import cast

from confluent_kafka import (
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    Message,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, OffsetSpec, TopicMetadata

from tests.hostile.events import Record
from tests.waiting import wait_until

__all__ = ["Ends", "TopicReader"]

_TIMEOUT_S = 30.0
_ANSWER_S = 10.0
_PAGE = 5000
_LINGER_S = 0.1
"""How long `consume` waits for a full batch."""

Ends = dict[tuple[str, int], int]


class TopicReader:
    """Reads all topics whose names start with a prefix.

    Args:
        bootstrap_servers: the cluster.
        prefix: start of the names.
    """

    def __init__(self, bootstrap_servers: str, prefix: str) -> None:
        self._servers = bootstrap_servers
        self._prefix = prefix
        self._seen: set[str] = set()
        self._admin = AdminClient({"bootstrap.servers": bootstrap_servers, "log_level": 0})

    def log_length(self, topic: str, partitions: int) -> int:
        """Offsets used in a topic, by markers and uncommitted records too; 0 until it exists.

        Not for one that was deleted since this reader has seen it.
        """
        if topic not in self._seen:  # listing all topics is expensive on a shared broker
            self._seen.update(self._topics())
        if topic not in self._seen:
            return 0  # if queried by name, the client would cache the topic as missing
        wanted = [TopicPartition(topic, n) for n in range(partitions)]
        ends = wait_until(
            lambda: self._ends(wanted, IsolationLevel.READ_UNCOMMITTED),
            _TIMEOUT_S,
            f"the ends of {topic}",
        )
        return sum(ends.values())

    def high_watermarks(self) -> Ends:
        """Return the end of each partition; nothing while one is unavailable."""
        partitions = self._partitions()
        return self._ends(partitions, IsolationLevel.READ_UNCOMMITTED) if partitions else {}

    def has_open_transaction(self) -> bool:
        """True while a transaction is open in any of the topics."""
        return not self._settled(self._partitions())

    def read(self) -> Iterator[Record]:
        """Yield every committed record from offset 0 to the end; all writes must have stopped.

        Waits until no transaction is open, so that nothing committed is still invisible.
        """
        partitions = self._partitions()
        if not partitions:
            return  # no topic exists yet
        ends = wait_until(lambda: self._settled(partitions), _TIMEOUT_S, "LSO = high watermark")
        settings = {
            "bootstrap.servers": self._servers,
            "group.id": f"{self._prefix}-judge",
            "enable.auto.commit": False,
            "isolation.level": "read_committed",
            "auto.offset.reset": "error",
            "enable.partition.eof": True,
        }
        with closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(p.topic, p.partition, 0) for p in partitions])
            yield from _read_to(consumer, ends)

    def _topics(self) -> dict[str, TopicMetadata]:
        """Return all topics, retrying if the broker does not respond at once."""
        metadata = wait_until(
            lambda: self._try_request(lambda: self._admin.list_topics(timeout=_ANSWER_S)),
            _TIMEOUT_S,
            "the list of topics",
        )
        return metadata.topics

    def _partitions(self) -> list[TopicPartition]:
        return [
            TopicPartition(name, partition)
            for name, topic in self._topics().items()
            if name.startswith(self._prefix)
            for partition in topic.partitions
        ]

    def _settled(self, partitions: Sequence[TopicPartition]) -> Ends:
        """Return the end offsets if the LSOs equal the high watermarks, else nothing."""
        stable = self._ends(partitions, IsolationLevel.READ_COMMITTED)
        high = self._ends(partitions, IsolationLevel.READ_UNCOMMITTED)
        return high if stable == high else {}

    def _ends(self, partitions: Sequence[TopicPartition], isolation: IsolationLevel) -> Ends:
        """Return the end offsets, or nothing if they are currently unavailable."""
        latest = OffsetSpec.latest()

        def ask() -> Ends:
            futures = self._admin.list_offsets(
                {partition: latest for partition in partitions},  # noqa: C420 - for its type
                isolation_level=isolation,
                request_timeout=_ANSWER_S,
            )
            ends = {(p.topic, p.partition): f.result().offset for p, f in futures.items()}
            if min(ends.values()) < 0:  # how the client signals that a leader has not responded
                raise KafkaException(KafkaError(KafkaError.LEADER_NOT_AVAILABLE))
            return ends

        return self._try_request(ask) or {}

    def _try_request[T](self, request: Callable[[], T]) -> T | None:
        """Return the response, or None after an error; the next request uses a new client.

        Brokers that are starting, stopping or newly elected return many transient errors. A
        persistent error makes the caller's wait time out, and appears in the test's output.
        """
        try:
            return request()
        except KafkaException as error:
            print(f"asking again after {error}")
            self._admin = AdminClient({"bootstrap.servers": self._servers, "log_level": 0})
            return None


def _read_to(consumer: Consumer, ends: Ends) -> Iterator[Record]:
    """Read to the end of every partition; an idle broker is an error, not the end."""
    unread = set(ends)
    while unread:
        messages = wait_until(
            lambda: consumer.consume(_PAGE, timeout=_LINGER_S),
            _TIMEOUT_S,
            "an answer of the broker",
        )
        for message in messages:
            error = message.error()
            topic, partition, offset = _place(message)
            if error is None:
                yield _record(message)
            elif error.code() == KafkaError._PARTITION_EOF:
                assert offset >= ends[topic, partition], f"{topic}[{partition}] ends early"
                unread.discard((topic, partition))
            else:
                raise KafkaException(error)


def _place(message: Message) -> tuple[str, int, int]:
    topic, partition, offset = message.topic(), message.partition(), message.offset()
    assert topic is not None
    assert partition is not None
    assert offset is not None
    return topic, partition, offset


def _record(message: Message) -> Record:
    topic, partition, offset = _place(message)
    headers = cast("list[tuple[str, bytes | None]]", message.headers() or [])
    key, value, (_, timestamp_ms) = message.key(), message.value(), message.timestamp()
    return Record(topic, partition, offset, key, value, tuple(headers), timestamp_ms)
