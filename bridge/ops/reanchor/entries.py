"""Describe a journal's rows for the index of a re-anchoring."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.journals.ports.heads import NoHeads
from bridge.journals.ports.verify import RowState
from bridge.journals.registry import open_verify_source
from bridge.journals.trigger.renumbering import renumbered
from bridge.ops.reanchor.reinstallation import TriggerHistory
from bridge.reconcile.event_facts import event_id_fields
from bridge.reconcile.index import NO_TOPIC, Index, Origin, RowEntry
from bridge.reconcile.journal_rows import event_id_of, id_column, rows_from
from bridge.reconcile.loading import CONTENT_COLUMNS, ID_COLUMNS, IndexLoader
from bridge.reconcile.row_filter import fingerprint, was_discarded
from bridge.reconcile.row_order import RowOrder
from bridge.reconcile.tombstones import Tombstones
from bridge.records.parked_codec import ParkedLedger

__all__ = ["RowEntries", "add_rows_of_unknown_age"]

_COLUMNS = f"topic, rank, is_backfill, pid, sequence_nr, fingerprint, {CONTENT_COLUMNS}"
_FLAG_COLUMNS = "state, is_uncertain"
_ORDER_COLUMNS = "order_nr, predates_init, rising_id, order_time_ms, published_id, is_tombstone"


class RowEntries:
    """Computes only the fields that this journal's comparison needs, since each costs time.

    Args:
        by_number: match events by sequence number or event id alone, ignoring their content.
        has_connector: the topics have events of a Debezium connector.
    """

    def __init__(
        self,
        context: JournalContext,
        loader: IndexLoader,
        ledger: ParkedLedger,
        trigger: TriggerHistory,
        *,
        by_number: bool,
        has_connector: bool,
    ) -> None:
        self._context = context
        self._loader = loader
        self._ledger = ledger
        self._trigger = trigger
        self._by_number = by_number
        self._foreign_id = id_column(context) if has_connector else None
        self._is_timed = _rows_with_times(context, trigger)
        self._columns = [*_COLUMNS.split(", "), "by_id_alone"]
        if loader.by_event_id:
            self._columns += ID_COLUMNS.split(", ")
        if has_connector:
            self._columns.append("foreign_id")

    def add_journal(self, index: Index, start: Cursor) -> None:
        """Add the rows after a cursor, except discarded ones. A parked row is `PENDING`."""
        is_compacted = bool(self._context.names.compacted)
        columns = [*self._columns, _FLAG_COLUMNS]
        if is_compacted:
            columns.append(_ORDER_COLUMNS)
        index.add("rows", ", ".join(columns), self._entries(start, with_order=is_compacted))

    def entry_of(self, row: JournalRow, rank: int, topic: str) -> RowEntry:
        """Describe a row that is about to be published; an `EntryMaker`."""
        time_ms = None if topic == NO_TOPIC else row.timestamp_ms
        values: tuple[Any, ...] = topic, rank, 0, *self._fields(row, time_ms)
        return RowEntry(**dict(zip(self._columns, values, strict=True)))

    def _entries(self, start: Cursor, *, with_order: bool) -> Iterator[tuple[object, ...]]:
        context, ledger, trigger = self._context, self._ledger, self._trigger
        row_order, tombstones = RowOrder(context), Tombstones(context)
        for rank, (stored, is_backfill) in enumerate(rows_from(context, start)):
            row = renumbered(stored, trigger.renumbering) if trigger.renumbering else stored
            if ledger.discarded and was_discarded(ledger, row):
                continue
            time_ms = row.timestamp_ms if self._is_timed[is_backfill] else None
            is_parked = bool(ledger.entities) and ledger.is_parked(
                row.persistence_id, row.sequence_nr
            )
            is_uncertain = bool(trigger.renumbering) and stored.sequence_nr in trigger.uncertain
            state = int(RowState.PENDING if is_parked else RowState.EXPECTED)
            fields = *self._fields(row, time_ms), state, int(is_uncertain)
            if with_order:
                order = row_order.of_row(stored, is_backfill=is_backfill)
                fields += (*order, row_order.published_id(row), row in tombstones)
            for topic in context.names.of_tags(row.tags):
                yield topic, rank, int(is_backfill), *fields

    def _fields(self, row: JournalRow, time_ms: int | None) -> tuple[Any, ...]:
        # Such a row has got its number because it was matched with a record.
        matched_up_to = self._trigger.matched_up_to
        is_matched = matched_up_to is not None and row.sequence_nr <= matched_up_to
        fields: tuple[Any, ...] = (
            persistence_id_bytes(row.persistence_id),
            row.sequence_nr,
            fingerprint(row),
            *self._loader.content_of(row, time_ms),
            int(self._by_number or is_matched),
        )
        if self._loader.by_event_id:
            fields += self._loader.event_id_of(row)
        if self._foreign_id is not None:
            fields += (event_id_of(row, self._foreign_id),)
        return fields


def _rows_with_times(context: JournalContext, trigger: TriggerHistory) -> dict[bool, bool]:
    """Return by `is_backfill` whether a row has its record's time, and not that of the read."""
    journal = context.journal
    if journal.effective_layout.timestamp is not None:
        return {True: True, False: True}
    # An event of the log has the time of its commit. A copy has that of its insert, unless a later
    # installation has made it.
    has_copy = journal.install == "outbox" and not trigger.is_renumbered
    return {True: False, False: has_copy or journal.is_outbox_from_log}


def add_rows_of_unknown_age(context: JournalContext, index: Index) -> None:
    """Note the rows that may predate `start: now`, because no id or time shows them as new.

    They include those that `bridge init` has proven old, which are in no backfill.
    """
    with closing(open_verify_source(context.config, context.name, None, NoHeads)) as table:
        old = (row for row in table.rows() if row.state != RowState.EXPECTED)
        origin = int(Origin.OLD_ROW)
        entries = ((row.persistence_id, event_id_fields(row.event_id)[0], origin) for row in old)
        index.add("records", "pid, event_id, origin", entries)
