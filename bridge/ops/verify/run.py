"""Compare one journal with its topics.

Relays and writers may keep running. The comparison is sound because it reads in this order:

1. The cursor: everything before it was committed to Kafka by now. With it, the parked and discarded
events: an event that is released before that read is below the offsets of step 2.
2. The high watermarks, which include open transactions. Records are read up to them, waiting for
those transactions to end. So a row before the cursor that has no record is certainly missing.
3. One snapshot of the journal. Every published event was visible in the journal first, so a record
without a row is a difference, unless the application deleted the row. Rows that were added or
published since step 1 are after the cursor, and may or may not have records. (A database log also
delivers commits that still wait for a standby; until they are visible they look like differences.)
For rows purged from the outbox, the journal shows only that they are published, not when. If such a
row has no record, the offsets above step 2's are searched.

If relays have released the log after the cursor by step 3, steps 1 and 2 are repeated. The records
that were added are then read after the snapshot, which still follows their high watermarks.

This holds for each entity separately. So it also holds for a selection of entities, provided that
all their rows are compared and their partitions are read from the start.

A row without a record is not a difference if a cut-over, compaction or retention explains it
(:mod:`bridge.ops.verify.absences`).
"""

import random
from collections.abc import Container, Iterator
from contextlib import closing, nullcontext
from dataclasses import replace
from functools import partial
from itertools import chain

from bridge.admin.context import JournalContext
from bridge.admin.losses import known_losses
from bridge.admin.progress import ProgressCallback, no_progress, with_progress
from bridge.config import Config
from bridge.core.model.partitioners import java_hash
from bridge.journals.ports.verify import VerifySource
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.ops.verify.absences import Absences, EventInTopic
from bridge.ops.verify.captured_offsets import CapturedOffsets, capture_offsets, open_at_capture
from bridge.ops.verify.compaction import Compaction
from bridge.ops.verify.comparison import Comparison, TopicInterner, VerifyFinding
from bridge.ops.verify.deletions import add_unpublished_deletions
from bridge.ops.verify.receipts import ReceiptWriter
from bridge.ops.verify.report import Example, FindingKind, Report
from bridge.ops.verify.selected_rows import selected_rows
from bridge.ops.verify.selection import Selection, bucket_count
from bridge.ops.verify.spill import Spill
from bridge.reconcile.later_records import read_journal_records
from bridge.reconcile.numbered_source import NumberedSource
from bridge.reconcile.placement import Placement
from bridge.reconcile.retention import Retention
from bridge.reconcile.temp_database import TempDatabase
from bridge.reconcile.topics import TopicRecord, read_records

__all__ = ["compare", "verify"]


_MAY_BE_NEW = (
    "it may be a new event with a reused id, which `bridge cursors reanchor --if-unknown` decides"
)
_LETTERS_TABLE = (
    "CREATE TABLE letters (pid BLOB, seq INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;"
)


class _DeadLetters(TempDatabase):
    """The event keys in a dead-letter topic, loaded on the first lookup.

    These events were once parked, so an operator may have corrected their outbox copies.
    """

    def __init__(self, context: JournalContext) -> None:
        super().__init__(_LETTERS_TABLE)
        self._context = context
        self._loaded = False

    def has(self, persistence_id: bytes, sequence_nr: int) -> bool:
        """Return whether the topic has a dead letter of this event."""
        if not self._loaded:
            self._load()
        key = (persistence_id, sequence_nr)
        return bool(self._rows("SELECT 1 FROM letters WHERE pid = ? AND seq = ?", key))

    def _load(self) -> None:
        settings = self._context.brokers.settings
        spans = self._context.whole_topics([self._context.dead_letter_topic])
        keys = ((letter.key, letter.sequence_nr) for letter in read_records(settings, spans))
        self._insert("INSERT OR IGNORE INTO letters VALUES (?, ?)", keys)
        self._loaded = True


def verify(
    config: Config,
    journal: str,
    brokers: Brokers | None = None,
    sample: float = 1.0,
    progress: ProgressCallback = no_progress,
    *,
    keys_only: bool = False,
    write_receipts: bool = False,
    is_reanchored: bool = False,
) -> Report:
    """Compare a journal with its topics: keys, order, payloads, types and times.

    Args:
        brokers: overrides the configured brokers.
        sample: the fraction of entities, in (0, 1]. Each call picks a random bucket.
        keys_only: do not compare payloads, types and times.
        write_receipts: let the clean-up delete the rows whose records it finds.
        is_reanchored: a re-anchor has just published each key's latest event.

    Raises:
        BridgeError: the database or the brokers cannot be read.
    """
    context = JournalContext(config, journal, brokers or brokers_of(config))
    context.require_current_format()
    captured = capture_offsets(context)
    buckets = bucket_count(sample, captured.partitions.values())
    report = Report(journal, buckets=buckets, keys_only=keys_only)
    selection = Selection(random.randrange(buckets), buckets)
    receipts = ReceiptWriter(context, is_reanchored=is_reanchored) if write_receipts else None
    with receipts or nullcontext():
        compare(context, captured, selection, report, progress, receipts=receipts)
    add_unpublished_deletions(context, selection, report)
    report.losses = known_losses(context, captured.parked)
    return report


