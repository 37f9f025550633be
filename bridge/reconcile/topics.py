"""Find a journal's topics, and read their committed records up to fixed offsets."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from confluent_kafka import KafkaError, KafkaException, Message

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback, no_progress
from bridge.core.model.cursor import Cursor
from bridge.errors import UnavailableError
from bridge.journals.shared.verify.digests import RecordContent, record_content
from bridge.kafka.admin.topic_identity import possible_tag_topics
from bridge.kafka.client.errors import outage, to_bridge_error
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import OffsetRanges, RangeReader, SilenceLimit, headers_of
from bridge.records.cut_over import ID_HEADER, event_id_digest, is_connector_record
from bridge.records.headers import FORMAT_HEADER
from bridge.records.topic_facts import TopicFacts
from bridge.records.user_headers import own_headers

__all__ = [
    "TopicRecord",
    "are_topics_known",
    "integer_of",
    "journal_topics",
    "read_messages",
    "read_records",
    "record_of",
    "tag_topics",
]


STALLED_S = 60.0
"""Time-out without any record. The broker aborts an open transaction after 15 to 25 s."""

_FROM_CONNECTOR = "it has the header id and no ce_tags, like a record of Debezium"
_FROM_OTHER_SOURCE = "its ce_source is not this journal's"


class TopicRecord(NamedTuple):
    """A committed record without its value.

    Attributes:
        key: the persistence id in UTF-8; the record's key if a relay did not write it.
        sequence_nr: None if a relay did not write the record; `problem` then says why.
        late: 1 if the record is marked as breaking its entity's order.
        parts: the digests of its content, and its time; None unless requested.
        other_key: the record's key, if its format does not use the persistence id.
        event_id: the digest of the header ``id``, if a Debezium connector or another source wrote
            the record; of a relay's record, that of the header that was requested.
        is_foreign: its headers show that the journal's relay did not write it.
        integer_id: the value of the header with the row's rising id, if that was requested.
    """

    topic: str
    partition: int
    offset: int
    key: bytes | None
    sequence_nr: int | None
    late: int
    problem: str | None
    parts: RecordContent | None = None
    other_key: bytes | None = None
    event_id: int | None = None
    is_foreign: bool = False
    integer_id: int | None = None


_new_record: Callable[[tuple[object, ...]], TopicRecord] = partial(tuple.__new__, TopicRecord)
"""Creates a record from all its fields, twice as fast as a named tuple's own constructor."""


def read_records(
    settings: KafkaSettings,
    spans: OffsetRanges,
    wants: Callable[[str, int, bytes | None], bool] | None = None,
    progress: ProgressCallback = no_progress,
    *,
    parts: bool = False,
    id_header: str | None = None,
    rising_header: str | None = None,
    source: bytes | None = None,
) -> Iterator[TopicRecord]:
    """Yield the records of `read_messages`, and raise as it does.

    Args:
        wants: filters by topic, partition and key; None accepts all.
        parts: whether to fill that field of the records.
        id_header, rising_header, source: see `record_of`.
    """
    for at, message in read_messages(settings, spans, progress):
        if wants is None or wants(at[0], at[1], message.key()):
            yield record_of(message, at, source, id_header, rising_header, parts=parts)


def read_messages(
    settings: KafkaSettings, spans: OffsetRanges, progress: ProgressCallback = no_progress
) -> Iterator[tuple[tuple[str, int, int], Message]]:
    """Yield the committed records in the ranges, in offset order within each partition.

    Each comes with its topic, partition and offset. Waits for transactions that are open at the end
    of a range, since they may have records in it.

    Raises:
        UnavailableError: the brokers are unreachable, or return nothing for a minute.
    """
    total, done = sum(max(0, end - start) for start, end in spans.values()), 0
    if not total:
        return
    try:
        with RangeReader(settings, SilenceLimit(STALLED_S, _hidden), bulk=True) as reader:
            for messages in reader.polls(spans):
                progress("reading topics", done, total)
                done += len(messages)
                for (topic, partition), offset, message in messages:
                    yield (topic, partition, offset), message
    except KafkaException as e:
        error = e.args[0]
        if isinstance(error, KafkaError) and error.code() == KafkaError._AUTO_OFFSET_RESET:
            what = f"records were deleted while they were being read ({error.str()})"
            raise outage(what, "retention has overtaken the command; run it again") from e
        raise to_bridge_error(e, "reading the topics") from e


