"""Read the journal's rows, each with the content of the record that the relay would publish."""

import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, closing

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.envelope.records import TopicFacts
from bridge.journals.registry import open_outbox_table
from bridge.kafka.record_formats import schema_ids_of
from bridge.ops.cut_over.poller.verdict import PolledRow
from bridge.reconcile.content import ComparedRecord, ContentRules, RelayRecords, digest
from bridge.reconcile.journal_rows import id_column, rows_from
from bridge.reconcile.placement import Placement
from bridge.reconcile.row_order import RowOrder
from bridge.reconcile.tombstones import Tombstones

__all__ = ["ids_in_table", "named_topics", "polled_rows"]


def named_topics(context: JournalContext, start: Cursor) -> set[str] | None:
    """Return the topics that the rows name; None if `topics.name` identifies them."""
    names = context.names
    if not names.is_known_by_use_alone:
        return None
    return {topic for row, _ in rows_from(context, start) for topic in names.of_tags(row.tags)}


def polled_rows(
    context: JournalContext, start: Cursor, topics: Mapping[str, TopicFacts]
) -> Iterator[tuple[PolledRow, ComparedRecord | None]]:
    """Yield each row once for each of its topics. Only those in `topics` have a content.

    Raises:
        BridgeError: the database or the schema registry cannot be read.
    """
    config, journal = context.config, context.name
    tombstones = Tombstones(context)
    row_order, id_name = RowOrder(context), id_column(context)
    placement = Placement(context, {name: facts.partitions for name, facts in topics.items()})
    with ExitStack() as clients:
        if schema_ids := schema_ids_of(config, journal, read_only=True):
            clients.enter_context(closing(schema_ids))
        relay = RelayRecords(context, ContentRules.of_poller(config, journal), topics, schema_ids)

        def content_of(row: JournalRow, topic: str) -> ComparedRecord | None:
            # The relay parks a row whose key is NULL, but the poller has sent it without a key.
            record = relay.record(JournalRow._make(row), topic)
            return None if isinstance(record, str) else record

        position = 0
        for row, is_backfill in rows_from(context, start):
            # The poller goes by the id, and the log by the commits.
            rising_id = row_order.published_id(row)
            position = position + 1 if rising_id is None else rising_id
            order = row_order.of_row(row, is_backfill=is_backfill)
            pid = persistence_id_bytes(row.persistence_id)
            for topic in context.names.of_tags(row.tags):
                polled = PolledRow(
                    topic,
                    pid,
                    row.sequence_nr,
                    position,
                    row_id=dict(row.metadata).get(id_name),
                    key=digest(placement.key(topic, pid)),
                    partition=placement.partition(topic, pid),
                    # Since `bridge init`, a row at least has the time of its insert or its commit.
                    time_ms=order.time_ms if order.predates_init else row.timestamp_ms,
                    is_tombstone=row in tombstones,
                    order=order,
                )
                yield polled, content_of(row, topic) if topic in topics else None


def ids_in_table(context: JournalContext, numbers: Collection[int]) -> dict[int, str]:
    """Look up the ids of the rows with these sequence numbers, which a trigger's copies lack."""
    # The clean-up's listing has each row's id and number. With an age of 0 it lists them all.
    journal = context.journal.model_copy(update={"delete_after_ms": 0})
    journals = {**context.config.journals, context.name: journal}
    config = context.config.model_copy(update={"journals": journals})
    with closing(open_outbox_table(config, context.name)) as table:
        rows = table.old_rows(sys.maxsize)
        return {n: row.event_id for row in rows for n in row.numbers if n in numbers}
