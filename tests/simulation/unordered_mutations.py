"""Deliberate faults of the `watermark` ordering; see `tests.simulation.all_mutations`."""

from contextlib import AbstractContextManager
from typing import Any
from unittest.mock import patch

from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.published_head import PublishedHead
from bridge.core.watermark import deletions
from bridge.core.watermark.contiguous import ReadyEvent
from bridge.core.watermark.feed_scan import FeedScan
from bridge.core.watermark.scan import Scan, ScanResult
from bridge.core.watermark.sweep import Sweep
from bridge.journals.watermark.journal import WatermarkJournal
from bridge.records.published_heads import HeadRecords
from tests.simulation.mutation import Mutation

__all__ = ["UNORDERED_MUTATIONS"]

_UNORDERED = {"ordering": "watermark", "projections": 0, "shards": 0}
_DELETING = _UNORDERED | {"faults": frozenset({"snapshots", "crash"})}


def _heads_not_committed() -> AbstractContextManager[object]:
    return patch.object(HeadRecords, "after", lambda records, steps: ())  # noqa: ARG005


def _heads_kept() -> AbstractContextManager[object]:
    """Keep uncommitted heads after a producer failure, as if they were published."""
    attach = WatermarkJournal.attach

    def keeping(journal: Any, cursor: Any) -> Any:
        before = journal._watermark
        attached = attach(journal, cursor)
        if before is not None:
            journal._watermark._collector.ahead = before._collector.ahead
        return attached

    return patch.object(WatermarkJournal, "attach", keeping)


def _no_sweep() -> AbstractContextManager[object]:
    def scan(_: Sweep, position: Any, __: Any) -> Scan:
        yield from ()
        return ScanResult(position)

    return patch.object(Sweep, "scan", scan)


def _part_of_a_page_not_counted() -> AbstractContextManager[object]:
    return patch.object(WatermarkPosition, "after_row", lambda position, _: position)


def _feed_believed() -> AbstractContextManager[object]:
    """Publish every event of the feed, even if the index or a sweep has found it before."""

    def take(_: FeedScan, rows: Any, __: Any) -> Any:
        yield from ()
        return [ReadyEvent(0, row, PublishedHead(row.sequence_nr), False, None) for row in rows], []

    return patch.object(FeedScan, "_take", take)


def _deletions_not_counted() -> AbstractContextManager[object]:
    """Take every deletion for one from before `bridge init`."""
    return patch.object(deletions, "deleted_before_start", lambda deletion, *_, **__: deletion.to)


def _deletions_before_init_counted() -> AbstractContextManager[object]:
    return patch.object(deletions, "deleted_before_start", lambda *_, **__: 0)


UNORDERED_MUTATIONS = (
    Mutation("deletions-not-counted", 50, _deletions_not_counted, world=_DELETING),
    Mutation("deletions-before-init-counted", 50, _deletions_before_init_counted, world=_DELETING),
    Mutation("published-heads-not-committed", 50, _heads_not_committed, world=_UNORDERED),
    Mutation("published-heads-kept-when-starting-over", 50, _heads_kept, world=_UNORDERED),
    Mutation("no-sweep-over-all-entities", 20, _no_sweep, world=_UNORDERED),
    Mutation("part-of-a-page-not-counted", 20, _part_of_a_page_not_counted, world=_UNORDERED),
    Mutation("feed-believed", 20, _feed_believed, world=_UNORDERED | {"ordering": "change_stream"}),
)
