"""Entity heads that include events which are read but not yet committed."""

from collections.abc import Generator, Iterable, Mapping
from typing import Any

from bridge.core.model.published_head import NOTHING_PUBLISHED, PublishedHead
from bridge.core.watermark.requests import ReadHeads, StoreRequest

__all__ = ["ReadAhead"]

_MAX_AHEAD = 100_000
"""After this many new heads, the committed ones are evicted."""


class ReadAhead:
    """Overlays the committed heads with those that may be uncommitted."""

    def __init__(self) -> None:
        self._heads: dict[str, PublishedHead] = {}
        self._evict_at = _MAX_AHEAD

    def note(self, heads: Mapping[str, PublishedHead]) -> None:
        """Record that each entity's events up to its head were read."""
        self._heads.update(heads)

    def heads(
        self, persistence_ids: Iterable[str]
    ) -> Generator[StoreRequest, Any, dict[str, PublishedHead]]:
        """Return the entities' heads, requesting the committed head of those not in the overlay."""
        wanted = list(persistence_ids)
        committed: Mapping[str, PublishedHead] = {}
        if unknown := [pid for pid in wanted if pid not in self._heads]:
            committed = yield ReadHeads(unknown)
        return {
            pid: self._heads.get(pid) or committed.get(pid, NOTHING_PUBLISHED) for pid in wanted
        }

    def tidy(self) -> Generator[StoreRequest, Any, None]:
        """Evict committed heads once the overlay is large."""
        if len(self._heads) < self._evict_at:
            return
        committed: Mapping[str, PublishedHead] = yield ReadHeads(list(self._heads), fresh=True)
        self._heads = {p: head for p, head in self._heads.items() if committed.get(p) != head}
        self._evict_at = len(self._heads) + _MAX_AHEAD
