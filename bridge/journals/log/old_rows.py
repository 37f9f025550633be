"""Classify a row without a sequence number by its age, for `start: now`.

A row above the floor, the highest id or time at the first `bridge init`, is new. A lower one need
not be old: its transaction may have committed later. So these rows count as old only while their
checksum is the same as then.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

from bridge.journals.log.numbering import Numbering
from bridge.journals.ports.state import JsonStateValue
from bridge.journals.ports.verify import RowState, SourceEvent, identified_event, source_event
from bridge.journals.shared.verify.digests import RowContent

__all__ = [
    "MAX_SUMMED_ROWS",
    "OLD_ROWS_KEY",
    "BackfillChoice",
    "OldRows",
    "aged_event",
    "plan_listing",
]

OLD_ROWS_KEY: Final = "log_old_rows"
"""The key of a reader's `OldRows` in `bridge_state`; older releases have stored none."""

MAX_SUMMED_ROWS: Final = 500_000
"""This many rows get no checksum, so that `start: now` stays quick on a table of any size."""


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

    def marked_above(self, sent_up_to: int | None) -> int | None:
        """Return the id or time that a listed row with the sent mark must exceed; None: none is."""
        return None if sent_up_to is None else max(sent_up_to, self.floor or 0)


def plan_listing(
    start: str,
    earlier: Numbering | None,
    recorded: OldRows,
    highest: Callable[[], int | None],
    summed: Callable[[int], tuple[int, int]],
) -> BackfillChoice:
    """Decide about the rows of a snapshot, for a first or a new start of the log.

    Args:
        highest: returns the table's highest id or time; None if it has no rows.
        summed: returns the count of the rows that are not above a floor, up to `MAX_SUMMED_ROWS`,
            and the sum of their digests.
    """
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
    """Do as `identified_event`; `is_new` is None if the row has neither an id nor a time."""
    if is_new is not None:
        return identified_event(persistence_id, event_id, tags, content, is_new=is_new)
    event = source_event((persistence_id, 0), tags, RowState.UNIDENTIFIED, content)
    event.event_id = event_id
    return event
