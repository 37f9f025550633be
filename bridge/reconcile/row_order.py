"""Extract from a journal's rows the evidence that `is_later` weighs."""

from collections.abc import Callable
from contextlib import closing

from bridge.admin.context import JournalContext
from bridge.core.compare.order import OrderFacts
from bridge.core.model.rows import JournalRow
from bridge.journals.registry import renumbering_of, trigger_numbers_events
from bridge.layouts import reference
from bridge.reconcile.topics import integer_of

__all__ = ["RowOrder"]


class RowOrder:
    """Knows which of a journal's sequence numbers show the order of the commits.

    All do, except those that `bridge init` has given to the rows of an outbox table.

    Attributes:
        id_header: the header that has `columns.id`; None if the records lack it.

    Raises:
        BridgeError: the database cannot be read.
    """

    def __init__(self, context: JournalContext) -> None:
        self._layout = context.journal.effective_layout
        rising_id = self._layout.id
        is_published = rising_id is not None and rising_id in self._layout.headers
        self.id_header = reference(rising_id or "").header if is_published else None
        self._lists_backfill = context.journal.is_outbox_from_log
        self._copied_by_init = None
        if trigger_numbers_events(context.config, context.name):
            with closing(context.open_health()) as health:
                self._copied_by_init = health.copied_by_init()
        renumbering = renumbering_of(context.config, context.name)
        self._stored_number: Callable[[int], int | None] = (
            renumbering.inverse() if renumbering else int
        )

    def of_row(self, row: JournalRow, *, is_backfill: bool) -> OrderFacts:
        """Return the facts of a row as a reader has returned it."""
        time_ms = row.timestamp_ms if self._layout.timestamp else None
        if is_backfill and self._lists_backfill:
            return self._listed(row.sequence_nr, time_ms)
        return self.of_number(row.sequence_nr, time_ms)

    def of_number(self, sequence_nr: int, time_ms: int | None) -> OrderFacts:
        """Return the facts of an event that the application, the trigger or the log numbered."""
        stored = self._stored_number(sequence_nr)
        if stored is None:  # an earlier installation has published it, and its row is gone
            return OrderFacts(predates_init=True, time_ms=time_ms)
        if self._copied_by_init is not None and stored <= self._copied_by_init:
            return self._listed(stored, time_ms)
        return OrderFacts(stored, predates_init=False, time_ms=time_ms)

    def published_id(self, row: JournalRow) -> int | None:
        """Return the row's rising id, if its records have that in the header `id_header`."""
        return integer_of(dict(row.metadata).get(self.id_header or "", ""))

    def _listed(self, position: int, time_ms: int | None) -> OrderFacts:
        return OrderFacts.of_listed(position, time_ms, has_rising_id=bool(self._layout.id))
