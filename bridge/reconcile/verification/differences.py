"""Find the differences in an event's content, and in an entity's order. No I/O."""

from collections.abc import Iterable, Iterator

from bridge.reconcile.index import RecordEntry, RowEntry

__all__ = ["WRONG_PARTITION", "differing_parts", "out_of_order_records"]

WRONG_PARTITION = "its entity belongs in another partition"

_BEFORE_ALL = -(2**63)


def differing_parts(row: RowEntry, record: RecordEntry) -> tuple[str, ...]:
    """Return the parts of the content in which a record differs from its row."""
    parts: tuple[str, ...] = () if row.payload == record.payload else ("payload",)
    if row.event_type not in (None, record.event_type):
        parts += ("type",)
    if row.time_ms is not None and record.time_ms not in (row.time_ms, row.time_ms + row.shift_ms):
        parts += ("time",)
    return parts


def out_of_order_records(records: Iterable[RecordEntry]) -> Iterator[tuple[RecordEntry, str]]:
    """Yield each record that breaks its entity's order, with the reason, unless it is marked late.

    Nothing orders two partitions, except that a topic's eras follow one another.

    Args:
        records: those of one entity in one topic, sorted by era, partition and offset.
    """
    before: RecordEntry | None = None
    head = highest = of_earlier_eras = _BEFORE_ALL
    for record in records:
        if before is not None and record.era != before.era:
            head = of_earlier_eras = highest
        elif before is not None and record.partition != before.partition:
            head = of_earlier_eras
        before = record
        if record.is_misplaced:
            yield record, WRONG_PARTITION
        elif record.sequence_nr < head and not record.late:
            yield record, f"after sequence number {head}"
        else:
            head = max(head, record.sequence_nr)
            highest = max(highest, head)
