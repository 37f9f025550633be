"""Published heads without a broker."""

from collections.abc import Mapping, Sequence

from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow

__all__ = ["KeptHeads"]


class KeptHeads:
    """An in-memory `HeadsView`; `commit` stands in for the relay."""

    def __init__(self) -> None:
        self._committed: dict[str, PublishedHead] = {}
        self._known: dict[str, PublishedHead] = {}

    def commit(self, rows: Sequence[JournalRow]) -> None:
        """Commit the heads that result from these rows."""
        for row in rows:
            self._committed[row.persistence_id] = PublishedHead.at(row.place)

    def move(self, heads: Mapping[str, PublishedHead]) -> None:
        """Commit the heads that pass deleted events."""
        self._committed |= heads

    def view(self) -> KeptHeads:
        """Return another reader of the heads that are committed by now."""
        other = KeptHeads()
        other.move(self._committed)
        return other

    def recall(self) -> None:
        self._known = dict(self._committed)

    def follow(self) -> None:
        self._known = dict(self._committed)

    def of(self, persistence_ids: Sequence[str]) -> Mapping[str, PublishedHead]:
        return {pid: self._known[pid] for pid in persistence_ids if pid in self._known}

    def close(self) -> None:
        self._known = {}
