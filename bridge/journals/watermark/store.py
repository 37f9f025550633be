"""The port that a store implements for the `watermark` ordering: requests only, no decisions."""

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import (
    DeletionsRead,
    EntitiesListed,
    EventRange,
    EventsRead,
    FeedLost,
    FeedRead,
    IndexKey,
    IndexRead,
)

__all__ = ["ChangeFeed", "DeletionReader", "StoreWithFeed", "UnorderedStore"]


class DeletionReader(Protocol):
    """Reads how far the application has deleted each entity's events."""

    def read(self, persistence_ids: Sequence[str]) -> DeletionsRead:
        """Return the deletions of these entities. Raises the store's errors."""


class UnorderedStore(Protocol):
    """One journal in a store, used by one thread at a time.

    `index` and `entities` discover events and may miss recent writes; `read` must not. Methods
    raise errors of :mod:`bridge.errors`: `UnavailableError` if reconnecting may help.

    Attributes:
        display_name: the journal's name in messages.
        indexed: the store has a time index; known once it is connected.
        deletions: None if the layout does not record deletions; known once it is connected.
    """

    display_name: str
    indexed: bool
    deletions: DeletionReader | None

    def connect(self) -> None:
        """Reconnect, and refuse a store that is not set up for this ordering."""

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        """Check the cursor's identity; without one, write a first witness."""

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity: ...

    def now_ms(self) -> int:
        """Return the store's clock in epoch milliseconds."""

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        """Return up to `limit` keys of the time index after `after`, up to time `until_ms`."""

    def entities(self, after: str) -> EntitiesListed:
        """Return the entities after a paging token. Each sweep must list every entity."""

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        """Return the events in `ranges`, within `limits`. Every acknowledged write must be found.

        Raises:
            OperatorError: the very first event cannot be read; a later one ends the response.
        """

    def interrupt(self) -> None:
        """Make another thread's running call fail soon."""

    def close(self) -> None: ...


class ChangeFeed(Protocol):
    """A resumable stream of events in commit order, such as MongoDB's change stream."""

    def end(self) -> str:
        """Return the resume token of the current end of the feed."""

    def read(self, after: str, limits: PageLimits) -> FeedRead | FeedLost:
        """Return the events after a resume token, without waiting. Raises the store's errors."""


@runtime_checkable
class StoreWithFeed(Protocol):
    """A store that may have a change feed."""

    def change_feed(self) -> ChangeFeed | None:
        """Return the feed, which closes with the store; None if it is absent or not configured."""
