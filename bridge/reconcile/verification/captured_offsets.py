"""Capture cursor, parked events and high watermarks, in the order that `verify` relies on."""

from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.partition_history import PartitionHistory
from bridge.core.model.partitioners import KeyHash, java_hash
from bridge.core.model.rows import persistence_id_text
from bridge.journals.ports.verify import VerifySource
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.reconcile.placement import grown_topics
from bridge.reconcile.sources import open_current_source, open_source
from bridge.reconcile.verification.report import FindingKind
from bridge.records.cut_over import CutOver
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_facts import TopicFacts
from bridge.retry import attempts

__all__ = ["CapturedOffsets", "capture_offsets", "open_at_capture"]

_APPEAR_S = 5.0
"""How long a topic in the cursor may be missing from a broker's metadata."""

_PAUSE_S = 0.05


@dataclass(frozen=True, slots=True)
class CapturedOffsets:
    """Kafka's state before records and rows are read; see :mod:`bridge.reconcile.verification.run`.

    Attributes:
        cursor: the cursor that lags most; every shard has published up to it.
        taken: the rows that the relays have read from the journal so far.
        parked: the parked, discarded and lost events.
        partitions: the partition count of every topic that may hold the journal's events.
        spans: the offset range of each partition, including open transactions.
        cut_over: the cut-over from Debezium, if there was one.
        grown: the history of each topic that has had fewer partitions.
        key_hash: that of the journal's partitioner.
    """

    cursor: Cursor | None
    taken: int
    parked: ParkedLedger
    partitions: Mapping[str, int]
    spans: OffsetRanges
    cut_over: CutOver | None
    grown: Mapping[str, PartitionHistory]
    key_hash: KeyHash = java_hash

    def above(self, spans: OffsetRanges) -> OffsetRanges:
        """Return the parts of later offset ranges that lie above these high watermarks."""
        return {
            at: (min(end, max(first, self.spans.get(at, (0, 0))[1])), end)
            for at, (first, end) in spans.items()
        }

    def is_lost(self, persistence_id: bytes, sequence_nr: int) -> bool:
        """Return whether re-anchoring recorded this event as lost from the journal."""
        pid = persistence_id.decode("utf-8", "backslashreplace")
        return self.parked.has_lost(pid, sequence_nr)

    def withheld_as(self, persistence_id: bytes, sequence_nr: int) -> FindingKind | None:
        """Return PARKED or DISCARDED if that explains why an event has no records, else None."""
        try:
            pid = persistence_id_text(persistence_id)
        except UnicodeDecodeError:
            return None  # a record key that is not a persistence id
        if self.parked.is_parked(pid, sequence_nr):
            return FindingKind.PARKED
        return FindingKind.DISCARDED if (pid, sequence_nr) in self.parked.discarded else None

    def stand_ins(self) -> Iterator[tuple[FindingKind, str, int]]:
        """Return the parked and discarded events that have a stand-in id."""
        for entity in self.parked.entities.values():
            pid = entity.persistence_id
            for first, last in entity.waiting if pid.startswith(STAND_IN_PREFIX) else ():
                yield from ((FindingKind.PARKED, pid, number) for number in range(first, last + 1))
        for pid, number in self.parked.discarded:
            if pid.startswith(STAND_IN_PREFIX):
                yield FindingKind.DISCARDED, pid, number


def capture_offsets(context: JournalContext) -> CapturedOffsets:
    """Read the state from Kafka, in the order of the attributes of `CapturedOffsets`."""
    cursors = [stored.cursor for stored in context.cursors()]
    cursor = furthest_behind(cursors)
    parked = context.ledger()
    names = context.names
    topics = _tag_topics(context, cursor)
    partitions = {name: topics[name].partitions for name in sorted(topics)}
    spans = context.offset_ranges(partitions)
    taken, cut_over = sum(cursor.rows for cursor in cursors), context.cut_over(parked.notes)
    grown = grown_topics(topics, cursors)
    return CapturedOffsets(
        cursor, taken, parked, partitions, spans, cut_over, grown, names.key_hash
    )


def open_at_capture(
    context: JournalContext, captured: CapturedOffsets, *, contents: bool
) -> tuple[CapturedOffsets, VerifySource]:
    """Take the journal's snapshot; capture again first if the log after the cursor is gone.

    With a new capture, the caller must also read the records that lie `above` the old one.
    """
    return open_current_source(
        context,
        captured,
        lambda: capture_offsets(context),
        lambda stored: stored.cursor,
        contents=contents,
    )


def _tag_topics(context: JournalContext, cursor: Cursor | None) -> Mapping[str, TopicFacts]:
    topics, names, internal = context.topics, context.names, f"{context.config.app}--"
    used = {t.name for t in cursor.topics} if cursor else set()
    for _ in attempts(_APPEAR_S, _PAUSE_S):  # a new topic does not reach every broker at once
        existing = topics.existing()
        if used.issubset(existing):
            break
    if names.is_known_by_use_alone:  # any topic of the cluster has a name that could be a tag
        if cursor is None:
            with closing(open_source(context, None)) as source:
                used = {topic for row in source.rows() for topic in names.of_tags(row.tags)}
        return topics.facts(name for name in used if not name.startswith(internal))
    return topics.facts(
        name for name in existing if names.may_be_tag_topic(name) and not name.startswith(internal)
    )
