"""Gather what the connector's records show about an event that has none.

Two facts decide. The connector fills each partition in commit order, without gaps. And `bridge
init` waits for all writers, so every event before it was committed before every event after it.

Other services may write to the same topics. A record whose id is no event of the journal is one of
theirs, or of a row that was deleted before `bridge init`.
"""

from collections.abc import Collection, Mapping
from typing import NamedTuple

from bridge.core.compare.answer import Answer
from bridge.kafka.client.offsets import PartitionId
from bridge.ops.cut_over.outcome import RowOutcome
from bridge.ops.cut_over.rows import last_of_key
from bridge.reconcile.index import Index, Origin, Pairing, RowEntry
from bridge.reconcile.matchers.content import IS_FOREIGN
from bridge.reconcile.verdict import TopicEvidence

__all__ = ["ConnectorEvidence", "PartitionEvidence", "partition_evidence"]

_PARTITIONS = f"""
SELECT r.topic, r.partition,
       count(r.event_id), count(r.event_id) - count(e.rowid), count(*) - count(r.event_id),
       max(e.predates_init), max(CASE WHEN NOT e.predates_init THEN e.rowid END),
       coalesce(max(CASE WHEN e.rowid IS NOT NULL THEN offset END), -1),
       max(CASE WHEN e.rowid IS NULL THEN offset END)
         > min(CASE WHEN NOT e.predates_init THEN offset END),
       max(r.event_id IS NOT NULL AND e.rowid IS NULL AND r.pid IN (SELECT key FROM rows))
FROM records AS r LEFT JOIN rows AS e ON (e.foreign_id, e.topic) = (r.event_id, r.topic)
WHERE {IS_FOREIGN} GROUP BY r.topic, r.partition
"""


class PartitionEvidence(NamedTuple):
    """The retained records in a partition that the journal's relay did not write.

    Attributes:
        records: those with an event id.
        without_row: those whose id is no event of the journal.
        has_old: a record is of an event from before `bridge init`.
        last_new: the highest `RowEntry.rowid` among the others; None if there is none.
        without_id: the other records.
        last_offset: of the records that have a row; -1 if there is none.
    """

    records: int = 0
    without_row: int = 0
    has_old: bool = False
    last_new: int | None = None
    without_id: int = 0
    last_offset: int = -1


def partition_evidence(index: Index) -> dict[PartitionId, PartitionEvidence]:
    """Describe the partitions that hold records of other producers.

    A record without a row counts as an old one of the connector only if it has the key of an event,
    and nothing shows that another service writes to its topic.
    """
    index.sort("rows", "foreign_id, topic")
    rows = list(index.select(_PARTITIONS))
    # The connector writes in commit order, and every event since `bridge init` has a row.
    shared = {topic for topic, _, _, _, no_id, *_, after_new, _ in rows if no_id or after_new}
    found = {}
    for topic, partition, records, no_row, no_id, old, new, last, _, has_own_key in rows:
        has_old = bool(old or (has_own_key and topic not in shared))
        found[topic, partition] = PartitionEvidence(records, no_row, has_old, new, no_id, last)
    return found


class ConnectorEvidence:
    """A `ProducerEvidence`.

    Args:
        partitions: all that exist, also the empty ones.
        truncated: see `CutOverPlan._truncated`.
        compacted: the compacted topics that exist.
        past_init: see `Choices`.

    Attributes:
        behind: the partitions that may lack events which only the connector can publish.
    """

    def __init__(
        self,
        index: Index,
        partitions: Mapping[PartitionId, PartitionEvidence],
        truncated: Mapping[PartitionId, int | None],
        compacted: Collection[str],
        *,
        past_init: bool,
    ) -> None:
        self._index = index
        self._partitions = partitions
        self._truncated = truncated
        self._truncated_topics = {topic for topic, _ in truncated}
        self._compacted = compacted
        without_new = {at for at, found in partitions.items() if found.last_new is None}
        self._before_init = set[PartitionId]() if past_init else without_new

        # If the application keeps its rows, the relay can publish whatever the connector has not.
        has_records = any(found.records for found in partitions.values())
        keeps_rows = has_records and not any(found.without_row for found in partitions.values())
        self.behind = set[PartitionId]() if keeps_rows else set(self._before_init)

    def of(self, row: RowEntry) -> TopicEvidence:
        return TopicEvidence(
            has_record=Answer.UNKNOWN if row.pairing == Pairing.UNKNOWN else Answer.NO,
            is_newer=Answer.of(not self._is_superseded(row)),
            may_have_expired=self._may_have_expired(row),
        )

    def refine(self, row: RowEntry, outcome: RowOutcome) -> RowOutcome:
        """An old event needs no decision: the connector has passed it, or must run again."""
        if outcome is RowOutcome.EXPIRED and row.predates_init:
            outcome = RowOutcome.BEFORE_START
        if outcome is RowOutcome.BEFORE_START and _partition(row) in self._before_init:
            self.behind.add(_partition(row))
        return outcome

    def _is_superseded(self, row: RowEntry) -> bool:
        if row.topic not in self._compacted:
            return False

        # If consumers cannot know a key, they need nothing up to its last tombstone.
        tombstone = last_of_key(self._index, row, "is_tombstone")
        if tombstone and not self._may_have_state(row):
            return (row.rowid or 0) <= (tombstone.rowid or 0)

        published = last_of_key(self._index, row, "record IS NOT NULL")
        return published is not None and (row.rowid or 0) <= (published.rowid or 0)

    def _may_have_state(self, row: RowEntry) -> bool:
        """Return whether any producer has a record of the key, or one may have expired."""
        return (
            row.topic in self._truncated_topics
            or self._index.has_key(row.topic, row.key or b"", Origin.FOREIGN)
            or self._index.has_key(row.topic, row.pid, Origin.TOPIC)
        )

    def _may_have_expired(self, row: RowEntry) -> bool:
        # An old record may have been in another partition, if partitions were added since.
        if row.predates_init:
            return row.topic in self._truncated_topics or row.topic in self._compacted
        if (at := _partition(row)) not in self._truncated:
            return False

        # Its record would lie after one that is still there.
        found = self._partitions[at]
        if found.has_old or (found.last_new is not None and (row.rowid or 0) > found.last_new):
            return False

        # retention.bytes leaves the newest segment, so only retention.ms empties a partition.
        expired_until_ms = self._truncated[at]
        if found.records or found.without_id or expired_until_ms is None:
            return True
        return (row.time_ms or 0) <= expired_until_ms


def _partition(row: RowEntry) -> PartitionId:
    return row.topic, row.partition or 0
