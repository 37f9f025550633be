"""Decide which of two events of a key is the later one (decision 150)."""

from typing import Final, NamedTuple, Self

from bridge.core.compare.answer import Answer

__all__ = ["CLOSE_MS", "OrderFacts", "is_later"]

CLOSE_MS: Final = 5_000
"""Times up to this far apart show no order.

`now()` is the start of a transaction, and a transaction that began first may get the entity's lock
last. Writers' clocks differ too.
"""


class OrderFacts(NamedTuple):
    """The evidence for an event's place among the events of its key. None is no evidence.

    Attributes:
        sequence_nr: a number that follows the commits: the application's, the log's or the
            trigger's. A number that `bridge init` gave a row only repeats the table's order.
        predates_init: `bridge init` found the row in the table.
        rising_id: the row's `columns.id`, or any number that sorts like it. It shows the order if
            writers lock the entity before they insert.
        time_ms: the value of the time column; 0 if that is NULL.
    """

    sequence_nr: int | None = None
    predates_init: bool | None = None
    rising_id: int | None = None
    time_ms: int | None = None

    @classmethod
    def of_listed(cls, position: int, time_ms: int | None, *, has_rising_id: bool) -> Self:
        """Describe a row that was read from the table, which is sorted by its id if it has one."""
        return cls(None, True, position if has_rising_id else None, time_ms)


def is_later(event: OrderFacts, other: OrderFacts) -> Answer:
    """Return whether `event` was committed after `other`; the strongest evidence decides."""
    for own, others in (
        (event.sequence_nr, other.sequence_nr),
        (other.predates_init, event.predates_init),  # swapped, since True is the earlier one
        (event.rising_id, other.rising_id),
    ):
        if own is not None and others is not None and own != others:
            return Answer.of(own > others)
    if event.time_ms and other.time_ms and abs(event.time_ms - other.time_ms) > CLOSE_MS:
        return Answer.of(event.time_ms > other.time_ms)
    return Answer.UNKNOWN
