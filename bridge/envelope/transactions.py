"""The header by which a partition tells where each transaction of its writer begins."""

import re
from collections.abc import Iterable

from bridge.core.relay.batching import EncodedRow
from bridge.core.relay.missing_markers import TransactionId
from bridge.envelope.headers import TRANSACTION_HEADER, Header
from bridge.envelope.records import OutboundRecord

__all__ = [
    "ABORT_ONLY_ID",
    "records_with_transaction_header",
    "transaction_header",
    "transaction_of",
    "with_transaction_header",
    "without_transaction",
]

_VALUE = re.compile(r"(\d+)\.(\d+)", re.ASCII)

ABORT_ONLY_ID = TransactionId(0, 0)
"""Names records that are written only to be aborted; no producer has this number."""


def transaction_header(id_: TransactionId) -> Header:
    """The header of the first record that a transaction writes to a partition."""
    return TRANSACTION_HEADER, f"{id_.producer}.{id_.number}"


def transaction_of(headers: Iterable[Header]) -> TransactionId | None:
    """The transaction that begins with a record of these headers; None: none does."""
    for name, value in headers:
        if name == TRANSACTION_HEADER and (found := _VALUE.fullmatch(str(value))):
            return TransactionId(int(found[1]), int(found[2]))
    return None


def without_transaction(record: OutboundRecord) -> OutboundRecord:
    """The record as it was before a transaction began with it."""
    return record._replace(
        headers=[header for header in record.headers if header[0] != TRANSACTION_HEADER]
    )


def with_transaction_header(
    record: OutboundRecord, begins: Header, begun: set[tuple[str, int]]
) -> OutboundRecord:
    """The record, with the transaction's header if it is the first one in its partition.

    Args:
        begun: partitions in which the transaction has begun; the record's is added.
    """
    place = (record.topic, record.partition)
    if place in begun:
        return record
    begun.add(place)
    return record._replace(headers=[*record.headers, begins])


def records_with_transaction_header(
    rows: Iterable[EncodedRow[OutboundRecord]], begins: Header, begun: set[tuple[str, int]]
) -> list[OutboundRecord]:
    """The same for the records of many rows, nearly all of which are not the first ones."""
    found: list[OutboundRecord] = []
    for row in rows:
        if begun.issuperset(row.partitions):
            found += row.records
        else:
            found += [with_transaction_header(record, begins, begun) for record in row.records]
    return found
