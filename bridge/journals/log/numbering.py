"""How `bridge init` starts the sequence numbers of events that are read from a log without any.

The backfill gets the numbers after the server's time in microseconds, and the cursor counts on
from there. So a later installation has higher numbers, even if the database was restored and the
cursors are lost: no journal has a million events a second.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from bridge.core.model.columns import Rows
from bridge.core.model.losses import LossCause
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import Page
from bridge.errors import SetupError
from bridge.journals.ports.state import JsonStateValue
from bridge.layouts import Layout
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = [
    "NUMBERING_KEY",
    "Numbering",
    "digested_columns",
    "other_start",
    "require_listed_columns",
    "warn_of_older_rows",
    "with_missing",
]

NUMBERING_KEY: Final = "log_numbers"
"""The key of a reader's `Numbering` in `bridge_state`."""

_log = get_logger("bridge.journals")

_OR_REINSTALL = (
    "or, only if the table still has every unpublished row, run `bridge uninstall --drop-events` "
    "and `bridge init`"
)


@dataclass(frozen=True, slots=True)
class Numbering(JsonStateValue):
    """The state at the start of the log. The field names are a stored format.

    Attributes:
        start: the configured ``start``, which decided what the backfill holds.
        last: the backfill's last number; the first event of the log gets the next.
        floor: with ``start: now``, the table's highest id or time at the first `bridge init`. Rows
            up to it are in no backfill, unless they have neither. None if there were no rows.
        listed_by: the `digested_columns` of the backfill's rows; None if it has none.
    """

    start: str
    last: int
    floor: int | None
    listed_by: str | None = None


def other_start(display_name: str, configured: str, installed: str) -> SetupError:
    """Return the error for a ``start`` that the installation cannot obey."""
    return SetupError(
        f"journal {display_name} has `start: {configured}`, but `bridge init` ran with "
        f"`start: {installed}`",
        f"set it back; {_OR_REINSTALL}",
        code="journal-unfit",
    )


def require_listed_columns(display_name: str, listed_by: str | None, layout: Layout) -> None:
    """Raise `SetupError` if the backfill would not find the rows that `init` has listed."""
    if listed_by not in (None, now := digested_columns(layout)):
        raise SetupError(
            f"journal {display_name} has the columns {now}, but `bridge init` listed the "
            f"existing rows by {listed_by}",
            f"set them back until those rows are published; {_OR_REINSTALL}",
            code="journal-unfit",
        )


def digested_columns(layout: Layout) -> str:
    """Return the settings that decide under which digest a row is listed, as JSON."""
    return json.dumps(
        {
            "event_id": layout.identity,
            "persistence_id": layout.persistence_id,
            "optional_key": layout.optional_key,
            "payload": layout.payload,
        }
    )


def warn_of_older_rows(display_name: str) -> None:
    """Log that a new cursor cannot start at the first row, although it should."""
    report_loss(_log.warning, LossCause.OLDER_ROWS, table=display_name)


def with_missing(page: Page, count: Callable[[int, int], int], highest: int = 2**63 - 1) -> Page:
    """Return a page of a backfill in the order of its numbers, with its `Page.missing` added.

    `bridge init` lists only a digest and a number for each row, so a row that is deleted or
    rewritten before the backfill reads it is lost.

    Args:
        count: returns how many rows are listed after one number, and up to another. It may scan
            the list, so it is not called for a page whose numbers have no gap.
        highest: rows with higher numbers are not listed.
    """
    after = last_number(page.window)
    last = (
        min(highest, last_number(page.end)) if isinstance(page.end, BackfillPosition) else highest
    )
    found = len({number for number in Rows.of(page.rows).sequence_nrs if after < number <= last})
    if found >= last - after:
        return page
    return replace(page, missing=page.missing + max(0, count(after, last) - found))
