"""Follows a topic as a ``read_committed`` consumer."""

from collections.abc import Generator, Mapping
from dataclasses import dataclass

from confluent_kafka import (
    OFFSET_BEGINNING,
    OFFSET_END,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    TopicPartition,
)

from bridge.kafka.client.admin_calls import BrokerWait
from bridge.kafka.client.errors import outage, to_bridge_error
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["TailedRecord", "read_partition", "tail"]

_LONG_FETCH = {"fetch.wait.max.ms": 50}
"""A longer fetch wait, because a tailing consumer is mostly at the end of its partitions."""

_POLL_S = 0.5
_SILENCE_LIMIT_S = 30.0


@dataclass(frozen=True, slots=True)
class TailedRecord:
    """A committed record.

    Attributes:
        timestamp_ms: the record's time; None when it has none.
        value: None for a tombstone.
        headers: the last value of each name.
    """

    topic: str
    partition: int
    offset: int
    timestamp_ms: int | None
    key: bytes | None
    value: bytes | None
    headers: Mapping[str, bytes]


def tail(
    settings: KafkaSettings, topic: str, partitions: int, *, from_beginning: bool
) -> Generator[TailedRecord, None, None]:
    """Yield a topic's committed records without end, in order within each partition.

    Args:
        from_beginning: if False, yield only records committed from now on.

    Raises:
        BridgeError: reading has failed.
    """
    start = OFFSET_BEGINNING if from_beginning else OFFSET_END
    consumer = create_client(Consumer, settings.reader() | _LONG_FETCH)
    try:
        consumer.assign([TopicPartition(topic, p, start) for p in range(partitions)])
        while True:
            message = consumer.poll(_POLL_S)
            if message is not None and _is_record(message):
                yield _record(topic, message)
    except KafkaException as e:
        raise to_bridge_error(e, f"reading topic {topic}") from e
    finally:
        consumer.close()


def read_partition(
    settings: KafkaSettings, topic: str, partition: int
) -> Generator[TailedRecord, None, None]:
    """Yield the committed records of one partition, up to its current end.

    Raises:
        BridgeError: reading has failed.
    """
    consumer = create_client(Consumer, settings.reader() | _LONG_FETCH)
    try:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        wait = BrokerWait(_SILENCE_LIMIT_S, settings)
        while True:
            message = consumer.poll(_POLL_S)
            if message is None:
                if wait.is_over():
                    raise outage(f"{topic}[{partition}] could not be read to its end")
            elif _is_record(message):
                yield _record(topic, message)
                wait.restart()
            else:
                return
    except KafkaException as e:
        raise to_bridge_error(e, f"reading topic {topic}") from e
    finally:
        consumer.close()


def _is_record(message: Message) -> bool:
    error = message.error()
    if error is not None and error.code() != KafkaError._PARTITION_EOF:
        raise KafkaException(error)
    return error is None


def _record(topic: str, message: Message) -> TailedRecord:
    partition, offset = message.partition(), message.offset()
    if partition is None or offset is None:
        raise RuntimeError("a fetched message without partition or offset")
    kind, timestamp_ms = message.timestamp()
    return TailedRecord(
        topic,
        partition,
        offset,
        timestamp_ms if kind else None,
        _bytes(message.key()),
        _bytes(message.value()),
        _headers(message),
    )


def _headers(message: Message) -> dict[str, bytes]:
    found = message.headers() or []
    pairs = found.items() if isinstance(found, dict) else found
    return {name: _bytes(value) or b"" for name, value in pairs}


def _bytes(value: bytes | str | None) -> bytes | None:
    return value.encode() if isinstance(value, str) else value
