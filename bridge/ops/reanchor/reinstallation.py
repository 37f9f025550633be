"""Detect an earlier installation of the trigger, and give its events their published numbers."""

import time
from collections.abc import Sequence
from contextlib import closing
from typing import NamedTuple

from bridge.admin.context import JournalContext
from bridge.admin.start_point import StartPoint
from bridge.core.model.cursor import Cursor
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.journals.registry import open_outbox_state, renumbering_of, trigger_numbers_events
from bridge.journals.trigger.renumbering import Renumbering
from bridge.ops.reanchor.topic_state import TopicState
from bridge.reconcile.index import Index, Pairing
from bridge.reconcile.journal_rows import id_column, rows_from
from bridge.reconcile.loading import IndexLoader
from bridge.reconcile.matchers.earlier import match_with_earlier

__all__ = ["TriggerHistory", "trigger_history"]

_MATCHED = f"""
SELECT rows.sequence_nr, records.sequence_nr FROM rows JOIN records ON records.rowid = record
WHERE pairing = {Pairing.SAME:d} OR ? GROUP BY rows.sequence_nr ORDER BY rows.sequence_nr
"""
_UNCERTAIN = f"SELECT sequence_nr FROM rows WHERE pairing = {Pairing.UNKNOWN:d} ORDER BY 1"


class TriggerHistory(NamedTuple):
    """How the trigger's present installation relates to the events in the topics.

    Attributes:
        is_reinstalled: those events came from an earlier installation.
        matched_up_to: None if the trigger's numbers are the published ones. Otherwise the rows up
            to this number are events of an earlier installation.
        renumbering: to be stored before the cursors are reset, if none is stored yet.
        uncertain: the trigger's numbers of the rows that may or may not be an earlier event.
    """

    is_reinstalled: bool
    matched_up_to: int | None = None
    renumbering: Renumbering | None = None
    uncertain: IdRanges = NO_IDS

    @property
    def is_renumbered(self) -> bool:
        """Whether the trigger's numbers are not the published ones."""
        return self.matched_up_to is not None


def trigger_history(
    context: JournalContext,
    start: StartPoint,
    topics: TopicState,
    cursors: Sequence[Cursor],
    *,
    by_payload: bool,
    keeps_uncertain: bool,
) -> TriggerHistory:
    """Detect an earlier installation, and give the rows the numbers that it has published.

    Args:
        by_payload: ignore type and time, because the columns that supply them have changed.
        keeps_uncertain: a row that may be an earlier event is that event, and not a new one.
    """
    stored = renumbering_of(context.config, context.name)
    is_unread = _is_unread(context, cursors)
    if stored is not None or not is_unread:
        return TriggerHistory(is_unread, stored.offset if stored else None)
    if trigger_numbers_events(context.config, context.name):
        may_have_run = bool(cursors) or topics.named is not None
        with Index() as index:
            loader = IndexLoader(context, index, id_column(context))
            loader.add_topics(topics.spans, topics.cut_over)
            loader.add_dead_letters()
            loader.add_cut_over(topics.cut_over)
            [(highest,)] = index.select("SELECT coalesce(max(sequence_nr), 0) FROM records")
            if highest or may_have_run:
                with start.refusing_unproven():
                    rows = (row for row, _ in rows_from(context, start.cursor))
                    loader.add_rows(rows, with_times=not by_payload)
                if by_payload:
                    index.execute("UPDATE rows SET event_type = NULL")
                match_with_earlier(index, by_payload=by_payload, cut_over_ms=topics.cut_over_ms)
                # The time in microseconds also exceeds the numbers of records that have expired.
                offset = max(highest, time.time_ns() // 1_000)
                numbers = Renumbering.of(offset, index.select(_MATCHED, keeps_uncertain))
                uncertain = IdRanges.of([stored for (stored,) in index.select(_UNCERTAIN)])
                return TriggerHistory(True, numbers.offset, numbers, uncertain)
    with closing(context.open_health()) as health:
        is_other = any(health.identity_problem(cursor.identity) for cursor in cursors)
    return TriggerHistory(is_other)


def _is_unread(context: JournalContext, cursors: Sequence[Cursor]) -> bool:
    """Return whether the journal has a trigger's outbox that this app has never read."""
    if (state := open_outbox_state(context.config, context.name)) is None:
        return False
    with closing(state):
        if not state.is_registered():
            return True
        # A first start registers before it checks the topics, and may then have been refused.
        is_first = not cursors and trigger_numbers_events(context.config, context.name)
        return is_first and not state.has_had_cursor()
