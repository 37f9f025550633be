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
(:mod:`bridge.reconcile.verification.absences`).
"""

import random
from collections.abc import Container
from contextlib import closing
from functools import cache

from bridge.admin.context import JournalContext
from bridge.admin.losses import known_losses
from bridge.admin.progress import ProgressCallback, no_progress, with_progress
from bridge.config import Config
from bridge.core.model.partitioners import java_hash
from bridge.core.model.rows import persistence_id_bytes
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.reconcile.index import NO_TOPIC, EventInTopic, Index, Origin, RowEntry
from bridge.reconcile.later_records import read_journal_records
from bridge.reconcile.loading import IndexLoader
from bridge.reconcile.placement import Placement
from bridge.reconcile.retention import Retention
from bridge.reconcile.topics import journal_topics
from bridge.reconcile.verification.absences import Absences
from bridge.reconcile.verification.captured_offsets import (
    CapturedOffsets,
    capture_offsets,
    open_at_capture,
)
from bridge.reconcile.verification.comparison import Comparison, VerifyFinding
from bridge.reconcile.verification.deletions import add_unpublished_deletions
from bridge.reconcile.verification.filling import (
    SelectedRecords,
    add_source_rows,
    drop_incomparable_rows,
)
from bridge.reconcile.verification.numbering import number_rows
from bridge.reconcile.verification.receipts import require_clean_up, write_receipts
from bridge.reconcile.verification.report import FindingKind, Report, example_of
from bridge.reconcile.verification.selected_rows import selected_rows
from bridge.reconcile.verification.selection import Selection, bucket_count

__all__ = ["compare", "verify"]

_MAY_BE_NEW = (
    "it may be a new event with a reused id, which `bridge cursors reanchor --if-unknown` decides"
)
_CORRECTABLE = (FindingKind.CHANGED, FindingKind.MISSING, FindingKind.UNEXPECTED)


def verify(
    config: Config,
    journal: str,
    brokers: Brokers | None = None,
    sample: float = 1.0,
    progress: ProgressCallback = no_progress,
    *,
    keys_only: bool = False,
    with_receipts: bool = False,
    is_reanchored: bool = False,
) -> Report:
    """Compare a journal with its topics: keys, order, payloads, types and times.

    Args:
        brokers: overrides the configured brokers.
        sample: the fraction of entities, in (0, 1]. Each call picks a random bucket.
        keys_only: do not compare payloads, types and times.
        with_receipts: let the clean-up delete the rows whose records it finds.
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
    if with_receipts:
        require_clean_up(context)
    compare(
        context,
        captured,
        selection,
        report,
        progress,
        with_receipts=with_receipts,
        is_reanchored=is_reanchored,
    )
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
    *,
    with_receipts: bool = False,
    is_reanchored: bool = False,
) -> None:
    """Compare the whole history of the selected entities, and add the findings to `report`.

    Args:
        captured: Kafka's state, captured just now.
        never_expired: events that are missing if they have no record, whatever retention deleted.
        with_receipts, is_reanchored: see `verify`.

    Raises:
        BridgeError: the database or the brokers cannot be read.
    """
    contents = not report.keys_only

    def add_records(upto: CapturedOffsets, done: CapturedOffsets | None) -> Retention:
        placement = Placement(context, upto.partitions, upto.grown)
        spans = _selected_spans(upto, placement, selection)
        selected = SelectedRecords(report, upto, selection)
        records = read_journal_records(
            context,
            upto.cut_over,
            done.above(spans) if done else spans,
            wants=selected.wants if placement.keys_are_ids and not selection.everything else None,
            progress=progress,
            parts=contents or by_event_id,
            id_header=loader.id_header if by_event_id else None,
        )
        selected.add(index, records)
        return Retention(context.brokers.settings, spans, placement, upto.cut_over)

    @cache
    def add_later() -> None:
        """Add the records above the captured high watermarks."""
        known = captured.partitions.keys()
        spans = context.whole_topics({*known, *journal_topics(context, known)})
        loader.add_topics(captured.above(spans), captured.cut_over, Origin.LATER)

    with Index() as index:
        loader = IndexLoader(context, index)
        by_event_id = loader.by_event_id
        add_dead_letters = cache(loader.add_dead_letters)
        retention, done = add_records(captured, None), captured
        captured, source = open_at_capture(context, done, contents=contents)
        with closing(source):
            if captured is not done:
                retention = add_records(captured, done)
            loader.add_cut_over(captured.cut_over)
            rows = selected_rows(source, selection, can_look_up=not by_event_id)
            total = captured.taken // max(selection.buckets, 1)
            rows = with_progress(rows, progress, "reading the journal", total)
            add_source_rows(context, index, report, rows, by_event_id, with_receipts=with_receipts)
            if by_event_id:
                number_rows(index, loader, captured, add_later)
            progress("comparing", 0, 0)
            drop_incomparable_rows(index, report, captured)

            absences = Absences(context, index, retention, add_later, never_expired, by_event_id)
            comparison = Comparison(report, index, captured, absences)
            for finding in comparison.findings(None if by_event_id else source):
                kind, detail = finding.kind, finding.detail
                if source.has_outbox and kind in _CORRECTABLE:
                    add_dead_letters()
                    kind = FindingKind.CORRECTED if _was_released(index, finding) else kind
                if finding.row and finding.row.is_uncertain:
                    detail = f"{detail}; {_MAY_BE_NEW}"
                report.add(kind, example_of(finding.entry, detail))
                if with_receipts:
                    _note_proof(index, finding, report, is_reanchored=is_reanchored)
            if with_receipts and contents:
                write_receipts(context, index, source)

    # A row may lack the stand-in id under which its event was parked or discarded.
    for kind, pid, number in captured.stand_ins():
        if selection.holds(key := persistence_id_bytes(pid)):
            report.add(kind, example_of(RowEntry(NO_TOPIC, key, number)))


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


def _was_released(index: Index, finding: VerifyFinding) -> bool:
    """Return whether an event was once parked, so that its outbox copy may have been edited."""
    index.sort("records", "pid, sequence_nr")
    event = finding.entry.pid, finding.entry.sequence_nr
    return all(
        index.has("records", "pid = ? AND sequence_nr = ? AND origin = ?", *event, origin)
        for origin in (Origin.DEAD_LETTER, Origin.TOPIC)
    )


def _note_proof(
    index: Index, finding: VerifyFinding, report: Report, *, is_reanchored: bool
) -> None:
    """Let the clean-up delete a row that is published, although no record equals it."""
    kind, row = finding.kind, finding.row
    if kind is FindingKind.SUPERSEDED or (kind is FindingKind.UNKNOWN_ORDER and is_reanchored):
        index.update(finding.entry, is_proven=True)
    elif kind is FindingKind.UNKNOWN_ORDER:
        report.unproven += 1
    elif row is not None and row.id_text is not None and not row.is_uncertain:
        index.update(row, is_proven=True)  # its event id shows that it was only rewritten
