"""Decides which missing events the application has deleted, and whether that is a loss.

Event-sourced applications take a snapshot, delete the events before it, and record the sequence
number up to which they have deleted. If that number is above an entity's published head, the head
moves past the missing events without a record. Two rules apply (decision 153):

1. Events that were deleted before `bridge init` are no loss. Until the shard has moved every head
   past them, its position has no *baseline*. Every other deleted event is reported.
2. A change feed keeps deleted events. So the head waits until the feed has delivered everything
   that was written before the deletion became known.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.pending_holes import PendingHoles
from bridge.core.watermark.requests import Deletion, EventRange
from bridge.core.watermark.scan import ScanTime

__all__ = ["NO_DELETIONS", "DeletedEvents", "KnownDeletions", "deleted_before_start"]


@dataclass(frozen=True, slots=True)
class KnownDeletions:
    """The deletions of some entities. Times are on the monotonic clock.

    Attributes:
        read_ms: when they were read. The deleted events were written before.
        delivered_ms: reads return every event that was written before this time and that the
            store's stream still has, even if it is deleted.
    """

    by_entity: Mapping[str, Deletion]
    read_ms: float
    delivered_ms: float

    def deleted_to(self, persistence_id: str) -> int:
        """Return the sequence number up to which an entity's events are deleted; 0 if none is."""
        deletion = self.by_entity.get(persistence_id)
        return 0 if deletion is None else deletion.to


NO_DELETIONS = KnownDeletions({}, 0, math.inf)


def deleted_before_start(deletion: Deletion, head: PublishedHead, *, has_baseline: bool) -> int:
    """Return the sequence number up to which an entity's deleted events are no loss.

    If `bridge init` has noted nothing, as in 1.0.0, the relay's first sweep takes its place. A note
    above the present deletion is from before a restore, and the store has those events again.
    """
    if has_baseline or head.last:
        return 0
    return deletion.to if deletion.at_init is None else min(deletion.at_init, deletion.to)


class DeletedEvents:
    """Moves heads past deleted events, and collects these moves for the next page.

    Attributes:
        heads: the new head of each entity.
        lost: the events among them that count as lost.
        undated: the entities whose deleted events were passed as no loss, although `bridge init`
            has left no note that shows when they were deleted.
    """

    def __init__(self, pending_holes: PendingHoles) -> None:
        self._pending_holes = pending_holes
        self.heads: dict[str, PublishedHead] = {}
        self.lost: list[EventRange] = []
        self.undated: list[str] = []

    def drain(self) -> tuple[Mapping[str, PublishedHead], Sequence[EventRange]]:
        """Return `heads` and `lost`, and start again with none."""
        heads, lost = self.heads, self.lost
        self.heads, self.lost = {}, []
        return heads, lost

    def skip_before_init(
        self,
        ranges: Sequence[EventRange],
        heads: Mapping[str, PublishedHead],
        deletions: KnownDeletions,
        scan_time: ScanTime,
    ) -> tuple[Sequence[EventRange], Mapping[str, PublishedHead]]:
        """Return the ranges and the heads without the events that `bridge init` found deleted.

        No feed has them, and they are not even read: a store fits its queries to the width of the
        ranges, so each long history would take a query of its own.
        """
        moved, remaining = dict(heads), []
        for pid, first, last in ranges:
            deletion = deletions.by_entity.get(pid)
            skipped = 0
            if deletion is not None and deletion.at_init is not None and deletion.is_recorded:
                skipped = deleted_before_start(
                    deletion, heads[pid], has_baseline=scan_time.has_baseline
                )
            if skipped:
                moved[pid] = self.heads[pid] = PublishedHead(skipped)
            if skipped < last:
                remaining.append(EventRange(pid, max(first, skipped + 1), last))
        return remaining, moved

    def pass_missing(
        self,
        persistence_id: str,
        head: PublishedHead,
        rows: Sequence[JournalRow],
        last: int,
        deletions: KnownDeletions,
        scan_time: ScanTime,
    ) -> PublishedHead:
        """Return the head after the deleted events that directly follow it, unless they must wait.

        Args:
            rows: the entity's events that a read up to sequence number `last` has found.
        """
        deletion = deletions.by_entity.get(persistence_id)
        if deletion is None:
            return head
        following = next((row for row in rows if not head.took(row.sequence_nr)), None)
        missing_to = last if following is None else following.sequence_nr - 1
        first, deleted_to = head.last + 1, min(deletion.to, missing_to)
        if deleted_to < first:
            return head
        # Each of these shows that the deleted events were written by then.
        written_by_ms = min(
            deletions.read_ms,
            self._pending_holes.missing_since_ms(persistence_id, (first, deleted_to)),
            math.inf if following is None else scan_time.monotonic_ms_at(following.timestamp_ms),
        )
        if written_by_ms > min(scan_time.delivered_ms, deletions.delivered_ms):
            return head
        excused_to = deleted_before_start(deletion, head, has_baseline=scan_time.has_baseline)
        if deleted_to > excused_to:
            self.lost.append(EventRange(persistence_id, max(first, excused_to + 1), deleted_to))
        if excused_to and deletion.at_init is None:
            self.undated.append(persistence_id)
        self.heads[persistence_id] = head.deleted_to(deleted_to)
        return self.heads[persistence_id]
