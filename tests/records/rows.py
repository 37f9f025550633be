"""Journal rows and topic facts for tests of records."""

from bridge.core.model.rows import JournalRow
from bridge.records.encoder import RowEncoder
from bridge.records.formats.formatter import Formatter
from bridge.records.outbound import OutboundRecord
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames

__all__ = ["facts", "formatted", "row"]

FOREVER = 2**63 - 1


def row(
    persistence_id: str = "order-1",
    sequence_nr: int = 1,
    *,
    payload: bytes | None = b"{}",
    tags: tuple[str, ...] = ("a",),
    timestamp_ms: int = 1_700_000_000_123,
    event_type: str | None = None,
    content_type: str | None = None,
    metadata: tuple[tuple[str, str], ...] = (),
) -> JournalRow:
    """Return a row with the sort key (sequence_nr,)."""
    return JournalRow(
        persistence_id,
        sequence_nr,
        payload,
        tags,
        timestamp_ms,
        event_type,
        content_type,
        metadata,
        (sequence_nr,),
    )


def facts(
    name: str,
    *,
    partitions: int = 6,
    max_message_bytes: int = 1_048_588,
    retention_ms: int = -1,
    before_ms: int = FOREVER,
    after_ms: int = FOREVER,
    append_time: bool = False,
) -> TopicFacts:
    """A topic as the relay creates it, unless told otherwise."""
    return TopicFacts(
        name,
        f"id of {name}",
        partitions,
        max_message_bytes,
        retention_ms,
        before_ms,
        after_ms,
        append_time,
    )


def formatted(event: JournalRow, formatter: Formatter) -> OutboundRecord:
    """Return the record of an event with one tag, in the topic t, which has one partition."""
    names = TopicNames(app="shop", journal="orders", template="{tag}", mapping={event.tags[0]: "t"})
    encoder = RowEncoder(names, "/s", formatter=formatter)
    [encoded] = encoder.encode([event], {"t": facts("t", partitions=1)}, 0)
    assert encoded.problem is None
    [record] = encoded.records
    return record
