"""Compare the rows and records added since the last round, to find suspicious entities.

This only selects candidates; `compare` then decides by their whole history. A false positive costs
a read of the entity's partitions, so these rules keep them rare:

- New rows are those after the previous round's cursor. New records are those above its high
  watermarks. The relay publishes between reading the two, so a record can be below the high
  watermark while its row is after the cursor. Such records are *ahead*, and are carried over to the
  next round. The first round starts a little below the high watermarks to find them.
- An event that was parked in the previous round may have been released since: its record is new,
  but its row is not.
- A new event's outbox copy may be purged already. Then its key identifies it as new.
- Order is checked against the highest sequence number remembered for each entity.
- If retention has not reached the new records, a new event without one is missing. The comparison
  of the whole history is told so, because it may be unable to rule retention out.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing

from cachetools import LRUCache

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback
from bridge.core.model.rows import EncodedRowKey, RowKey, persistence_id_bytes
from bridge.journals.ports.verify import VerifySource
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.reconcile.deleted_rows import entity_batches
from bridge.reconcile.index import EventInTopic, Index
from bridge.reconcile.later_records import read_journal_records
from bridge.reconcile.topics import TopicRecord
from bridge.reconcile.verification.captured_offsets import CapturedOffsets, open_at_capture
from bridge.reconcile.verification.comparison import Comparison, VerifyFinding
from bridge.reconcile.verification.filling import (
    SelectedRecords,
    add_source_rows,
    drop_incomparable_rows,
)
from bridge.reconcile.verification.report import FindingKind, Report, example_of
from bridge.reconcile.verification.selection import Selection

__all__ = ["Candidates", "IncrementalCheck", "RecentSequenceNumbers"]

_TAIL = 10_000
"""Offsets per partition that the first round reads back."""

_REMEMBERED = 100_000

_COUNTED = (
    FindingKind.NOT_PUBLISHED_YET,
    FindingKind.PARKED,
    FindingKind.UNREADABLE,
    FindingKind.COMPACTED,
)
"""Reasons why a new event is not compared."""


class Candidates:
    """A bounded set of the record keys of entities that need a full comparison.

    Args:
        at_most: with more candidates, all entities are compared.

    Attributes:
        never_expired: new events whose lack of a record retention does not explain.
    """

    def __init__(self, at_most: int = 10_000) -> None:
        self._at_most = at_most
        self._keys: set[bytes] = set()
        self.never_expired: set[EventInTopic] = set()

    def add(self, key: bytes) -> None:
        """Add an entity."""
        if len(self._keys) <= self._at_most:
            self._keys.add(key)

    def add_missing(self, event: EventInTopic) -> None:
        """Add a new event that has no record, although none that is new was deleted."""
        if len(self.never_expired) < self._at_most:
            self.never_expired.add(event)

    def with_bucket(self, bucket: int, buckets: int) -> Selection:
        """Select the candidates and one sample bucket, or everything if they are too many."""
        if len(self._keys) > self._at_most:
            return Selection()
        return Selection(bucket, buckets, frozenset(self._keys))


class RecentSequenceNumbers:
    """The highest sequence number per topic and entity, for the most recently seen entities."""

    def __init__(self, remembered: int = _REMEMBERED) -> None:
        self._highest = LRUCache[tuple[str, bytes], int](remembered)

    def is_out_of_order(self, topic: str, persistence_id: bytes, sequence_nr: int) -> bool:
        """Record a sequence number, and return whether a higher one was seen before."""
        key = (topic, persistence_id)
        head = self._highest.get(key, sequence_nr)
        self._highest[key] = max(head, sequence_nr)
        return sequence_nr < head


class IncrementalCheck:
    """Compares the new rows and records of one journal, round after round."""

    def __init__(self, context: JournalContext) -> None:
        self._context = context
        self._highest = RecentSequenceNumbers()
        self._last: CapturedOffsets | None = None
        self._ahead = Index()
        self._purged: set[RowKey] = set()
        self._seen = LRUCache[EncodedRowKey, None](_REMEMBERED)  # the keys of recent records

    def close(self) -> None:
        """Delete the records carried over to the next round."""
        self._ahead.close()

    def run(
        self,
        captured: CapturedOffsets,
        purged: Sequence[RowKey],
        report: Report,
        candidates: Candidates,
        progress: ProgressCallback,
    ) -> None:
        """Compare everything that is new. After an error, the next call covers the same range.

        Args:
            captured: Kafka's state, captured just now.
            purged: the keys of the events that were purged last, read before that.
            report: receives the counts, and findings that need no full comparison.
            candidates: receives the entities that need a full comparison.
        """
        ahead = Index()
        try:
            new = [key for key in purged if key not in self._purged] if self._last else []
            captured = self._compare(captured, new, report, candidates, progress, ahead)
        except BaseException:
            ahead.close()
            self._highest = RecentSequenceNumbers()  # the same records will be read again
            raise
        self._ahead.close()
        self._last, self._ahead, self._purged = captured, ahead, set(purged)

    def _compare(
        self,
        captured: CapturedOffsets,
        purged: Sequence[RowKey],
        report: Report,
        candidates: Candidates,
        progress: ProgressCallback,
        ahead: Index,
    ) -> CapturedOffsets:
        """Return the capture up to which it has compared, which may be a later one."""
        context, contents = self._context, not report.keys_only

        def add_records(upto: CapturedOffsets, spans: OffsetRanges) -> None:
            new = read_journal_records(
                context, upto.cut_over, spans, progress=progress, parts=contents
            )
            SelectedRecords(report, upto, Selection()).add(index, self._in_order(new, candidates))

        with Index() as index:
            # A topic may have been deleted since.
            index.add_records(
                r for r in self._ahead.records("true") if r.topic in captured.partitions
            )
            add_records(done := captured, self._spans(captured))
            captured, source = open_at_capture(context, done, contents=contents)
            with closing(source):
                if captured is not done:
                    add_records(captured, done.above(captured.spans))
                add_source_rows(
                    context, index, report, source.rows_since((self._last or captured).cursor)
                )
                drop_incomparable_rows(index, report, captured)
                for key in self._without_record(purged, index, source):
                    candidates.add(key)
                outrun = self._outrun_topics(captured)
                comparison = Comparison(
                    report, index, captured, on_ahead=lambda r: ahead.add_records([r])
                )
                for finding in comparison.findings(source):
                    kind, entry = finding.kind, finding.entry
                    if kind is FindingKind.MISSING and entry.topic not in outrun:
                        candidates.add_missing(entry.event)
                    if self._is_suspicious(finding):
                        candidates.add(entry.pid)
                    elif kind in _COUNTED and self._last is not None:
                        report.add(kind, example_of(entry, finding.detail))
        return captured

    def _without_record(
        self, purged: Sequence[RowKey], index: Index, source: VerifySource
    ) -> Iterator[bytes]:
        """Yield the entities of purged events that belong in a topic, and were not seen there."""
        index.sort("records", "pid, sequence_nr")
        keys = ((persistence_id_bytes(pid), number) for pid, number in purged)
        forgotten = (key for key in keys if key not in self._seen)
        unseen = {
            key
            for key in forgotten
            if not index.has("records", "pid = ? AND sequence_nr = ?", *key)
        }
        for entities in entity_batches({pid for pid, _ in unseen}):
            for row in source.rows_of(entities):
                is_unseen = (row.persistence_id, row.sequence_nr) in unseen
                if is_unseen and self._context.names.of_tags(row.tags):
                    yield row.persistence_id

    def _outrun_topics(self, captured: CapturedOffsets) -> set[str]:
        """Return the topics in which retention has deleted records that no round has read."""
        before = (self._last or captured).spans
        return {
            at[0] for at, (first, _) in captured.spans.items() if first > before.get(at, (0, 0))[1]
        }

    def _spans(self, captured: CapturedOffsets) -> OffsetRanges:
        """Return the offsets added to each partition since the previous round."""
        if self._last is None:
            return {
                at: (max(first, end - _TAIL), end) for at, (first, end) in captured.spans.items()
            }
        before = self._last.spans
        return {
            # A recreated topic may have a lower high watermark.
            at: (max(first, before[at][1]) if at in before and before[at][1] <= end else first, end)
            for at, (first, end) in captured.spans.items()
        }

    def _in_order(
        self, records: Iterable[TopicRecord], candidates: Candidates
    ) -> Iterator[TopicRecord]:
        for record in records:
            pid, number = record.key, record.sequence_nr
            if pid is not None and number is not None:
                self._seen[pid, number] = None
                if self._highest.is_out_of_order(record.topic, pid, number) and not record.late:
                    candidates.add(pid)
            yield record

    def _is_suspicious(self, finding: VerifyFinding) -> bool:
        kind, entry = finding.kind, finding.entry
        if not kind.is_difference:
            return False
        if kind is not FindingKind.UNEXPECTED:
            return True
        # No new row matches, so its row was published before the previous round.
        last = self._last
        return (
            last is not None
            and last.withheld_as(entry.pid, entry.sequence_nr) is not FindingKind.PARKED
        )
