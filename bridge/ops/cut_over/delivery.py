"""Decide whether the connector has published an event that has no record. No I/O.

Two facts decide. The connector fills each partition in commit order, without gaps. And `bridge
init` waits for all writers, so every event before it was committed before every event after it.
"""

from dataclasses import dataclass
from enum import Enum, auto

from bridge.ops.cut_over.index import JournalEvent, PartitionEvidence

__all__ = ["Delivery", "PartitionState", "delivery_of"]


class Delivery(Enum):
    """The state of an event without a record."""

    PENDING = auto()
    """The connector has not published it."""
    PASSED = auto()
    """The connector has published later events; retention or `start: now` explains the rest."""
    BEHIND_INIT = auto()
    """It is from before `bridge init`, and the connector may have stopped before it."""
    UNKNOWN = auto()
    """It is from after `bridge init`, and retention may have deleted its record."""


@dataclass(frozen=True, slots=True)
class PartitionState:
    """A partition, as far as it shows the connector's progress.

    Attributes:
        truncated: its first records were deleted.
        topic_truncated: those of any partition of its topic were. Old records may have been in
            another one, if partitions were added since. A compacted topic counts as truncated.
        past_init: the connector has delivered everything from before `bridge init` to it.
        retained_from_ms: ``retention.ms`` has not deleted events after this time; None without it.
    """

    evidence: PartitionEvidence
    truncated: bool
    topic_truncated: bool
    past_init: bool
    retained_from_ms: int | None


def delivery_of(event: JournalEvent, partition: PartitionState, *, backfill: bool) -> Delivery:
    """Return the state of an event that has no record in its partition.

    Args:
        backfill: events from before `bridge init` belong in the topics.
    """
    records, _, has_old, last_new, without_id, _ = partition.evidence
    if event.before_init:
        if backfill and not partition.topic_truncated:
            return Delivery.PENDING
        return Delivery.PASSED if partition.past_init else Delivery.BEHIND_INIT
    if not partition.truncated or has_old:
        return Delivery.PENDING
    if last_new is not None and event.row_index > last_new:
        return Delivery.PENDING
    # retention.bytes leaves the newest segment, so only retention.ms empties a partition.
    retained_from_ms = partition.retained_from_ms
    is_empty = not (records or without_id)
    if is_empty and retained_from_ms is not None and event.time_ms > retained_from_ms:
        return Delivery.PENDING
    return Delivery.UNKNOWN
