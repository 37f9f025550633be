"""A record on its way to the producer."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from bridge.core.relay.batching import EncodedRow
from bridge.records.headers import LATE_HEADER, Header
from bridge.records.record_bytes import batch_size, record_fields

__all__ = ["SEND_TIME", "OutboundRecord", "exact_size", "mark_late", "new_record", "with_records"]

SEND_TIME = 0
"""The timestamp that the producer replaces with the current time."""


class OutboundRecord(NamedTuple):
    """A record for the producer."""

    topic: str
    partition: int
    key: bytes
    value: bytes | None
    timestamp_ms: int
    headers: list[Header]


new_record: Callable[[tuple[object, ...]], OutboundRecord] = partial(tuple.__new__, OutboundRecord)
"""Creates a record from its fields, twice as fast as a named tuple's own constructor."""


def mark_late(row: EncodedRow[OutboundRecord]) -> EncodedRow[OutboundRecord]:
    """Return the row with its records marked as out of order."""
    records = (
        record
        if LATE_HEADER in record.headers
        else record._replace(headers=[*record.headers, LATE_HEADER])
        for record in row.records
    )
    return row._replace(records=tuple(records))


def with_records(
    row: EncodedRow[OutboundRecord], records: tuple[OutboundRecord, ...]
) -> EncodedRow[OutboundRecord]:
    """Return a row that is sent as these records."""
    return row._replace(
        records=records,
        size=sum(exact_size(record) for record in records),
        partitions=tuple((record.topic, record.partition) for record in records),
        problem=None,
    )


def exact_size(record: OutboundRecord) -> int:
    """Return the size of an uncompressed batch of just this record, in message format 2."""
    return batch_size(record_fields(record.key, record.value, record.headers))
