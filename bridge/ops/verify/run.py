"""The comparison of one journal with its topics, from cursor to report.

It may run beside relay and writers, which go on meanwhile. What it looks at, in this order, makes
that sound:

1. The cursor. All that it says is published was committed before this moment.
   Beside it, which events are parked or were discarded: one that is released later is then in its
   topic below the ends that come next.
2. The ends of the topics, open transactions included. Those records lie below them; they are read
   up to the ends, waiting for transactions that have not ended there. So a row that the cursor
   calls published and that has no record is missing, without a doubt.
3. One snapshot of the journal. Whatever is in the topics was visible in the journal before it was
   published, so a record without a row is a fault (or its row was deleted by its owner). Rows that
   came, or were published, since step 1 are behind the cursor: they may have records or not.
   (A log also gives commits that still wait for a standby; until then they look like faults.)
   Where the outbox was purged the journal does not say which those are, only that they are
   published. One that has no record is looked for behind the ends of step 2.

All of this holds for each entity by itself. So it holds for a selection of them, too, as long as
the whole history of each is compared: all its rows, and its partitions from their beginnings.
"""

import random
from collections.abc import Iterator
from functools import partial
from itertools import chain

from bridge.config import Config
from bridge.kafka.admin.topics import dead_letter_topic_name
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.kafka.factory import topic_names
from bridge.ops.verify.captured_offsets import CapturedOffsets, capture_offsets
from bridge.ops.verify.comparison import Comparison, VerifyFinding
from bridge.ops.verify.dead_letters import DeadLetters
from bridge.ops.verify.progress import ProgressCallback, no_progress, with_progress
from bridge.ops.verify.report import FindingKind, Report
from bridge.ops.verify.selected_rows import selected_rows
from bridge.ops.verify.selection import Selection, bucket_count
from bridge.ops.verify.sources import open_source
from bridge.ops.verify.spill import Spill
from bridge.ops.verify.topics import TopicRecord, read_offset_ranges, read_records

__all__ = ["compare", "verify"]


def verify(
    config: Config,
    journal: str,
    brokers: Brokers | None = None,
    sample: float = 1.0,
    meter: ProgressCallback = no_progress,
    *,
    keys_only: bool = False,
) -> Report:
    """Compare a journal with its topics: keys, order, payloads, types and times.

    Args:
        brokers: in place of the configured ones.
        sample: which share of the entities, above 0, at most 1; each call draws another one.
        keys_only: leave out payloads, types and times.
        meter: is told how far it is.

    Raises:
        BridgeError: database or brokers cannot be read.
    """
    brokers = brokers or brokers_of(config)
    moment = capture_offsets(config, journal, brokers)
    shares = bucket_count(sample, moment.partitions.values())
    report = Report(journal, shares=shares, keys_only=keys_only)
    selection = Selection(random.randrange(shares), shares)
    compare(config, brokers, moment, selection, report, meter)
    return report


def compare(
    config: Config,
    brokers: Brokers,
    moment: CapturedOffsets,
    selection: Selection,
    report: Report,
    meter: ProgressCallback = no_progress,
) -> None:
    """Compare the whole history of the selected entities, and add what is found to the report.

    Args:
        moment: has just been looked at.
        meter: is told how far it is.

    Raises:
        BridgeError: database or brokers cannot be read.
    """
    spans = {
        (topic, partition): moment.spans[topic, partition]
        for topic, count in moment.partitions.items()
        for partition in selection.partitions(count)
    }
    names = topic_names(config, report.journal)
    contents, letters = not report.keys_only, dead_letter_topic_name(config.app, report.journal)
    with Spill() as spill, DeadLetters(brokers, letters) as dead_letters:
        comparison = Comparison(report, spill, moment, selection)
        wants = None if selection.everything else comparison.wants
        records = read_records(brokers.settings, spans, wants, meter, parts=contents)
        spill.add_found(comparison.found(records))
        source = open_source(config, report.journal, moment.cursor, contents=contents)
        try:
            of = moment.taken // max(selection.shares, 1)
            rows = with_progress(selected_rows(source, selection), meter, "reading the journal", of)
            spill.add_expected(comparison.expected(rows, names, config.relay.max_tags))
            later = partial(_records_since, brokers, moment)
            findings = comparison.findings(source, meter)
            for finding in chain(findings, comparison.missing(later), comparison.stand_ins()):
                corrected = source.has_outbox and _is_corrected(finding, dead_letters, spill)
                kind = FindingKind.CORRECTED if corrected else finding.kind
                report.add(kind, comparison.example(finding))
        finally:
            source.close()


def _is_corrected(finding: VerifyFinding, dead_letters: DeadLetters, spill: Spill) -> bool:
    """Return whether a release explains it: the copy may have had other content or other tags."""
    key = finding.entry[1:3]
    return (
        finding.kind in (FindingKind.CHANGED, FindingKind.MISSING, FindingKind.UNEXPECTED)
        and dead_letters.has(*key)
        and spill.has_record(*key)
    )


def _records_since(brokers: Brokers, moment: CapturedOffsets) -> Iterator[TopicRecord]:
    """What has come to the topics since the moment."""
    spans = read_offset_ranges(brokers.settings, moment.partitions)
    since = {at: (max(first, moment.spans[at][1]), end) for at, (first, end) in spans.items()}
    return read_records(brokers.settings, since, parts=True)
