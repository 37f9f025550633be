"""Decide whether compaction explains why a published event has no record.

It does if the key has a later record. It also does if the key has no record at all, and the event
is a tombstone or precedes one: Kafka removes a tombstone last.
"""

from collections.abc import Callable, Iterable
from functools import cached_property, lru_cache

from bridge.admin.context import JournalContext
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts, is_later
from bridge.journals.registry import renumbering_of
from bridge.ops.verify.merge import ExpectedRecord
from bridge.ops.verify.report import FindingKind
from bridge.ops.verify.spill import Newest, Spill
from bridge.reconcile.row_order import RowOrder
from bridge.reconcile.tombstones import Tombstones
from bridge.reconcile.topics import TopicRecord

__all__ = ["Compaction"]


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

    def explain(self, topic: str, row: ExpectedRecord) -> FindingKind | None:
        """Return the kind of the row's finding, unless its record should be there."""
        if not self._is_compacted(topic):
            return None
        is_newer = self._is_newer(row)
        if is_newer is Answer.NO or (topic, row.persistence_id) in self._keys_since:
            return FindingKind.SUPERSEDED
        return FindingKind.UNKNOWN_ORDER if is_newer is Answer.UNKNOWN else None

    def _is_newer(self, row: ExpectedRecord) -> Answer:
        """Return whether a row is later than the state that its topic has."""
        pid = row.persistence_id
        if (newest := self._newest(row.topic, pid)) is None:
            return Answer.YES
        if row.sequence_nr == newest.sequence_nr:  # it is the tombstone
            return Answer.NO
        own = self._order(pid, row.sequence_nr, row.time_ms)
        return is_later(own, self._order(pid, newest.sequence_nr, newest.time_ms))

    def _find_newest(self, topic: int, pid: bytes) -> Newest | None:
        spill = self._spill
        if record := spill.newest_record(topic, pid):
            return record
        by_number = not self._context.journal.is_outbox_from_log
        return spill.newest_row(topic, pid, self._tombstones, by_number=by_number)

    def _order(self, pid: bytes, sequence_nr: int, time_ms: int | None) -> OrderFacts:
        if self._context.journal.is_outbox_from_log:
            # Only a record shows the number that the relay gave a row.
            return OrderFacts(rising_id=self._spill.rising_id(pid, sequence_nr), time_ms=time_ms)
        if self._renumbered is not None:
            return self._renumbered.of_number(sequence_nr, time_ms)
        return OrderFacts(sequence_nr)

    @cached_property
    def _renumbered(self) -> RowOrder | None:
        """The order of a trigger's rows, if they were not all published under their numbers."""
        context = self._context
        return RowOrder(context) if renumbering_of(context.config, context.name) else None

    @cached_property
    def _keys_since(self) -> set[tuple[str, bytes | None]]:
        return {
            (record.topic, record.key) for record in self._later() if record.sequence_nr is not None
        }
