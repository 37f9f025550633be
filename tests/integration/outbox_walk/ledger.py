"""The writers' own account of the committed events, and what has happened to each since."""

from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

MARKED = -2
"""The number of the row that a former poller has sent."""

ROLLED_BACK = -1


class Stream(NamedTuple):
    """A key in a topic: the unit of order and of compaction."""

    topic: str | None
    key: str


@dataclass
class Event:
    """A committed event. Its `number` is its place in the order of the commits.

    Attributes:
        id, time: as in its row; no time without a time column.
        is_deleted: the application, a restore or the operator has removed its row.
        is_cleaned: the clean-up has removed its row.
        is_changed: its stored payload was rewritten.
        is_published: its present topic has had its record, which compaction may have removed.
        is_misplaced: its record has followed a later event's, with an excuse.
        may_be_lost: a command has reported a loss, and its row was gone or unknown to the trigger.
        may_be_late: a filter may have left it out at first.
        may_be_listed: it may have been read from the table, which does not show the commit order.
        may_be_superseded: bridge had a reason to leave it out in favour of its key's later event.
        may_be_skipped: it had no record after the operator's answer about its stream.
    """

    number: int
    stream: Stream
    id: int | str
    time: datetime | None
    is_tombstone: bool
    is_deleted: bool = False
    is_cleaned: bool = False
    is_changed: bool = False
    is_published: bool = False
    is_misplaced: bool = False
    has_lost_its_topic: bool = False
    may_be_lost: bool = False
    may_be_late: bool = False
    may_be_listed: bool = False
    may_be_superseded: bool = False
    may_be_skipped: bool = False

    @property
    def has_row(self) -> bool:
        return not (self.is_deleted or self.is_cleaned)

    def is_listed_before(self, later: Event) -> bool:
        """Return whether the table's ids or times put this event before a later one."""
        if isinstance(self.id, int):
            return True
        return self.time is not None and self.time < later.time


class Ledger:
    """The events by their numbers, and a `trace` of the walk for the report of a failure."""

    def __init__(self) -> None:
        self.events: list[Event] = []
        self.trace: list[str] = []
        self.was_restored = False

    def of_stream(self, stream: Stream) -> list[Event]:
        return [event for event in self.events if event.stream == stream]

    def after(self, event: Event) -> list[Event]:
        """Return the later events of an event's stream."""
        return [later for later in self.of_stream(event.stream) if later.number > event.number]

    def note(self, line: str, depth: int = 1) -> None:
        self.trace.append(f"{'  ' * depth}{line}")
