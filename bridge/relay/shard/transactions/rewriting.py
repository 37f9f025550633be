"""Applies the limits of new records to those that recovery writes again."""

from collections.abc import Iterator, Mapping

from bridge.core.relay.batching import BatchLimits
from bridge.errors import SetupError
from bridge.records.headers import APPENDED_HEADER_BYTES, LATE_HEADER
from bridge.records.outbound import SEND_TIME, OutboundRecord, exact_size
from bridge.records.topic_facts import TopicFacts
from bridge.records.transactions import without_transaction
from bridge.relay.shard.transactions.lost_records import LostRecords

__all__ = ["fitted", "in_transactions"]


def fitted(lost: LostRecords, topics: Mapping[str, TopicFacts], now_ms: int) -> LostRecords:
    """Return the records as their topics accept them now; none for a topic that is deleted.

    A record whose timestamp has become too old gets the time of sending. ``ce_time`` stays.

    Raises:
        SetupError: a record has become too large.
    """
    return {
        tp: [_fitted(record, topics[tp[0]], now_ms) for record in records]
        for tp, records in lost.items()
        if tp[0] in topics
    }


def in_transactions(lost: LostRecords, limits: BatchLimits) -> Iterator[LostRecords]:
    """Yield at least one part. A partition's records stay together, and the first always fit."""
    part, count, size = LostRecords(), 0, 0
    for tp, records in lost.items():
        more = sum(map(exact_size, records))
        is_full = count + len(records) > limits.max_records or size + more > limits.max_bytes
        if part and (is_full or len(part) == limits.max_partitions):
            yield part
            part, count, size = LostRecords(), 0, 0
        part[tp], count, size = records, count + len(records), size + more
    yield part


def _fitted(record: OutboundRecord, topic: TopicFacts, now_ms: int) -> OutboundRecord:
    as_encoded = [header for header in without_transaction(record).headers if header != LATE_HEADER]
    size = exact_size(record._replace(headers=as_encoded)) + APPENDED_HEADER_BYTES
    if size > topic.max_message_bytes:
        raise SetupError(
            f"a record of {size} bytes lacks its transaction marker and has to be written again, "
            f"but topic {topic.name} now has max.message.bytes={topic.max_message_bytes}",
            f"raise that setting to {size} or more; nothing is lost meanwhile",
            code="topic-settings",
        )
    is_refused = topic.refusal(record.timestamp_ms, now_ms) is not None
    return record._replace(timestamp_ms=SEND_TIME) if is_refused else record
