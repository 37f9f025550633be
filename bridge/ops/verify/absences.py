"""Explain why a published event has no record: a cut-over, compaction, retention, or nothing."""

from collections import Counter
from collections.abc import Container, Iterable, Iterator
from functools import cache

from bridge.envelope.cut_over import CutOver
from bridge.kafka.client.offsets import PartitionId
from bridge.ops.verify.compaction import Compaction
from bridge.ops.verify.merge import ExpectedRecord, FoundRecord
from bridge.ops.verify.report import FindingKind
from bridge.ops.verify.spill import Spill
from bridge.reconcile.retention import Retention

__all__ = ["Absences", "EventInTopic"]

EventInTopic = tuple[str, bytes, int]
"""Topic, persistence id and sequence number."""

_SURPLUS = "more events lack a record than the partition has deleted; this may not be the one"


class Absences:
    """Classifies the rows of one comparison that have no record.

    Args:
        unnumbered: sequence numbers rise with each insert, across all entities.
        never_expired: events that are known to have had no record before retention could apply.
    """

    def __init__(
        self,
        spill: Spill,
        retention: Retention,
        cut_over: CutOver | None,
        *,
        unnumbered: bool,
        never_expired: Container[EventInTopic] = (),
        compaction: Compaction | None = None,
    ) -> None:
        self._compaction = compaction
        self._spill = spill
        self._retention = retention
        self._cut_over = cut_over
        self._cut_over_loaded = False
        self._unnumbered = unnumbered
        self._never_expired = never_expired
        self._expired = Counter[PartitionId]()
        self._first_number_after = cache(spill.first_number_after)
        self._firsts: dict[tuple[int, bytes], FoundRecord] = {}

    def observe(self, records: Iterable[FoundRecord]) -> Iterable[FoundRecord]:
        """Pass sorted records through to the merge, whose rows `explain` then gets."""
        return self._remember_firsts(records) if self._retention.deleted else records

    def explain(self, topic: str, row: ExpectedRecord) -> tuple[FindingKind, str | None] | None:
        """Return the kind and detail of a row's finding; None if its record should be there."""
        event = (topic, row.persistence_id, row.sequence_nr)
        if self._was_left_to_connector(event):
            return FindingKind.BEFORE_CUT_OVER, None
        if self._compaction and (kind := self._compaction.explain(topic, row)):
            return kind, None
        suspects = [] if event in self._never_expired else self._suspects(topic, row)
        if len(suspects) == 1:
            self._expired[at := suspects[0]] += 1
            if self._expired[at] > self._retention.deleted[at]:
                return FindingKind.MISSING, _SURPLUS
        return (FindingKind.EXPIRED, None) if suspects else None

    def _remember_firsts(self, records: Iterable[FoundRecord]) -> Iterator[FoundRecord]:
        firsts = self._firsts
        for record in records:
            if not record.late and record[:2] not in firsts:
                if len(firsts) > 1:  # the merge reads one record ahead, so two entities suffice
                    del firsts[next(iter(firsts))]
                firsts[record[:2]] = record
            yield record

    def _was_left_to_connector(self, event: EventInTopic) -> bool:
        if self._cut_over is None:
            return False
        if not self._cut_over_loaded:
            self._spill.add_connector_events(event[:3] for event in self._cut_over.events())
            self._cut_over_loaded = True
        return self._spill.is_connector_event(event)

    def _suspects(self, topic: str, row: ExpectedRecord) -> list[PartitionId]:
        first = self._firsts.get(row[:2])
        earlier_in = first.partition if first and first.sequence_nr < row.sequence_nr else None
        found = self._retention.suspects(topic, row.persistence_id, earlier_in, row.time_ms)
        if not self._unnumbered:
            return found
        return [at for at in found if not self._is_numbered_later(at, row.sequence_nr)]

    def _is_numbered_later(self, at: PartitionId, sequence_nr: int) -> bool:
        """Return whether a row was inserted after one that is newer than any deleted record."""
        newest_ms = self._retention.newest_ms(at)
        first = None if newest_ms is None else self._first_number_after(newest_ms)
        return first is not None and sequence_nr > first
