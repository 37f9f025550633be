"""Choose the rows of an outbox table's backfill; with `start: now`, by their age.

A row above the floor, the highest id or time at the first `bridge init`, is new. A lower one need
not be old: its transaction may have committed later. So these rows count as old only while their
checksum is the same as then.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from bridge.journals.log.numbering import NUMBERING_KEY, Numbering, digested_columns
from bridge.journals.ports.outbox_table import MARKS_KEY
from bridge.journals.ports.state import JsonStateValue
from bridge.journals.ports.verify import RowState, SourceEvent, source_event
from bridge.journals.shared.poller_note import parse_note, sent_up_to
from bridge.journals.shared.verify.digests import RowContent
from bridge.layouts import Layout

__all__ = [
    "MAX_SUMMED_ROWS",
    "OLD_ROWS_KEY",
    "ListedTable",
    "OldRows",
    "aged_event",
    "number_backfill",
    "plan_listing",
]

OLD_ROWS_KEY: Final = "log_old_rows"
"""The key of a reader's `OldRows` in `bridge_state`; older releases have stored none."""

MAX_SUMMED_ROWS: Final = 500_000
"""This many rows get no checksum, so that `start: now` stays quick on a table of any size."""

_STATE_IF_NEW = {True: RowState.EXPECTED, False: RowState.BEFORE_START, None: RowState.UNIDENTIFIED}


@dataclass(frozen=True, slots=True)
class OldRows(JsonStateValue):
    """The rows that are not above the floor. The field names are a stored format.

    Attributes:
        checksum: at the first `bridge init`; None if none was taken.
        are_listed: they have changed since, so the backfill has them as rows of unknown age.
    """

    checksum: str | None = None
    are_listed: bool = False


class BackfillChoice(NamedTuple):
    """The rows that `bridge init` lists as the backfill.

    Attributes:
        floor: see `Numbering`.
        is_empty: it lists none.
    """

    floor: int | None
    old: OldRows
    is_empty: bool = False

    @property
    def above(self) -> int | None:
        """The id or time that a listed row must exceed; None if all rows are listed."""
        return None if self.old.are_listed else self.floor


class ListedTable(Protocol):
    """The statements on one snapshot of a table. A row's age is its rising id, or else its time."""

    def highest_age(self) -> int | None:
        """Return None if the table has no rows."""

    def sum_old_rows(self, floor: int) -> tuple[int, int]:
        """Count the rows up to a floor, at most `MAX_SUMMED_ROWS`, and sum their digests."""

    def number_rows(self, base: int, above: int | None, marked_above: int | None) -> int:
        """List rows in `bridge_before` with the numbers after `base`, and return their count.

        Args:
            above: the age that a row must exceed; None lists all.
            marked_above: the age that a row with the sent mark must exceed; None lists none.
        """


def number_backfill(
    table: ListedTable, state: Mapping[str, str], layout: Layout, start: str, base: int
) -> tuple[Numbering, OldRows]:
    """List the backfill, and return what the caller has to store with the log's new start.

    With ``start: now``, it has the rows that may be newer than the first `bridge init`.

    Args:
        state: the reader's values in `bridge_state`.
        base: the server's time in microseconds.
    """
    earlier = Numbering.parse(state[NUMBERING_KEY]) if NUMBERING_KEY in state else None
    recorded = OldRows.parse(state.get(OLD_ROWS_KEY))
    choice = plan_listing(start, earlier, recorded, table.highest_age, table.sum_old_rows)
    count = 0
    if not choice.is_empty:
        # A mark on a row that is newer than all that the poller has sent is not the poller's.
        sent = sent_up_to(parse_note(state.get(MARKS_KEY)), layout)
        marked_above = None if sent is None else max(sent, choice.floor or 0)
        count = table.number_rows(base, choice.above, marked_above)
    listed_by = digested_columns(layout) if count else None
    return Numbering(start, base + count, choice.floor, listed_by), choice.old


def plan_listing(
    start: str,
    earlier: Numbering | None,
    recorded: OldRows,
    highest: Callable[[], int | None],
    summed: Callable[[int], tuple[int, int]],
) -> BackfillChoice:
    """Decide about the rows of a snapshot, for a first or a new start of the log."""
    if start != "now":
        return BackfillChoice(None, OldRows())
    floor = earlier.floor if earlier and earlier.start == start else highest()
    count, total = (0, 0) if floor is None else summed(floor)
    checksum = f"{count}:{total}" if count < MAX_SUMMED_ROWS else None
    if earlier is None:
        return BackfillChoice(floor, OldRows(checksum), is_empty=True)
    is_proven = not count or (checksum is not None and checksum == recorded.checksum)
    return BackfillChoice(floor, OldRows(recorded.checksum, are_listed=not is_proven))


def aged_event(
    persistence_id: str,
    event_id: str,
    tags: tuple[str, ...] | None,
    content: RowContent | None,
    *,
    is_new: bool | None,
) -> SourceEvent:
    """Return a row that has no sequence number.

    Args:
        is_new: it cannot predate the start; None if it has neither an id nor a time.
    """
    event = source_event((persistence_id, 0), tags, _STATE_IF_NEW[is_new], content)
    event.event_id = event_id
    return event
