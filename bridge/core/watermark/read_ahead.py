"""Heads of entities behind everything that was read, committed or not."""

from collections.abc import Generator, Iterable, Mapping
from typing import Any

from bridge.core.model.published_head import NOTHING_PUBLISHED, PublishedHead
from bridge.core.watermark.requests import ReadHeads, StoreRequest

__all__ = ["ReadAhead"]

_MAX_AHEAD = 100_000
"""Heads remembered before those that are committed by now are forgotten."""


class ReadAhead:
    """Remembers what is read, for as long as it may not be committed."""

    def __init__(self) -> None:
        self._heads: dict[str, PublishedHead] = {}
        self._forget_at = _MAX_AHEAD

    def note(self, persistence_id: str, head: PublishedHead) -> None:
        """Events up to this head were read."""
        self._heads[persistence_id] = head

    def heads(
        self, persistence_ids: Iterable[str]
    ) -> Generator[StoreRequest, Any, dict[str, PublishedHead]]:
        """Heads of these entities; asks for those that were not read lately."""
        wanted = list(persistence_ids)
        committed: Mapping[str, PublishedHead] = {}
        if unknown := [pid for pid in wanted if pid not in self._heads]:
            committed = yield ReadHeads(unknown)
        return {
            pid: self._heads.get(pid) or committed.get(pid, NOTHING_PUBLISHED) for pid in wanted
        }

    def tidy(self) -> Generator[StoreRequest, Any, None]:
        """Forget what is committed, once there is much."""
        if len(self._heads) < self._forget_at:
            return
        committed: Mapping[str, PublishedHead] = yield ReadHeads(list(self._heads), fresh=True)
        self._heads = {p: head for p, head in self._heads.items() if committed.get(p) != head}
        self._forget_at = len(self._heads) + _MAX_AHEAD
