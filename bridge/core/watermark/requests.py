"""The requests that `bridge.core.watermark.planner` yields, and their responses."""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow

__all__ = [
    "Deletion",
    "DeletionsRead",
    "EntitiesListed",
    "EventRange",
    "EventsRead",
    "FeedLost",
    "FeedRead",
    "GetFeedEnd",
    "GetStoreTime",
    "GetTime",
    "IndexKey",
    "IndexRead",
    "ListEntities",
    "ReadDeletions",
    "ReadEvents",
    "ReadFeed",
    "ReadHeads",
    "ReadIndex",
    "StoreRequest",
    "leading_ranges",
    "unpublished_among",
    "unpublished_up_to",
]

IndexKey = tuple[int, str, int]
"""A key of the time index: time in ms, persistence id, sequence number."""


class EventRange(NamedTuple):
    """An inclusive range of one entity's sequence numbers."""

    persistence_id: str
    first: int
    last: int


def leading_ranges(ranges: Sequence[EventRange], max_rows: int) -> Sequence[EventRange]:
    """Return the first ranges that together cannot exceed `max_rows` events; at least one."""
    room = max_rows
    for count, (_, first, last) in enumerate(ranges):
        room -= last - first + 1
        if count and room < 0:
            return ranges[:count]
    return ranges


@dataclass(frozen=True, slots=True)
class GetTime:
    """Read the monotonic clock, in ms. Response: float."""


@dataclass(frozen=True, slots=True)
class GetStoreTime:
    """Read the store's clock, in Unix ms. Response: int."""


@dataclass(frozen=True, slots=True)
class ReadIndex:
    """Read up to `limit` keys greater than `after`, up to time `until_ms`. Response: IndexRead.

    Attributes:
        after: None starts at the beginning.
    """

    after: IndexKey | None
    until_ms: int
    limit: int


@dataclass(frozen=True, slots=True)
class IndexRead:
    """Index keys in ascending order.

    Attributes:
        end: the key up to which the response is complete; None if it covers the whole request.
    """

    keys: Sequence[IndexKey]
    end: IndexKey | None


@dataclass(frozen=True, slots=True)
class ListEntities:
    """List the next entities of a sweep. Response: EntitiesListed.

    Attributes:
        after: the paging token of the previous response; empty at the start.
    """

    after: str


@dataclass(frozen=True, slots=True)
class EntitiesListed:
    """Entities, each with the highest sequence number ever allocated for it.

    They include those whose events are all deleted, if the store records that. An entity may recur
    on another page with a lower number.

    Attributes:
        next: the paging token for the following entities; empty if there are none.
    """

    entities: Sequence[tuple[str, int]]
    next: str


@dataclass(frozen=True, slots=True)
class ReadHeads:
    """Read committed heads. Response: a mapping that omits entities with nothing published.

    Attributes:
        fresh: include the most recent commits.
    """

    persistence_ids: Sequence[str]
    fresh: bool = False


@dataclass(frozen=True, slots=True)
class ReadEvents:
    """Read events by primary key. Response: one EventsRead for each range, in order.

    A large response may end early, but covers at least one range.

    Attributes:
        thorough: consult every replica that may have an event, whatever the cost.
    """

    ranges: Sequence[EventRange]
    thorough: bool = False


@dataclass(frozen=True, slots=True)
class EventsRead:
    """The existing rows of a range, by sequence number, and whether the range may have more."""

    rows: Sequence[JournalRow]
    more: bool


class Deletion(NamedTuple):
    """The sequence number up to which the application has deleted an entity's events.

    Attributes:
        at_init: that number when `bridge init` first ran; None if it has noted no deletions.
        is_recorded: False if only that note shows the deletion. A restore may have undone it.
    """

    to: int
    at_init: int | None = None
    is_recorded: bool = True


@dataclass(frozen=True, slots=True)
class ReadDeletions:
    """Read how far the entities' events are deleted. Response: DeletionsRead."""

    persistence_ids: Sequence[str]


@dataclass(frozen=True, slots=True)
class DeletionsRead:
    """The deletions of those entities that have one.

    Attributes:
        delivered_ms: for a store that fills deleted events in from its stream, as DynamoDB does:
            the store's time up to which it has read that stream.
    """

    by_entity: Mapping[str, Deletion]
    delivered_ms: float = math.inf


@dataclass(frozen=True, slots=True)
class GetFeedEnd:
    """Get a resume token after which the feed delivers all events not yet readable.

    Response: a non-empty string. Tokens sort in feed order.
    """


@dataclass(frozen=True, slots=True)
class ReadFeed:
    """Read about one page of the change feed after a token. Response: FeedRead or FeedLost."""

    after: str


@dataclass(frozen=True, slots=True)
class FeedRead:
    """Durable events in commit order.

    Attributes:
        end: the resume token after them; it may advance without events.
        drained: everything that was readable at the time of the request lies before `end`.
    """

    rows: Sequence[JournalRow]
    end: str
    drained: bool


@dataclass(frozen=True, slots=True)
class FeedLost:
    """The feed can never be resumed from that token; `why` is the store's message."""

    why: str


StoreRequest = (
    GetFeedEnd
    | ReadFeed
    | GetTime
    | GetStoreTime
    | ReadIndex
    | ListEntities
    | ReadHeads
    | ReadEvents
    | ReadDeletions
)


def unpublished_among(
    pid: str, head: PublishedHead, numbers: Collection[int]
) -> Iterable[EventRange]:
    """Yield ranges for the unpublished `numbers`, and for all between the head and them."""
    if head.holes:
        in_holes = IdRanges.of(sorted({number for number in numbers if number in head.holes}))
        yield from (EventRange(pid, first, last) for first, last in in_holes.ranges)
    if (highest := max(numbers, default=0)) > head.last:
        yield EventRange(pid, head.last + 1, highest)


def unpublished_up_to(pid: str, head: PublishedHead, last: int) -> Iterable[EventRange]:
    """Yield ranges for all unpublished events up to `last`, including the holes."""
    if head.holes:
        yield from (EventRange(pid, *hole) for hole in head.holes.ranges)
    if last > head.last:
        yield EventRange(pid, head.last + 1, last)
