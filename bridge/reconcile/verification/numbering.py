"""Number the rows of an outbox table that is read from a log; they do not show their numbers.

Each gets the number under which its event id is pending in the log, or is in a topic. The table,
the cursors, the log and the topics are read in this order, so a row without a number was lost, or
is older than the journal's start.
"""

from collections.abc import Callable

from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BackfillPosition
from bridge.journals.ports.verify import RowState
from bridge.reconcile.index import Index, Pairing, RecordState
from bridge.reconcile.loading import IndexLoader
from bridge.reconcile.matchers.event_id import Scope, match_by_event_id
from bridge.reconcile.verification.captured_offsets import CapturedOffsets
from bridge.reconcile.verification.report import NO_NUMBER

__all__ = ["number_rows"]

_NUMBER = "(SELECT sequence_nr FROM records WHERE records.rowid = record)"
_TAKE_NUMBERS = f"""
UPDATE rows SET
  sequence_nr = coalesce({_NUMBER}, {NO_NUMBER} - rank),
  state = CASE WHEN {_NUMBER} <= ?1 THEN {RowState.EXPECTED:d}
               WHEN record IS NOT NULL THEN {RowState.PENDING:d}
               WHEN state = {RowState.EXPECTED:d} AND NOT ?2 THEN {RowState.PENDING:d}
               ELSE state END,
  is_uncertain = pairing = {Pairing.UNKNOWN:d},
  pairing = {Pairing.NONE:d}
"""


def number_rows(
    index: Index, loader: IndexLoader, captured: CapturedOffsets, add_later: Callable[[], None]
) -> None:
    """Give the rows of an index their numbers and states.

    Args:
        add_later: adds the records above the captured offsets.
    """
    if not index.has("rows", "true"):
        return
    has_started = loader.add_unpublished()
    add_later()
    loader.add_dead_letters()
    match_by_event_id(index, Scope.NUMBERED)

    # Shards read a backfill independently, and the slowest one is not known.
    position = captured.cursor.position if captured.cursor else None
    is_in_log = position is not None and not isinstance(position, BackfillPosition)
    index.execute(
        _TAKE_NUMBERS, last_number(position) if position and is_in_log else 0, has_started
    )
    index.execute(f"UPDATE records SET state = {RecordState.FREE:d} WHERE state")
