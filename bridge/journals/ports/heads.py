"""The port to the published heads, which stores without an order need in order to be read."""

from collections.abc import Mapping, Sequence
from typing import Protocol

from bridge.core.model.published_head import PublishedHead

__all__ = ["HeadsView", "NoHeads"]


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


class NoHeads:
    """A `HeadsView` for callers that only check a journal's identity and read no events."""

    def recall(self) -> None: ...

    def follow(self) -> None: ...

    def of(self, persistence_ids: Sequence[str]) -> Mapping[str, PublishedHead]:
        """Raise: an empty result would make every event look unpublished."""
        raise RuntimeError(f"the published heads of {len(persistence_ids)} entities are not loaded")

    def close(self) -> None: ...
