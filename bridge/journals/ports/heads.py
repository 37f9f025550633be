"""The port to the published heads, which stores without an order need in order to be read."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol, runtime_checkable

from bridge.core.model.published_head import PublishedHead
from bridge.core.watermark.requests import EventRange

__all__ = ["HeadsView", "ListsEntities", "NoHeads"]


class HeadsView(Protocol):
    """The committed published heads of one shard's entities. Raises errors of `bridge.errors`."""

    def recall(self) -> None:
        """Load all heads committed so far. The caller ensures that no other producer commits."""

    def follow(self) -> None:
        """Load the heads that were committed since, as far as they are visible."""

    def of(self, persistence_ids: Sequence[str]) -> Mapping[str, PublishedHead]:
        """Return the loaded heads; an entity without one has no published event."""

    def close(self) -> None:
        """Release resources; `recall` may be called again."""


@runtime_checkable
class ListsEntities(Protocol):
    """The further health queries of a store without an order. Each scans all entities."""

    def last_numbers(self) -> Iterator[tuple[str, int]]:
        """Yield each entity with its highest sequence number; it may recur with a lower one."""

    def unpublished_deletions(self, *, has_heads: bool, has_baseline: bool) -> Iterator[EventRange]:
        """Yield the events that were deleted since `bridge init` and that no head covers.

        Args:
            has_heads: a relay has committed a cursor.
            has_baseline: see `WatermarkPosition`.
        """


class NoHeads:
    """A `HeadsView` for callers that only check a journal's identity and read no events."""

    def recall(self) -> None: ...

    def follow(self) -> None: ...

    def of(self, persistence_ids: Sequence[str]) -> Mapping[str, PublishedHead]:
        """Raise: an empty result would make every event look unpublished."""
        raise RuntimeError(f"the published heads of {len(persistence_ids)} entities are not loaded")

    def close(self) -> None: ...
