"""The generic SQL journal, with simulated statements instead of SQLAlchemy."""

from collections.abc import Callable

from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.rows import JournalRow
from bridge.journals.gaps.database import TransactionHorizon
from bridge.journals.generic.database import EmptyHorizon
from bridge.journals.generic.page_assembly import IdPage, page_by_id
from bridge.journals.ports.journal import PageLimits
from tests.doubles.journals.gaps import MemoryGaps
from tests.simulation.cluster import SimDatabase
from tests.simulation.network import NetworkModel

__all__ = ["GenericLink"]

_IDS_AT_ONCE = 20


class GenericLink(MemoryGaps):
    """Writers run between the statements of a page, and there is no transaction horizon.

    Args:
        counted: ids come from a counter table, so no transaction holds a missing id.
    """

    def __init__(
        self,
        database: SimDatabase,
        network: NetworkModel,
        token: Callable[[], str],
        shard: int,
        *,
        counted: bool,
    ) -> None:
        super().__init__("shop", "orders", database, token, shard)
        self.network = network
        self._counted = counted

    def handed_out(self) -> int | None:
        return super().handed_out() if self._counted else None

    def highest(self) -> int | None:
        if self._counted:
            return super().highest()
        return max((id_ for id_, _ in self._by_id()), default=None)

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        found = page_by_id(self, above, missing, limits, _IDS_AT_ONCE)
        return found.rows, found.more

    def above(self, id_: int, limits: PageLimits) -> IdPage:
        self.network.travel()
        return IdPage(*super().read(id_, NO_IDS, limits))

    def among(self, ids: IdRanges, limits: PageLimits) -> IdPage:
        self.network.travel()
        return IdPage(*super().read(self._database.highest_ordering, ids, limits))

    def existing_ids(self, ids: IdRanges, limit: int) -> list[int]:
        self.network.travel()
        self._require_connected()
        return [id_ for id_, _ in self._by_id() if id_ in ids][:limit]

    def make_durable(self) -> str | None:
        self.network.travel()
        self._require_connected()
        return super().make_durable()

    def take_fence(self) -> TransactionHorizon | None:
        return EmptyHorizon() if self._counted else None
