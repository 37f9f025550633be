"""What the `watermark` ordering asks of a store, one question at a time, and of its surroundings.

`bridge.core.watermark.planner` yields these and is sent the answers.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from bridge.core.model.rows import JournalRow

__all__ = [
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
    "ReadEvents",
    "ReadFeed",
    "ReadHeads",
    "ReadIndex",
    "StoreRequest",
]

IndexKey = tuple[int, str, int]
"""An event as the index by time has it: its time in ms, persistence id, number."""


class EventRange(NamedTuple):
    """Events of one entity, by their numbers."""

    persistence_id: str
    first: int
    last: int


@dataclass(frozen=True, slots=True)
class GetTime:
    """A clock that does not jump, in ms. Answer: float."""


@dataclass(frozen=True, slots=True)
class GetStoreTime:
    """The store's own clock, ms since 1970. Answer: int."""


@dataclass(frozen=True, slots=True)
class ReadIndex:
    """Keys greater than `after` with a time up to `until_ms`. Answer: IndexRead.

    Attributes:
        after: None: from the beginning.
        limit: most keys of the answer.
    """

    after: IndexKey | None
    until_ms: int
    limit: int


@dataclass(frozen=True, slots=True)
class IndexRead:
    """Rising keys.

    Attributes:
        end: the place up to which these are all; None: all that were asked for.
    """

    keys: Sequence[IndexKey]
    end: IndexKey | None


@dataclass(frozen=True, slots=True)
class ListEntities:
    """The next entities of a sweep. Answer: EntitiesListed.

    Attributes:
        after: where the one before ended; empty at the beginning.
    """

    after: str


@dataclass(frozen=True, slots=True)
class EntitiesListed:
    """Entities with the highest number that was ever claimed for an event of theirs.

    Attributes:
        next: where the following ones begin; empty when there are none.
    """

    entities: Sequence[tuple[str, int]]
    next: str


@dataclass(frozen=True, slots=True)
class ReadHeads:
    """What is committed as published of entities. Answer: a mapping; absent ones have nothing.

    Attributes:
        fresh: what was committed just now is wanted, too.
    """

    persistence_ids: Sequence[str]
    fresh: bool = False


@dataclass(frozen=True, slots=True)
class ReadEvents:
    """Events by their primary keys. Answer: a sequence of EventsRead, one for each range, in order.

    The answer may end early, when it is large enough; it covers one range at least.

    Attributes:
        thorough: no replica that has an event may be left out, whatever it costs.
    """

    ranges: Sequence[EventRange]
    thorough: bool = False


@dataclass(frozen=True, slots=True)
class EventsRead:
    """Rows that are there, by rising numbers, and whether there may be more in the range.

    Attributes:
        deleted_to: the highest number up to which the store says that it was told to delete the
            entity's events; asked for by a thorough look only.
    """

    rows: Sequence[JournalRow]
    more: bool
    deleted_to: int = 0


@dataclass(frozen=True, slots=True)
class GetFeedEnd:
    """A place of the change feed behind which it tells all that cannot be read yet. Answer: str.

    Places are not empty, and sort as the feed runs.
    """


@dataclass(frozen=True, slots=True)
class ReadFeed:
    """About a page of the change feed, behind a place. Answer: FeedRead or FeedLost."""

    after: str


@dataclass(frozen=True, slots=True)
class FeedRead:
    """Durable events in the order of their commits.

    Attributes:
        end: the place behind them; it may move without any.
        drained: all that could be read when the question was asked lies before `end`.
    """

    rows: Sequence[JournalRow]
    end: str
    drained: bool


@dataclass(frozen=True, slots=True)
class FeedLost:
    """The feed will never go on from that place; `why` is in the store's words."""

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
)
