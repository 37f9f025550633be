"""What the `watermark` ordering needs of a store: a few questions, and nothing decided."""

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import (
    EntitiesListed,
    EventRange,
    EventsRead,
    FeedLost,
    FeedRead,
    IndexKey,
    IndexRead,
)

__all__ = ["ChangeFeed", "StoreWithFeed", "UnorderedStore"]


class UnorderedStore(Protocol):
    """One journal in a store, used by one thread at a time.

    Discovery is `index` and `entities`, and may miss what was written lately; `read` may not.
    Errors are those of :mod:`bridge.errors`: `UnavailableError` where `connect` anew may help.

    Attributes:
        shown: the journal as errors name it.
        indexed: there is an index by time. Known once the store is connected.
    """

    shown: str
    indexed: bool

    def connect(self) -> None:
        """Connect anew and refuse a store that cannot be read this way."""

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        """Make sure that it is the store that a cursor names; without one write a witness."""

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        """See :meth:`bridge.journals.ports.journal.JournalReader.renew_witness`."""

    def now_ms(self) -> int:
        """The store's clock, milliseconds since 1970-01-01 UTC."""

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        """See :class:`bridge.core.watermark.requests.ReadIndex`."""

    def entities(self, after: str) -> EntitiesListed:
        """See :class:`ListEntities`. Every entity is in each sweep."""

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        """See :class:`bridge.core.watermark.requests.ReadEvents`; `limits` say what is large
        enough.

        An event that was acknowledged to its writer is found.

        Raises:
            OperatorError: the first event of all cannot be read; later ones end the answer.
        """

    def interrupt(self) -> None:
        """Make a call that another thread is in fail soon."""

    def close(self) -> None:
        """Release the connections."""


class ChangeFeed(Protocol):
    """The events of a store in the order of their commits; errors as of the store."""

    def end(self) -> str:
        """See :class:`bridge.core.watermark.requests.GetFeedEnd`."""

    def read(self, after: str, limits: PageLimits) -> FeedRead | FeedLost:
        """See :class:`bridge.core.watermark.requests.ReadFeed`; it does not wait for events."""


@runtime_checkable
class StoreWithFeed(Protocol):
    """A store of a kind that may have a change feed."""

    def change_feed(self) -> ChangeFeed | None:
        """That of the connected store, closed with it; None if there is none, or none is wanted."""
