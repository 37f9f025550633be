"""The headers that mark a transaction's first record in each partition, and its cursor."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from zlib import crc32

from bridge.core.relay.batching import Encoded, EncodedBlock
from bridge.core.relay.missing_markers import TransactionId
from bridge.records.headers import TRANSACTION_HEADER, Header
from bridge.records.outbound import OutboundRecord
from bridge.records.record_block import RecordsByRow

__all__ = [
    "ABORT_ONLY_ID",
    "LATER_WITNESS_HEADER",
    "TransactionRecords",
    "fingerprint",
    "identity",
    "resumed_header",
    "sequence_of",
    "source_of",
    "transaction_header",
    "transaction_of",
    "with_transaction_header",
    "without_transaction",
]

_VALUE = re.compile(r"(\d{1,30})\.(\d{1,30})", re.ASCII)
_RESUMED_HEADER = "bridge_resumed"

LATER_WITNESS_HEADER = "bridge_later_witness"
"""On a cursor that recovery has written again: the witness of an aborted cursor that followed."""

ABORT_ONLY_ID = TransactionId(0, 0)
"""Marks records that are written only to be aborted; no producer has this number."""


def transaction_header(id_: TransactionId) -> Header:
    """Return the header for a transaction's first record in a partition."""
    return TRANSACTION_HEADER, f"{id_.producer}.{id_.number}"


def resumed_header(id_: TransactionId) -> Header:
    """Return the header for the cursors of a producer that has resumed from this transaction."""
    return _RESUMED_HEADER, transaction_header(id_)[1]


def transaction_of(headers: Iterable[Header]) -> TransactionId | None:
    """Return the transaction that starts at a record with these headers, if any."""
    for name, value in headers:
        if name == TRANSACTION_HEADER and (found := _VALUE.fullmatch(str(value))):
            return TransactionId(int(found[1]), int(found[2]))
    return None


def source_of(record: OutboundRecord) -> bytes | None:
    """Return the journal that a record names as its source, if any."""
    return _own_value(dict(record.headers), "ce_source")


def sequence_of(record: OutboundRecord) -> int:
    """Return the sequence number that a record names; 0 if it has none."""
    number = _own_value(dict(record.headers), "ce_sequence") or b""
    return int(number) if number.isdigit() else 0


def fingerprint(record: OutboundRecord) -> int:
    """Return a checksum of a record's identity."""
    return crc32(identity(record))


def identity(record: OutboundRecord) -> bytes:
    """Return a record's key and the event that it names, which its copies share."""
    headers = dict(record.headers)
    source, id_ = _own_value(headers, "ce_source"), _own_value(headers, "ce_id")
    return b"\0".join((record.key, source or b"", id_ or b""))


def _own_value(headers: Mapping[str, str | bytes | None], name: str) -> bytes | None:
    value = headers.get(f"bridge_{name}", headers.get(name))  # see `user_headers`
    return value.encode() if isinstance(value, str) else value


def without_transaction(record: OutboundRecord) -> OutboundRecord:
    """Return the record without its transaction header."""
    return record._replace(
        headers=[header for header in record.headers if header[0] != TRANSACTION_HEADER]
    )


def with_transaction_header(
    record: OutboundRecord, begins: Header, begun: set[tuple[str, int]]
) -> OutboundRecord:
    """Add the transaction header if this is the transaction's first record in its partition.

    Args:
        begun: the partitions that the transaction has written to; the record's is added.
    """
    partition = (record.topic, record.partition)
    if partition in begun:
        return record
    begun.add(partition)
    return record._replace(headers=[*record.headers, begins])


class TransactionRecords(Iterable[OutboundRecord]):
    """The records of some rows, as `with_transaction_header` would return them.

    A publisher may use the attributes instead, and add the header itself.

    Attributes:
        parts: the records without the header, by block and then by row.
        beginning: the partitions whose first record gets `header`.
    """

    def __init__(
        self, rows: Sequence[Encoded[OutboundRecord]], begins: Header, begun: set[tuple[str, int]]
    ) -> None:
        self.parts = [r.records if isinstance(r, EncodedBlock) else (r.records,) for r in rows]
        self.header = begins
        self.beginning = set(chain.from_iterable(row.partitions for row in rows)) - begun
        begun |= self.beginning

    def __iter__(self) -> Iterator[OutboundRecord]:
        records = chain.from_iterable(
            part.block.records() if isinstance(part, RecordsByRow) else chain.from_iterable(part)
            for part in self.parts
        )
        without_header = set(self.beginning)
        while without_header:
            record = next(records)
            partition = record.topic, record.partition
            if partition in without_header:
                without_header.remove(partition)
                record = record._replace(headers=[*record.headers, self.header])
            yield record
        yield from records
