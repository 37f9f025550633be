"""The events that a replay or a rebuild selects."""

from collections.abc import Sequence
from dataclasses import dataclass

from bridge.core.model.rows import JournalRow, UnreadableRow

__all__ = ["EventFilter", "RowSelection"]


@dataclass(frozen=True, slots=True)
class EventFilter:
    """The conditions that an event must meet. No keys, or no tags, means any."""

    since_ms: int | None = None
    until_ms: int | None = None
    keys: Sequence[str] = ()
    tags: Sequence[str] = ()

    @property
    def times_ms(self) -> range:
        """The event times that match."""
        first = -(2**63) if self.since_ms is None else self.since_ms
        return range(first, 2**63 if self.until_ms is None else self.until_ms)

    @property
    def limits_times(self) -> bool:
        """Whether an event's time matters."""
        return self.since_ms is not None or self.until_ms is not None


class RowSelection:
    """Applies an `EventFilter` to rows, and notes which of its keys and tags have matched."""

    def __init__(self, wanted: EventFilter) -> None:
        self._times_ms = wanted.times_ms
        self._keys = frozenset(wanted.keys)
        self._tags = frozenset(wanted.tags)
        self._matched_keys: set[str] = set()
        self._matched_tags: set[str] = set()

    def matches(self, row: JournalRow) -> bool:
        """Return whether a row is selected. One whose tags cannot be read may have any."""
        if row.timestamp_ms not in self._times_ms or not self.has_key(row):
            return False
        if self._tags:
            tags = self._tags.intersection(row.tags)
            if not tags and (type(row) is not UnreadableRow or row.tags_known):
                return False
            self._matched_tags |= tags
        if self._keys:
            self._matched_keys.add(row.persistence_id)
        return True

    def has_key(self, row: JournalRow) -> bool:
        """Return whether a row's key is selected."""
        return not self._keys or row.persistence_id in self._keys

    def unmatched_keys(self) -> list[str]:
        """Return the keys that no selected row has had."""
        return sorted(self._keys - self._matched_keys)

    def unmatched_tags(self) -> list[str]:
        """Return the tags that no selected row has had."""
        return sorted(self._tags - self._matched_tags)