def compare(
    context: JournalContext,
    captured: CapturedOffsets,
    selection: Selection,
    report: Report,
    progress: ProgressCallback = no_progress,
    never_expired: Container[EventInTopic] = (),
    receipts: ReceiptWriter | None = None,
) -> None:
    """Compare the whole history of the selected entities, and add the findings to `report`.

    Args:
        captured: Kafka's state, captured just now.
        never_expired: events that are missing if they have no record, whatever retention deleted.
        receipts: writes those of the rows that equal their records.

    Raises:
        BridgeError: the database or the brokers cannot be read.
    """
    layout, numbers = context.journal.effective_layout, TopicInterner()
    contents, max_tags = not report.keys_only, context.config.relay.max_tags

    def add_records(upto: CapturedOffsets, done: CapturedOffsets | None) -> Comparison:
        placement = Placement(context, upto.partitions, upto.grown)
        spans = _selected_spans(upto, placement, selection)
        absences = Absences(
            spill,
            Retention(context.brokers.settings, spans, placement, upto.cut_over),
            upto.cut_over,
            unnumbered=layout.sequence_nr is None,
            never_expired=never_expired,
            compaction=Compaction(context, spill, partial(_records_since, context, upto)),
        )
        on_same = receipts.add_record if receipts else None
        comparison = Comparison(
            report, spill, upto, selection, numbers, absences=absences, on_same=on_same
        )
        wants = comparison.wants if placement.keys_are_ids and not selection.everything else None
        records = read_journal_records(
            context,
            upto.cut_over,
            done.above(spans) if done else spans,
            wants=wants,
            progress=progress,
            parts=contents,
        )
        spill.add_found(comparison.found(records))
        return comparison

    with Spill() as spill, _DeadLetters(context) as dead_letters:
        comparison, done = add_records(captured, None), captured
        captured, source = open_at_capture(context, done, contents=contents)
        with closing(source):
            if captured is not done:
                comparison = add_records(captured, done)
            total = captured.taken // max(selection.buckets, 1)
            rows = with_progress(
                selected_rows(source, selection), progress, "reading the journal", total
            )
            if context.names.compacted:
                rows = spill.noting_rising_ids(rows)
            spill.add_expected(comparison.expected(rows, context.names, max_tags))
            later = partial(_records_since, context, captured)
            findings = comparison.findings(source, progress)
            for finding in chain(findings, comparison.missing(later), comparison.stand_ins()):
                corrected = source.has_outbox and _is_corrected(finding, dead_letters, spill)
                kind = FindingKind.CORRECTED if corrected else finding.kind
                example = comparison.example(finding)
                if isinstance(source, NumberedSource):
                    example = _by_event_id(_with_doubt(example, finding, source), source)
                report.add(kind, example)
                if receipts:
                    _note_proof(receipts, finding, example.topic, source, report)
            if receipts:
                receipts.write(source.rows())


def _selected_spans(
    captured: CapturedOffsets, placement: Placement, selection: Selection
) -> OffsetRanges:
    by_bucket = placement.keys_are_ids and captured.key_hash is java_hash
    return {
        (topic, partition): captured.spans[topic, partition]
        for topic in captured.partitions
        for count in placement.counts(topic)
        for partition in (selection.partitions(count) if by_bucket else range(count))
    }


def _is_corrected(finding: VerifyFinding, dead_letters: _DeadLetters, spill: Spill) -> bool:
    """Return whether a release explains the finding: its outbox copy may have been edited."""
    key = finding.entry.persistence_id, finding.entry.sequence_nr
    return (
        finding.kind in (FindingKind.CHANGED, FindingKind.MISSING, FindingKind.UNEXPECTED)
        and dead_letters.has(*key)
        and spill.has_record(*key)
    )


def _note_proof(
    receipts: ReceiptWriter,
    finding: VerifyFinding,
    topic: str | None,
    source: VerifySource,
    report: Report,
) -> None:
    """Let the clean-up delete a row that is published, although no record equals it."""
    if topic is None:
        return
    event = finding.entry.persistence_id, finding.entry.sequence_nr
    if finding.kind in (FindingKind.SUPERSEDED, FindingKind.UNKNOWN_ORDER):
        report.unproven += not receipts.add_superseded(topic, finding)
    is_changed = finding.kind is FindingKind.CHANGED
    if is_changed and isinstance(source, NumberedSource) and not source.is_uncertain(*event):
        receipts.add_record(topic, *event)


def _with_doubt(example: Example, finding: VerifyFinding, source: NumberedSource) -> Example:
    """Say so if a row that differs from a record may be another event with the same id."""
    event = finding.entry.persistence_id, finding.entry.sequence_nr
    if finding.kind is not FindingKind.CHANGED or not source.is_uncertain(*event):
        return example
    return replace(example, detail=f"{example.detail}; {_MAY_BE_NEW}")


def _by_event_id(example: Example, source: NumberedSource) -> Example:
    """Return a finding about a row without a number with its event id instead."""
    if (event_id := source.unnumbered_id(example.sequence_nr)) is None:
        return example
    detail = "; ".join(filter(None, [f"event id {event_id!r}", example.detail]))
    return replace(example, sequence_nr=None, detail=detail)


def _records_since(context: JournalContext, captured: CapturedOffsets) -> Iterator[TopicRecord]:
    """Read the records above the captured high watermarks."""
    spans = captured.above(context.offset_ranges(captured.partitions))
    own = context.source if captured.cut_over else None
    return read_records(context.brokers.settings, spans, parts=True, source=own)
