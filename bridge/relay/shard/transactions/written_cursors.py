"""Reads the last records of a shard's cursor partition, including aborted and hanging ones."""

from typing import NamedTuple

from bridge.core.model.cursor import Cursor
from bridge.core.relay.manifest import Manifest
from bridge.core.relay.missing_markers import TransactionId
from bridge.kafka.client.offsets import PartitionId
from bridge.records.cursor_codec import decode_cursor
from bridge.records.manifest_codec import manifest_of
from bridge.records.outbound import OutboundRecord
from bridge.records.transactions import LATER_WITNESS_HEADER, resumed_header, transaction_of
from bridge.relay.shard.ports import PartitionTails
from bridge.relay.shard.transactions.scans import PartitionScanner

__all__ = ["CursorTail", "WrittenCursor", "later_witness_of", "read_cursor_tail"]


class WrittenCursor(NamedTuple):
    """A cursor and the headers of its record.

    Attributes:
        manifest: None for formats 1 to 3.
    """

    record: OutboundRecord
    cursor: Cursor
    transaction: TransactionId
    manifest: Manifest | None


class CursorTail(NamedTuple):
    """The end of a cursor partition.

    Attributes:
        visible: the last cursor that ``read_committed`` consumers receive, if any.
        last: the same with its headers; None also if a command of formats 1 to 3 has written it.
        invisible: the later ones, in the partition's order.
    """

    visible: Cursor | None
    last: WrittenCursor | None
    invisible: list[WrittenCursor]

    @property
    def written(self) -> list[WrittenCursor]:
        """All of them that name their transaction."""
        return self.invisible if self.last is None else [self.last, *self.invisible]

    def later_witness(self, last: TransactionId) -> str | None:
        """Return the witness of the last invisible cursor that is known to continue `last`.

        Its producer has written `last`, or has resumed from it. Another may have read a stale
        cursor, and then accepted a restored database.
        """
        for record, cursor, id_, _ in reversed(self.invisible):
            if last < id_ < last.successor or resumed_header(last) in record.headers:
                return _noted_witness(record) or cursor.identity.witness
        records = (entry.record for entry in self.written if entry.transaction == last)
        return next(map(_noted_witness, records), None)


def read_cursor_tail(scanner: PartitionScanner, tp: PartitionId) -> CursorTail:
    """Return the last visible cursor and all later ones; raises as `decode_cursor` does."""
    if (end := scanner.ends.get(tp)) is None:
        return CursorTail(None, None, [])
    found = scanner.last({tp: end.stable}, lambda w: w.record.value is not None, committed=True)
    seen = found.get(tp)
    start = end.begin if seen is None else seen.offset + 1
    is_followed_by_marker_only = start + 1 >= end.end == end.stable
    later = [] if is_followed_by_marker_only else scanner.following({tp: start}, bool)[tp]
    invisible = [cursor for entry in later if (cursor := _written(entry.record))]
    if seen is None:
        return CursorTail(None, None, invisible)
    last = _written(seen.record)
    return CursorTail(last.cursor if last else _decoded(seen.record), last, invisible)


def later_witness_of(tails: PartitionTails, topic: str, cursor: Cursor) -> str | None:
    """Return `CursorTail.later_witness` for another shard, if `cursor` is its last visible one."""
    scanner, tp = PartitionScanner(tails), (topic, cursor.shard)
    scanner.ends.update(tails.ends([tp]))
    tail = read_cursor_tail(scanner, tp)
    if tail.last is None or tail.last.cursor != cursor:
        return None
    return tail.later_witness(tail.last.transaction)


def _written(record: OutboundRecord) -> WrittenCursor | None:
    if record.value is None or (id_ := transaction_of(record.headers)) is None:
        return None
    return WrittenCursor(record, _decoded(record), id_, manifest_of(record.headers, id_.producer))


def _noted_witness(record: OutboundRecord) -> str | None:
    value = dict(record.headers).get(LATER_WITNESS_HEADER)
    return value if isinstance(value, str) else None


def _decoded(record: OutboundRecord) -> Cursor:
    return decode_cursor(record.value or b"")
