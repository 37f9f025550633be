"""Complete copies of parked events, for journals that cannot read an event a second time.

A copy follows its dead letter in the same topic and transaction. It is one line of JSON and then
the payload, cut into as many records as the topic's size limit requires. The line's member
``original`` is the row as it was read. Copies from before version 0.4.0 lack it.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from bridge.core.model.murmur2 import partition_of
from bridge.core.model.rows import (
    JournalRow,
    UnreadableRow,
    original_of,
    persistence_id_bytes,
    with_original,
)
from bridge.records.headers import APPENDED_HEADER_BYTES
from bridge.records.outbound import SEND_TIME, OutboundRecord
from bridge.records.topic_facts import TopicFacts

__all__ = ["copied_number", "copied_rows", "copy_records"]

COPY_HEADER: Final = "bridge_dlq_copy"
"""The event's sequence number, the record's index from 1, and their count, joined by ``/``."""

_RECORD_OVERHEAD: Final = 256 + APPENDED_HEADER_BYTES
_MAX_PART_BYTES: Final = 262_144


def copy_records(row: JournalRow, topic: TopicFacts) -> list[OutboundRecord]:
    """Return the records of an event's copy; none if the topic's limit leaves no room."""
    key = persistence_id_bytes(row.persistence_id)
    room = min(_MAX_PART_BYTES, topic.max_message_bytes - _RECORD_OVERHEAD - len(key))
    if room <= 0:
        return []
    data, partition = _encoded(row), partition_of(key, topic.partitions)
    parts = [data[at : at + room] for at in range(0, len(data), room)]
    return [
        OutboundRecord(
            topic.name,
            partition,
            key,
            part,
            SEND_TIME,
            [(COPY_HEADER, f"{row.sequence_nr}/{index}/{len(parts)}")],
        )
        for index, part in enumerate(parts, start=1)
    ]


def copied_number(headers: Mapping[str, bytes]) -> int | None:
    """Return the sequence number of the event that a record copies; None for other records."""
    number = headers.get(COPY_HEADER, b"").partition(b"/")[0]
    return int(number) if number.isdigit() else None


def copied_rows(records: Iterable[tuple[Mapping[str, bytes], bytes]]) -> Iterator[JournalRow]:
    """Yield the events of one entity's copy records, given as headers and value in their order.

    A copy whose first records were deleted is left out.
    """
    parts: list[bytes] = []
    for headers, value in records:
        _, index, count = map(int, headers[COPY_HEADER].split(b"/"))
        parts = [value] if index == 1 else [*parts, value]
        if len(parts) == index == count:
            yield _decoded(b"".join(parts))


def _encoded(row: JournalRow) -> bytes:
    fields: dict[str, object] = {
        "persistence_id": row.persistence_id,
        "sequence_nr": row.sequence_nr,
        "tags": row.tags,
        "timestamp_ms": row.timestamp_ms,
        "event_type": row.event_type,
        "content_type": row.content_type,
        "metadata": row.metadata,
        "has_payload": row.payload is not None,
    }
    if isinstance(row, UnreadableRow):
        fields |= {"reason": row.reason, "tags_known": row.tags_known}
        if row.is_partial:
            fields["payload_bytes"] = row.payload_bytes
    if (original := original_of(row)) is not None:
        fields["original"] = original
    return json.dumps(fields).encode() + b"\n" + (row.payload or b"")


def _decoded(data: bytes) -> JournalRow:
    line, _, payload = data.partition(b"\n")
    fields = json.loads(line)
    row = JournalRow(
        fields["persistence_id"],
        fields["sequence_nr"],
        payload if fields["has_payload"] else None,
        tuple(fields["tags"]),
        fields["timestamp_ms"],
        fields["event_type"],
        fields["content_type"],
        tuple(map(tuple, fields["metadata"])),
        (),
    )
    if "reason" in fields:
        size, tags_known = fields.get("payload_bytes", 0), fields["tags_known"]
        row = UnreadableRow.of(row, fields["reason"], payload_bytes=size, tags_known=tags_known)
    return with_original(row, fields.get("original"))
