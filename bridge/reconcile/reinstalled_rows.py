"""Find the rows whose numbers from `bridge init` do not show their order.

The re-anchor after a new installation of the trigger gives each row the number of its record. A row
whose record had expired or was compacted away gets a new, high number. Sorted by that, it would
follow its key's later events.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import groupby, pairwise
from typing import NamedTuple

from bridge.admin.context import JournalContext
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts, is_later
from bridge.core.model.rows import EncodedRowKey
from bridge.journals.registry import renumbering_of
from bridge.reconcile.index import Origin
from bridge.reconcile.resend import RowSpool
from bridge.reconcile.row_order import RowOrder

__all__ = ["MisplacedRow", "last_rows_in_doubt", "misplaced_rows"]

_SUBSTITUTE_SHIFT = -(10**14)
"""Puts a trigger's number below all published ones, and above the substitutes of marked rows."""


class MisplacedRow(NamedTuple):
    """A row without a record that is not known to follow the rows which have kept their numbers.

    Attributes:
        number: sorts it as the table does, as far as a number can.
        is_certain: it is known to precede them all.
    """

    key: EncodedRowKey
    number: int
    is_certain: bool


def misplaced_rows(
    context: JournalContext,
    events: Iterable[EncodedRowKey],
    has_record: Callable[[EncodedRowKey], bool],
) -> Iterator[MisplacedRow]:
    """Yield those among some events, which are sorted by key."""
    renumbering = renumbering_of(context.config, context.name)
    if renumbering is None:
        return
    order, stored_number = RowOrder(context), renumbering.inverse()
    for pid, of_key in groupby(events, lambda event: event[0]):
        numbers = [number for _, number in of_key]
        kept = [number for number in numbers if 0 < number <= renumbering.offset]
        if not kept:
            continue
        kept.sort(key=lambda number: stored_number(number) or 0)
        first_and_last = order.of_number(kept[0], None), order.of_number(kept[-1], None)
        for number in numbers:
            if number <= renumbering.offset or has_record((pid, number)):
                continue
            answers = {is_later(order.of_number(number, None), other) for other in first_and_last}
            if answers == {Answer.YES}:
                continue
            stored = number - renumbering.offset
            is_listed_earlier = stored < (stored_number(kept[-1]) or 0)
            substitute = stored + _SUBSTITUTE_SHIFT if is_listed_earlier else number
            yield MisplacedRow((pid, number), substitute, is_certain=answers == {Answer.NO})


def last_rows_in_doubt(
    context: JournalContext, spool: RowSpool, has_record: Callable[[EncodedRowKey, Origin], bool]
) -> Iterator[EncodedRowKey]:
    """Yield each key's last row without a record that is not known to follow the one before it.

    `bridge init` numbers the rows that it finds, even if no column shows their order. A log's
    numbers do not show which rows those were, so all that a cut-over has noted count.
    """
    layout, reads_log = context.journal.effective_layout, context.journal.capabilities.reads_log
    if layout.id or layout.sequence_nr:
        return
    order = RowOrder(context)

    def may_predate_init(key: EncodedRowKey) -> bool:
        if reads_log:
            return has_record(key, Origin.CUT_OVER)
        return key[1] > 0 and bool(order.of_number(key[1], None).predates_init)

    def facts(key: EncodedRowKey) -> OrderFacts:
        row = spool.row_of(key) if layout.timestamp else None
        return OrderFacts(time_ms=row.timestamp_ms if row else None)

    for _, of_key in groupby(spool.events(), lambda event: event[0]):
        listed = filter(may_predate_init, of_key)
        pairs = pairwise(key for key in listed if not has_record(key, Origin.TOPIC))
        doubtful = [
            key for before, key in pairs if is_later(facts(key), facts(before)) is not Answer.YES
        ]
        yield from doubtful[-1:]
