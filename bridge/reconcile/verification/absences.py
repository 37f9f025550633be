"""Explain why a published event has no record: a cut-over, compaction, retention, or nothing.

Compaction explains it if the key has a later record. It also does if the key has no record at all,
and the event is a tombstone or precedes one: Kafka removes a tombstone last.
"""

from collections import Counter
from collections.abc import Callable, Container
from functools import cache, cached_property, lru_cache

from bridge.admin.context import JournalContext
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts, is_later
from bridge.journals.registry import renumbering_of
from bridge.kafka.client.offsets import PartitionId
from bridge.reconcile.index import IN_TOPIC, EventInTopic, Index, Origin, RowEntry
from bridge.reconcile.retention import Retention
from bridge.reconcile.row_order import RowOrder
from bridge.reconcile.tombstones import Tombstones
from bridge.reconcile.verdict import EventVerdict, TopicEvidence, verdict_of
from bridge.reconcile.verification.report import FindingKind

__all__ = ["Absences"]

_SURPLUS = "more events lack a record than the partition has deleted; this may not be the one"
_KINDS = {
    EventVerdict.SUPERSEDED: FindingKind.SUPERSEDED,
    EventVerdict.UNKNOWN_ORDER: FindingKind.UNKNOWN_ORDER,
    EventVerdict.EXPIRED: FindingKind.EXPIRED,
}

_NEWEST_RECORD = f"""
SELECT max(sequence_nr), max(time_ms) FROM records WHERE pid = ? AND topic = ? AND {IN_TOPIC}
"""
_LAST_TOMBSTONE = """
SELECT sequence_nr, time_ms FROM rows
WHERE pid = ? AND topic = ? AND (payload IS NULL OR payload IN ({digests}))
ORDER BY ? * sequence_nr DESC, rising_id DESC, time_ms DESC LIMIT 1
"""
_FIRST_NUMBER_AFTER = f"SELECT min(sequence_nr) FROM records WHERE time_ms > ? AND {IN_TOPIC}"


class Absences:
    """Classifies the rows of one comparison that have no record, in the order of their keys.

    Args:
        add_later: adds the records above those that are compared, which compaction also heeds.
        never_expired: events that are known to have had no record before retention could apply.
    """

    def __init__(
        self,
        context: JournalContext,
        index: Index,
        retention: Retention,
        add_later: Callable[[], None],
        never_expired: Container[EventInTopic],
        by_event_id: bool,
    ) -> None:
        self.add_later = add_later
        self._context = context
        self._index = index
        self._retention = retention
        self._never_expired = never_expired
        self._stores_numbers = not by_event_id
        self._numbers_all_entities = context.journal.effective_layout.sequence_nr is None
        self._expired = Counter[PartitionId]()
        self._is_compacted = lru_cache(1)(context.names.is_compacted)
        self._state_of = lru_cache(1)(self._find_state)
        self._first_number_after = cache(self._find_first_number)

    def explain(self, row: RowEntry) -> tuple[FindingKind, str | None] | None:
        """Return the kind and detail of a row's finding; None if its record should be there."""
        if self._index.is_known(row.event, Origin.CUT_OVER):
            return FindingKind.BEFORE_CUT_OVER, None
        is_newer = self._is_newer(row) if self._is_compacted(row.topic) else Answer.YES
        suspects = self._suspects(row) if is_newer is Answer.YES else []
        verdict = verdict_of(TopicEvidence(is_newer=is_newer, may_have_expired=bool(suspects)))
        if len(suspects) == 1:
            self._expired[at := suspects[0]] += 1
            if self._expired[at] > self._retention.deleted[at]:
                return FindingKind.MISSING, _SURPLUS
        return (_KINDS[verdict], None) if verdict in _KINDS else None

    def _is_newer(self, row: RowEntry) -> Answer:
        """Return whether a row is later than the state that its compacted topic has."""
        is_newer = Answer.YES
        if (state := self._state_of(row.topic, row.pid)) is not None:
            sequence_nr, order = state
            is_the_tombstone = row.sequence_nr == sequence_nr
            own = self._order(row.event, row.time_ms)
            is_newer = Answer.NO if is_the_tombstone else is_later(own, order)
        if is_newer is Answer.NO:
            return is_newer
        self.add_later()
        return Answer.NO if self._index.has_key(row.topic, row.pid, Origin.LATER) else is_newer

    def _find_state(self, topic: str, pid: bytes) -> tuple[int, OrderFacts] | None:
        """Return the number and the order of a key's newest record, or else its last tombstone."""
        [(sequence_nr, time_ms)] = self._index.select(_NEWEST_RECORD, pid, topic)
        if sequence_nr is None:
            found = self._index.select(self._last_tombstone, pid, topic, self._stores_numbers)
            sequence_nr, time_ms = next(found, (None, None))
        if sequence_nr is None:
            return None
        return sequence_nr, self._order((topic, pid, sequence_nr), time_ms)

    def _order(self, event: EventInTopic, time_ms: int | None) -> OrderFacts:
        _, _, sequence_nr = event
        if not self._stores_numbers:  # only a record shows the number that the relay gave a row
            row = self._index.first_row("topic = ? AND pid = ? AND sequence_nr = ?", *event)
            return OrderFacts(rising_id=row.rising_id if row else None, time_ms=time_ms)
        if self._renumbered is not None:
            return self._renumbered.of_number(sequence_nr, time_ms)
        return OrderFacts(sequence_nr)

    @cached_property
    def _last_tombstone(self) -> str:
        digests = ", ".join(map(str, Tombstones(self._context).digests))
        return _LAST_TOMBSTONE.format(digests=digests)

    @cached_property
    def _renumbered(self) -> RowOrder | None:
        """The order of a trigger's rows, if they were not all published under their numbers."""
        context = self._context
        return RowOrder(context) if renumbering_of(context.config, context.name) else None

    def _suspects(self, row: RowEntry) -> list[PartitionId]:
        if not self._retention.deleted or row.event in self._never_expired:
            return []
        earlier_in = self._index.partition_of_earlier(row.event)
        found = self._retention.suspects(row.topic, row.pid, earlier_in, row.time_ms)
        if not self._numbers_all_entities:
            return found
        return [at for at in found if not self._is_numbered_later(at, row.sequence_nr)]

    def _is_numbered_later(self, at: PartitionId, sequence_nr: int) -> bool:
        """Return whether a row was inserted after one that is newer than any deleted record."""
        newest_ms = self._retention.newest_ms(at)
        first = None if newest_ms is None else self._first_number_after(newest_ms)
        return first is not None and sequence_nr > first

    def _find_first_number(self, time_ms: int) -> int | None:
        [(sequence_nr,)] = self._index.select(_FIRST_NUMBER_AFTER, time_ms)
        return None if sequence_nr is None else int(sequence_nr)
