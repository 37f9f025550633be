"""A journal on any other database: what the product does by SQLAlchemy, in the world's own."""

from collections.abc import Callable

from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.rows import JournalRow
from bridge.journals.gaps.database import TransactionHorizon
from bridge.journals.generic.database import EmptyHorizon
from bridge.journals.generic.page_assembly import IdRow, page_by_id
from bridge.journals.memory.gaps import MemoryGaps
from bridge.journals.ports.journal import PageLimits
from tests.simulation.cluster import SimDatabase
from tests.simulation.network import NetworkModel

__all__ = ["GenericLink"]

_IDS_AT_ONCE = 20


class GenericLink(MemoryGaps):
    """Writers go on between the statements of a page, and nobody tells who may hold an id.

    Args:
        weather: on the way to the database.
        counted: ids are taken from a counter: nobody holds one that is missing.
    """

    def __init__(
        self,
        database: SimDatabase,
        weather: NetworkModel,
        token: Callable[[], str],
        shard: int,
        *,
        counted: bool,
    ) -> None:
        super().__init__("shop", "orders", database, token, shard)
        self.weather = weather
        self._counted = counted

    def handed_out(self) -> int | None:
        """See the protocol."""
        return super().handed_out() if self._counted else None

    def highest(self) -> int | None:
        """See the protocol."""
        if self._counted:
            return super().highest()
        return max((id_ for id_, _ in self._by_id()), default=None)

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        """See the protocol."""
        found = page_by_id(self, above, missing, limits, _IDS_AT_ONCE)
        return found.rows, found.more

    def above(self, id_: int, limits: PageLimits) -> IdRow:
        """See :class:`bridge.journals.generic.page_assembly.PageQueries`."""
        self.weather.travel()
        return IdRow(*super().read(id_, NO_IDS, limits))

    def among(self, ids: IdRanges, limits: PageLimits) -> IdRow:
        """See the protocol."""
        self.weather.travel()
        return IdRow(*super().read(self._database.highest_ordering, ids, limits))

    def there(self, ids: IdRanges, limit: int) -> list[int]:
        """See the protocol."""
        self.weather.travel()
        self._require_connected()
        return [id_ for id_, _ in self._by_id() if id_ in ids][:limit]

    def make_durable(self) -> None:
        """See the protocol."""
        self.weather.travel()
        self._require_connected()
        super().make_durable()

    def take_fence(self) -> TransactionHorizon | None:
        """See the protocol."""
        return EmptyHorizon() if self._counted else None
