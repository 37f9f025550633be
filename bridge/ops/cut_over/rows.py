"""Describe the journal's rows for the index of a cut-over, and look them up by their key."""

from collections.abc import Collection, Iterator

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.reconcile.index import Index, Origin, RowEntry
from bridge.reconcile.journal_rows import event_id_of, id_column, rows_from
from bridge.reconcile.placement import Placement
from bridge.reconcile.row_order import RowOrder
from bridge.reconcile.tombstones import Tombstones

__all__ = ["last_of_key", "row_entries"]


def row_entries(
    context: JournalContext,
    start: Cursor,
    index: Index,
    placement: Placement,
    doubtful: Collection[tuple[str, str]] = (),
) -> Iterator[tuple[JournalRow, RowEntry]]:
    """Yield each row once for each of its topics; raises `BridgeError`.

    Args:
        index: has the records already.
        doubtful: the result of `doubtful_backfill_keys`.
    """
    tombstones, row_order, id_name = Tombstones(context), RowOrder(context), id_column(context)
    position = 0
    for row, is_backfill in rows_from(context, start):
        # A poller goes by the id, and the log by the commits.
        published_id = row_order.published_id(row)
        position = position + 1 if published_id is None else published_id
        order = row_order.of_row(row, is_backfill=is_backfill)
        predates_init = order.predates_init or is_backfill
        pid = persistence_id_bytes(row.persistence_id)
        for topic in context.names.of_tags(row.tags):
            entry = RowEntry(
                topic,
                pid,
                row.sequence_nr,
                # Since `bridge init`, a row at least has the time of its insert or its commit.
                time_ms=order.time_ms if predates_init else row.timestamp_ms,
                foreign_id=event_id_of(row, id_name),
                order_nr=order.sequence_nr,
                predates_init=predates_init,
                rising_id=order.rising_id,
                order_time_ms=order.time_ms,
                is_tombstone=row in tombstones,
                is_doubtful=predates_init and (topic, row.persistence_id) in doubtful,
                is_resumed=index.is_known((topic, pid, row.sequence_nr), Origin.TOPIC),
                position=position,
                key=placement.key(topic, pid),
                partition=placement.partition(topic, pid),
            )
            yield row, entry


def last_of_key(index: Index, row: RowEntry, condition: str, by: str = "rowid") -> RowEntry | None:
    """Return the last row of a row's topic and key that meets a condition."""
    index.sort("rows", f"pid, topic, ({condition}), {by}")
    among = f"pid = ? AND topic = ? AND ({condition}) = 1"
    return index.first_row(f"{among} ORDER BY {by} DESC", row.pid, row.topic)
