"""The topics' side of the comparison: every committed record up to the ends at one moment."""

import time
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple, cast

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, TopicPartition

from bridge.envelope.digest import content_digest
from bridge.errors import UnavailableError
from bridge.journals.shared.verify_digests import RecordContent, record_content
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.client.errors import to_bridge_error
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.settings import KafkaSettings
from bridge.ops.verify.progress import ProgressCallback, no_progress

__all__ = ["OffsetRanges", "TopicRecord", "read_offset_ranges", "read_records"]


STALLED_S = 60.0
"""How long nothing may come; an open transaction is ended by the broker after 15 to 25 s."""

_BLOCK = 256
_MEMORY = {"queued.max.messages.kbytes": 8_192, "fetch.max.bytes": 8_388_608}

_PASSING = {
    # The client tries again by itself; the time-out for silence bounds it.
    KafkaError._ALL_BROKERS_DOWN,
    KafkaError._TRANSPORT,
    KafkaError._RESOLVE,
    KafkaError._TIMED_OUT,
}

OffsetRanges = Mapping[tuple[str, int], tuple[int, int]]
"""First offset and end of each (topic, partition)."""


class TopicRecord(NamedTuple):
    """A committed record without its value.

    Attributes:
        key: UTF-8 of the persistence id.
        sequence_nr: None when the record is not one of ours; then `problem` says why.
        late: 1 when the record is marked as breaking its entity's order.
        content: see :func:`bridge.envelope.digest.content_digest`; 0 unless it was asked for.
        parts: the content as `verify` compares it; None unless it was requested.
    """

    topic: str
    partition: int
    offset: int
    key: bytes | None
    sequence_nr: int | None
    late: int
    problem: str | None
    content: int = 0
    parts: RecordContent | None = None


def read_offset_ranges(settings: KafkaSettings, partitions: Mapping[str, int]) -> OffsetRanges:
    """Where each partition of the topics begins and ends now, open transactions included.

    Args:
        partitions: number of partitions of each topic.
    """
    places = [(name, p) for name, count in partitions.items() for p in range(count)]
    ranges = LogRangeReader(settings).ranges(places)
    return {place: (log.start, log.end) for place, log in ranges.items()}


def read_records(
    settings: KafkaSettings,
    spans: OffsetRanges,
    wants: Callable[[str, int, bytes | None], bool] | None = None,
    meter: ProgressCallback = no_progress,
    *,
    contents: bool = False,
    parts: bool = False,
) -> Iterator[TopicRecord]:
    """Committed records of the spans; offsets rise within a partition.

    A transaction that is open at an end is waited for: its records may lie below it.

    Args:
        wants: whether a record of this topic, partition and key is asked for; None: each is.
        contents, parts: whether these fields of the records are wanted.

    Raises:
        UnavailableError: the brokers give nothing for a minute, or cannot be asked.
    """
    unread = {place: end for place, (begin, end) in spans.items() if begin < end}
    if not unread:
        return
    of, done = sum(end - spans[place][0] for place, end in unread.items()), 0
    consumer = create_client(Consumer, {**settings.reader(), **_MEMORY})
    try:
        consumer.assign([TopicPartition(t, p, spans[t, p][0]) for t, p in unread])
        for block in _blocks(consumer, unread):
            meter("reading topics", done, of)
            done += len(block)
            for message, at_end in block:
                topic, partition, offset = _place(message)
                end = unread.get((topic, partition))
                if end is None:
                    continue
                if not at_end and offset < end:
                    key = message.key()
                    if wants is None or wants(topic, partition, key):
                        record = _record(message, (topic, partition, offset), key, parts)
                        yield _with_content(record, message) if contents else record
                if offset >= end - (not at_end):
                    del unread[topic, partition]
                    consumer.incremental_unassign([TopicPartition(topic, partition)])
    except KafkaException as e:
        raise to_bridge_error(e, "reading the topics") from e
    finally:
        consumer.close()


def _blocks(
    consumer: Consumer, unread: Mapping[tuple[str, int], int]
) -> Iterator[list[tuple[Message, bool]]]:
    """Messages, and whether each is the end of its partition instead, until nothing is unread."""
    deadline = time.monotonic() + STALLED_S
    while unread:
        block = [(message, message.error()) for message in consumer.consume(_BLOCK, timeout=0.1)]
        yield [(message, error is not None) for message, error in block if _counts(error)]
        if any(error is None for _, error in block):
            deadline = time.monotonic() + STALLED_S
        elif time.monotonic() > deadline:
            (topic, partition), end = next(iter(unread.items()))
            raise UnavailableError(
                f"Kafka: {topic}[{partition}] gives no committed records up to its end {end}",
                "`kafka-transactions.sh find-hanging` names an open transaction that hides them; "
                "it ends by its time-out or an abort",
                code="kafka-open-transaction",
            )


def _counts(error: KafkaError | None) -> bool:
    """Whether a message is a record or an end; raises what will not pass by itself."""
    if error is None or error.code() == KafkaError._PARTITION_EOF:
        return True
    if error.code() in _PASSING:
        return False
    raise KafkaException(error)


def _place(message: Message) -> tuple[str, int, int]:
    """Topic, partition and offset, which every message has here."""
    return cast("tuple[str, int, int]", (message.topic(), message.partition(), message.offset()))


def _record(
    message: Message, place: tuple[str, int, int], key: bytes | None, parts: bool
) -> TopicRecord:
    headers = dict(cast("list[tuple[str, bytes | None]]", message.headers() or ()))
    number, problem = _number(key, headers)
    late = int("bridge_late" in headers)
    content = record_content(message.value(), headers) if parts else None
    return TopicRecord(*place, key, number, late, problem, 0, content)


def _with_content(record: TopicRecord, message: Message) -> TopicRecord:
    headers = dict(cast("list[tuple[str, bytes | None]]", message.headers() or ()))
    return record._replace(content=content_digest(message.value(), headers))


def _number(
    key: bytes | None, headers: Mapping[str, bytes | None]
) -> tuple[int | None, str | None]:
    """Sequence number of one of our records, or why it is none."""
    sequence, event_id = headers.get("ce_sequence"), headers.get("ce_id")
    if key is None:
        return None, "it has no key"
    if sequence is None or event_id is None:
        return None, "it has no header ce_id or ce_sequence"
    digits = sequence.removeprefix(b"-")
    if not digits.isdigit() or len(sequence) > 20 or not -(2**63) <= int(sequence) < 2**63:
        return None, f"ce_sequence is no sequence number: {sequence[:40]!r}"
    if event_id != b"%b/%d" % (key, int(sequence)):
        return None, "ce_id does not name the event of key and ce_sequence"
    return int(sequence), None
