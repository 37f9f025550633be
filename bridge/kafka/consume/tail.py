"""Follows a topic, or reads its last records or one partition, as ``read_committed``."""

from collections.abc import Generator, Iterable, Iterator
from typing import Final

from confluent_kafka import OFFSET_BEGINNING, OFFSET_END

from bridge.errors import UnavailableError
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.client.errors import kafka_errors, outage
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import NO_END, LogRecord, RangeReader, SilenceLimit
from bridge.records.topic_facts import TopicFacts

__all__ = ["last_records", "read_partition", "tail"]

_LONG_FETCH = {"fetch.wait.max.ms": 50}
"""A longer fetch wait, because a tailing consumer is mostly at the end of its partitions."""

_SILENCE_LIMIT_S = 30.0

_LAST_OFFSETS: Final = 200


def tail(
    settings: KafkaSettings, topic: str, partitions: int, *, from_beginning: bool
) -> Generator[LogRecord]:
    """Yield a topic's committed records without end, in order within each partition.

    Args:
        from_beginning: if False, yield only records committed from now on.

    Raises:
        BridgeError: reading has failed.
    """
    start = OFFSET_BEGINNING if from_beginning else OFFSET_END
    with (
        kafka_errors(f"reading topic {topic}"),
        RangeReader(settings, None, properties=_LONG_FETCH) as reader,
    ):
        yield from reader.records({(topic, p): (start, NO_END) for p in range(partitions)})


def read_partition(settings: KafkaSettings, topic: str, partition: int) -> Generator[LogRecord]:
    """Yield the committed records of one partition, up to its last stable offset.

    Raises:
        BridgeError: reading has failed.
    """
    unfinished = f"{topic}[{partition}] could not be read to its end"
    limit = SilenceLimit(_SILENCE_LIMIT_S, lambda *_: outage(unfinished))
    with (
        kafka_errors(f"reading topic {topic}"),
        RangeReader(settings, limit, stop_at_eof=True, properties=_LONG_FETCH) as reader,
    ):
        yield from reader.records({(topic, partition): (OFFSET_BEGINNING, NO_END)})


def last_records(settings: KafkaSettings, topics: Iterable[TopicFacts]) -> Iterator[LogRecord]:
    """Yield the records among the last offsets of each partition, up to an open transaction.

    Raises:
        BridgeError: the brokers cannot be read.
    """
    ids = [(topic.name, partition) for topic in topics for partition in range(topic.partitions)]
    logs = LogRangeReader(settings).ranges(ids) if ids else {}
    tails = {at: (max(log.start, log.end - _LAST_OFFSETS), log.end) for at, log in logs.items()}
    if all(start == end for start, end in tails.values()):
        return
    limit = SilenceLimit(_SILENCE_LIMIT_S, _silent)
    with (
        kafka_errors("reading the last records of the topics"),
        RangeReader(settings, limit, stop_at_eof=True, bulk=True) as reader,
    ):
        yield from reader.records(tails)


def _silent(at: PartitionId, _reached: int, _end: int) -> UnavailableError:
    return outage(f"{at[0]}[{at[1]}] returns no records", "check the brokers")
