"""Count the rows that `bridge init` listed for a backfill, and that the backfill did not find.

The list has only a digest and a number for each row, so a deleted or rewritten row is lost.
"""

from collections.abc import Callable
from dataclasses import replace

from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import Page

__all__ = ["with_missing"]


def with_missing(page: Page, count: Callable[[int, int], int], highest: int = 2**63 - 1) -> Page:
    """Return a page of a backfill in the order of its numbers, with `Page.missing` set.

    Args:
        count: returns how many rows are listed after one number, and up to another. It may scan
            the list, so it is not called for a page whose numbers have no gap.
        highest: rows with higher numbers are not listed.
    """
    after = last_number(page.window)
    last = (
        min(highest, last_number(page.end)) if isinstance(page.end, BackfillPosition) else highest
    )
    found = len({row.sequence_nr for row in page.rows if after < row.sequence_nr <= last})
    if found >= last - after:
        return page
    return replace(page, missing=max(0, count(after, last) - found))
