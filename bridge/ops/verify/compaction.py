"""Decide whether compaction explains why a published event has no record.

It does if the key has a later record. It also does if the key has no record at all, and the event
is a tombstone or precedes one: Kafka removes a tombstone last.
"""

from collections.abc import Callable, Iterable
from functools import cached_property, lru_cache

from bridge.journals.registry import renumbering_of
from bridge.ops.audit.retention import CLOCK_SKEW_MS
from bridge.ops.audit.tombstones import Tombstones
from bridge.ops.audit.topics import TopicRecord
from bridge.ops.context import JournalContext
from bridge.ops.verify.merge import ExpectedRecord
from bridge.ops.verify.report import FindingKind
from bridge.ops.verify.spill import Newest, Spill

__all__ = ["PRESUMED", "Compaction"]

PRESUMED = "presumably: no number or time shows that it is older than its key's record"
"""The detail of a finding that is no difference, but too weak for the clean-up to delete a row."""


class Compaction:
    """Judges the rows of one comparison, in the order of their keys.

    Args:
        later: reads the records above those that were compared, which the cleaner also heeds.
    """

    def __init__(
        self, context: JournalContext, spill: Spill, later: Callable[[], Iterable[TopicRecord]]
    ) -> None:
        self._context = context
        self._is_compacted = lru_cache(1)(context.names.is_compacted)
        self._spill = spill
        self._later = later
        self._tombstones = Tombstones(context).digests
        self._newest = lru_cache(1)(self._find_newest)

    def explain(self, topic: str, row: ExpectedRecord) -> tuple[FindingKind, str | None] | None:
        """Return the kind and detail of the row's finding, unless its record should be there."""
        if not self._is_compacted(topic):
            return None
        if newest := self._newest(row.topic, row.persistence_id):
            if self._is_not_after(row, newest):
                return FindingKind.SUPERSEDED, None
            if self._may_be_before(row, newest):
                return FindingKind.SUPERSEDED, PRESUMED
        has_later = (topic, row.persistence_id) in self._keys_since
        return (FindingKind.SUPERSEDED, None) if has_later else None

    def _find_newest(self, topic: int, pid: bytes) -> Newest | None:
        spill = self._spill
        return spill.newest_record(topic, pid) or spill.newest_row(topic, pid, self._tombstones)

    def _is_not_after(self, row: ExpectedRecord, newest: Newest) -> bool:
        if self._rows_have_numbers:
            return row.sequence_nr <= newest.sequence_nr
        if row.time_ms is None or newest.time_ms is None:
            return False
        return row.time_ms <= newest.time_ms

    def _may_be_before(self, row: ExpectedRecord, newest: Newest) -> bool:
        if self._rows_have_numbers:
            return False
        # Writers take their times before they commit, and so not quite in order.
        if row.time_ms is None or newest.time_ms is None:
            return True
        return row.time_ms <= newest.time_ms + CLOCK_SKEW_MS

    @cached_property
    def _rows_have_numbers(self) -> bool:
        """Whether a row without a record shows the number under which it was published."""
        context = self._context
        is_renumbered = renumbering_of(context.config, context.name) is not None
        return not (context.journal.capabilities.numbers_events or is_renumbered)

    @cached_property
    def _keys_since(self) -> set[tuple[str, bytes | None]]:
        return {(one.topic, one.key) for one in self._later() if one.sequence_nr is not None}
