"""Read the newest committed records of topics that other producers may have written."""

from collections.abc import Iterable, Iterator
from typing import Final

from confluent_kafka import KafkaException

from bridge.envelope.records import TopicFacts
from bridge.errors import UnavailableError
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.client.errors import outage, to_bridge_error
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import LogRecord, RangeReader, SilenceLimit

__all__ = ["last_records"]

_OFFSETS: Final = 200
_STALLED_S: Final = 30.0


def last_records(settings: KafkaSettings, topics: Iterable[TopicFacts]) -> Iterator[LogRecord]:
    """Yield the records among the last offsets of each partition, up to an open transaction.

    Raises:
        BridgeError: the brokers cannot be read.
    """
    ids = [(topic.name, partition) for topic in topics for partition in range(topic.partitions)]
    logs = LogRangeReader(settings).ranges(ids) if ids else {}
    tails = {at: (max(log.start, log.end - _OFFSETS), log.end) for at, log in logs.items()}
    if all(start == end for start, end in tails.values()):
        return
    limit = SilenceLimit(_STALLED_S, _silent)
    try:
        with RangeReader(settings, limit, stop_at_eof=True, bulk=True) as reader:
            yield from reader.records(tails)
    except KafkaException as e:
        raise to_bridge_error(e, "reading the last records of the topics") from e


def _silent(at: PartitionId, _reached: int, _end: int) -> UnavailableError:
    return outage(f"{at[0]}[{at[1]}] returns no records", "check the brokers")