def _hidden(tp: PartitionId, _reached: int, end: int) -> UnavailableError:
    topic, partition = tp
    return UnavailableError(
        f"Kafka: {topic}[{partition}] returns no committed records up to offset {end}",
        "wait for the time-out of the open transaction that hides them; `kafka-transactions.sh "
        f"--bootstrap-server BROKER describe-producers --topic {topic} --partition {partition}` "
        "shows what to abort",
        code="kafka-open-transaction",
    )


def record_of(
    message: Message,
    at: tuple[str, int, int],
    source: bytes | None = None,
    id_header: str | None = None,
    rising_header: str | None = None,
    *,
    parts: bool = False,
) -> TopicRecord:
    """Describe a result of `read_messages`.

    Args:
        source: the journal's ``ce_source``, if other services may write to its topics.
        id_header, rising_header: those of a relay's records with the event id, and `columns.id`.
    """
    key, headers = message.key(), own_headers(dict(headers_of(message)))
    if is_connector_record(headers):
        return _foreign(at, key, headers, _FROM_CONNECTOR)
    pid = headers.get("ce_subject") if key is not None and FORMAT_HEADER in headers else key
    number, problem = _number(pid, headers)
    content = record_content(message.value(), headers) if parts else None
    if source is not None and headers.get("ce_source", None if problem else source) != source:
        return _foreign(at, key, headers, _FROM_OTHER_SOURCE)._replace(parts=content)
    late = int("bridge_late" in headers)
    other_key = None if key == pid else key
    event_id = event_id_digest(headers.get(id_header) or b"") if id_header else None
    rising_id = integer_of(headers.get(rising_header) or b"") if rising_header else None
    return _new_record(
        (*at, pid, number, late, problem, content, other_key, event_id, False, rising_id)
    )


def integer_of(text: str | bytes) -> int | None:
    """Return the value of a header that holds a row's id; None unless it is a 64-bit integer."""
    return int(text) if text.isascii() and text.isdigit() and len(text) <= 18 else None


def _foreign(
    at: tuple[str, int, int], key: bytes | None, headers: Mapping[str, bytes | None], why: str
) -> TopicRecord:
    event_id = event_id_digest(headers[ID_HEADER] or b"") if ID_HEADER in headers else None
    return TopicRecord(*at, key, None, 0, why, event_id=event_id, is_foreign=True)


def _number(
    key: bytes | None, headers: Mapping[str, bytes | None]
) -> tuple[int | None, str | None]:
    """Return the record's sequence number, or the reason why it has none."""
    sequence, event_id = headers.get("ce_sequence"), headers.get("ce_id")
    if key is None:
        return None, "it has no key"
    if sequence is None or event_id is None:
        return None, "it has no header ce_id or ce_sequence"
    digits = sequence.removeprefix(b"-")
    if not digits.isdigit() or len(sequence) > 20 or not -(2**63) <= int(sequence) < 2**63:
        shown = sequence[:40].decode("utf-8", "backslashreplace")
        return None, f"ce_sequence is not a sequence number: {shown!r}"
    if event_id != b"%b/%d" % (key, int(sequence)):
        return None, "ce_id does not match the key and ce_sequence"
    return int(sequence), None


def journal_topics(context: JournalContext, named: Collection[str] | None = None) -> list[str]:
    """Return the existing topics that may hold a journal's events.

    Where a poller's topic names match the whole cluster, these are the ones that its cursors list.

    Args:
        named: the topics that its cursors may lack; None if they are unknown.
    """
    names = context.names
    found = possible_tag_topics(context.topics, names, f"{context.config.app}--")
    if not names.is_known_by_use_alone:
        return found
    cursors = [stored.cursor for stored in context.cursors()]
    if named is None and not are_topics_known(cursors):
        return found
    used = {topic.name for cursor in cursors for topic in cursor.topics}.union(named or ())
    return [name for name in found if name in used]


def tag_topics(
    context: JournalContext, named: Collection[str] | None = None
) -> tuple[Mapping[str, TopicFacts], OffsetRanges]:
    """Return the topics that may hold a journal's events, and their partitions' offset ranges."""
    found = context.topics.facts(journal_topics(context, named))
    partitions = {name: facts.partitions for name, facts in found.items()}
    return found, context.offset_ranges(partitions)


def are_topics_known(cursors: Sequence[Cursor]) -> bool:
    """Return whether the cursors list every topic in use. Those that replace lost ones do not."""
    is_complete = {cursor.shards for cursor in cursors} == {len(cursors)}
    return is_complete and not any(cursor.resharding for cursor in cursors)
