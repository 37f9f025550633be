"""Reading events where each entity takes requests of its own: several side by side."""

from collections.abc import Callable, Iterable, Sequence

from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import EventRange, EventsRead
from bridge.journals.aws.session import AT_ONCE

__all__ = ["read_in_groups"]


def read_in_groups(
    ranges: Sequence[EventRange],
    limits: PageLimits,
    read: Callable[[Sequence[EventRange], PageLimits], Iterable[EventsRead]],
) -> list[EventsRead]:
    """Answers for the first ranges, until they make a page.

    What is read beyond a page is thrown away, and paid for again: so ranges are read together only
    as far as the page has room for their numbers, and they share its bytes.

    Args:
        read: answers some ranges side by side, each within the limits that it is given.
    """
    answers: list[EventsRead] = []
    rows = size = 0
    while len(answers) < len(ranges) and rows < limits.max_rows and size < limits.max_bytes:
        room = limits.max_rows - rows
        group = _fitting(ranges[len(answers) : len(answers) + AT_ONCE], room)
        for answer in read(group, PageLimits(room, limits.max_bytes // len(group))):
            answers.append(answer)
            rows += len(answer.rows)
            size += sum(len(row.payload or b"") for row in answer.rows)
    return answers


def _fitting(ranges: Sequence[EventRange], room: int) -> Sequence[EventRange]:
    for count, wanted in enumerate(ranges):
        room -= wanted.last - wanted.first + 1
        if count and room < 0:
            return ranges[:count]
    return ranges
