"""Read several entities concurrently, in stores where each needs its own requests."""

from collections.abc import Callable, Iterable, Sequence

from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import EventRange, EventsRead, leading_ranges
from bridge.journals.aws.clients import AT_ONCE

__all__ = ["read_in_groups"]


def read_in_groups(
    ranges: Sequence[EventRange],
    limits: PageLimits,
    read: Callable[[Sequence[EventRange], PageLimits], Iterable[EventsRead]],
) -> list[EventsRead]:
    """Read the first ranges, until they fill a page.

    Anything read beyond a page is discarded, and billed again later. So ranges are read together
    only while the page has room for their sequence numbers, and they share its bytes.

    Args:
        read: reads some ranges concurrently, each within the given limits.
    """
    responses: list[EventsRead] = []
    rows = size = 0
    while len(responses) < len(ranges) and rows < limits.max_rows and size < limits.max_bytes:
        room = limits.max_rows - rows
        group = leading_ranges(ranges[len(responses) : len(responses) + AT_ONCE], room)
        for response in read(group, PageLimits(room, limits.max_bytes // len(group))):
            responses.append(response)
            rows += len(response.rows)
            size += sum(len(row.payload or b"") for row in response.rows)
    return responses
