"""Gather what the poller's records show about a row that has none.

The poller sends rows in the order of their positions, and Kafka deletes a partition from its start.
So a row without a record is unsent if its record would lie after one that is still there.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from typing import NamedTuple

from bridge.core.compare.answer import Answer
from bridge.core.compare.order import is_later
from bridge.kafka.client.offsets import PartitionId
from bridge.ops.cut_over.outcome import RowOutcome
from bridge.ops.cut_over.rows import last_of_key
from bridge.reconcile.index import Index, Pairing, RecordState, RowEntry
from bridge.reconcile.matchers.content import IS_FOREIGN, NO_TIME, is_written_after
from bridge.reconcile.verdict import EventVerdict, TopicEvidence, verdict_of

__all__ = ["PollerEvidence", "TopicCounts"]

# An anchor ties a record to a position in the table. Only a row with a content of its own is
# certain to have its own record. Without the plus, SQLite would not index the anchors.
_ANCHORED = f"""
records LEFT JOIN (SELECT record, position FROM rows WHERE content IS NOT NULL
                   GROUP BY topic, content HAVING count(*) = 1) ON record = +records.rowid
WHERE {IS_FOREIGN}
"""
# A stray equals no row: that was deleted or changed, or the configuration gives it another shape,
# or it is another service's. The poller has sent the next anchor in its partition after it.
_FIND_STRAYS = f"""
CREATE TABLE strays AS
SELECT topic, pid AS key, count(*) AS records, max(time_ms) AS sent_ms,
       CASE WHEN count(next_position) = count(*) THEN max(next_position) END AS before_position
FROM (SELECT topic, pid, time_ms, content,
             min(position) OVER (PARTITION BY topic, partition ORDER BY offset DESC) next_position
      FROM {_ANCHORED}) AS r
WHERE NOT EXISTS (SELECT 1 FROM rows WHERE (rows.topic, rows.content) = (r.topic, r.content))
GROUP BY topic, pid
"""
_STRAYS = """
SELECT before_position, sent_ms FROM strays WHERE topic = ?1 AND key = ?2
UNION ALL SELECT before_position, sent_ms FROM strays WHERE topic = ?1 AND key IS NULL
"""
_PARTITIONS = f"SELECT topic, partition, min(position), min(time_ms) FROM {_ANCHORED} GROUP BY 1, 2"
_LAST_POSITION = "SELECT max(position) FROM rows WHERE record IS NOT NULL"
_PLACED = """
SELECT rows.topic FROM rows JOIN records ON records.rowid = record GROUP BY rows.topic
HAVING NOT max(records.pid IS NULL OR records.partition IS NOT rows.partition)
"""
_TOPIC_COUNTS = f"""
SELECT topic, count(*), sum(state = {RecordState.TAKEN:d}),
       (SELECT coalesce(sum(records), 0) FROM strays WHERE strays.topic = r.topic), max(time_ms)
FROM records AS r WHERE {IS_FOREIGN} GROUP BY topic
"""


class TopicCounts(NamedTuple):
    """The records of other producers in a topic.

    Attributes:
        matched, strays: those that a row has, and those that equal no row.
    """

    records: int = 0
    matched: int = 0
    strays: int = 0
    last_sent_ms: int | None = None


class _Truncation(NamedTuple):
    """A partition whose first records were deleted.

    Attributes:
        first_position: of the first row that certainly has a record in it.
        deleted_until_ms: the deleted records were sent before this time.
        is_presumed: only the present ``retention.ms`` gives that time, and it may have been raised.
    """

    first_position: int | None
    deleted_until_ms: int | None
    is_presumed: bool = False


class PollerEvidence:
    """A `ProducerEvidence`, from an index whose rows were matched by their content.

    Args:
        truncated: see `CutOverPlan._truncated`.
        compacted: the compacted topics.
        ignores_strays: records that equal no row are another service's.

    Attributes:
        counts: of each topic that has records.
        without_record: by topic, the rows that have none, although the poller ran after them.
        skipped_topics: the topics of the rows that the poller has skipped.
        likely_waiting: the rows whose records may have expired, but that follow the last record.
    """

    def __init__(
        self,
        index: Index,
        truncated: Mapping[PartitionId, int | None],
        compacted: Collection[str],
        *,
        ignores_strays: bool = False,
    ) -> None:
        self._index = index
        self._compacted = compacted
        self._ignores_strays = ignores_strays
        index.sort("rows", "topic, content")
        index.execute(_FIND_STRAYS)
        index.sort("strays", "topic, key")
        [(self._last_position,)] = index.select(_LAST_POSITION)
        # Only matched records show that the poller picks the relay's partitions.
        self._placed = {topic for (topic,) in index.select(_PLACED)}
        self._truncations = _truncations(index, truncated)
        self.counts = {topic: TopicCounts(*rest) for topic, *rest in index.select(_TOPIC_COUNTS)}
        self.without_record = Counter[str]()
        self.skipped_topics: set[str] = set()
        self.likely_waiting = 0

    def of(self, row: RowEntry) -> TopicEvidence:
        evidence = TopicEvidence(may_have_expired=self._may_have_expired(row))
        if row.topic in self._compacted:
            evidence = self._after_compaction(row, evidence)
        if row.pairing == Pairing.UNKNOWN:
            return evidence._replace(has_record=Answer.UNKNOWN)
        if row.is_resumed:
            return evidence

        if not is_written_after(row, self.counts.get(row.topic, TopicCounts()).last_sent_ms):
            self.without_record[row.topic] += 1
        if verdict_of(evidence) is not EventVerdict.MISSING:
            return evidence
        if self._may_be_stray(row):
            return evidence._replace(has_record=Answer.UNKNOWN)
        if _is_ordered(row) and self._is_overtaken(row):
            self.skipped_topics.add(row.topic)
        return evidence

    def refine(self, row: RowEntry, outcome: RowOutcome) -> RowOutcome:
        """A missing row was skipped if the poller has sent a later one, and else it waits."""
        if not _is_ordered(row) or self._last_position is None:
            return outcome
        if outcome is RowOutcome.EXPIRED and row.topic not in self._compacted:
            self.likely_waiting += row.position > self._last_position
        is_skipped = outcome is RowOutcome.MISSING and self._is_overtaken(row)
        return RowOutcome.OVERTAKEN if is_skipped else outcome

    def _is_overtaken(self, row: RowEntry) -> bool:
        return self._last_position is not None and row.position < self._last_position

    def _after_compaction(self, row: RowEntry, evidence: TopicEvidence) -> TopicEvidence:
        """Compaction hides a key's records in two ways.

        It removes a tombstone at last, so the key has no record. And it keeps only the last of
        several equal records, which the first of their rows has taken.
        """
        hiding = "is_tombstone AND predates_init"
        if last_sent := last_of_key(self._index, row, "record IS NOT NULL OR is_resumed"):
            hiding = f"pairing = {Pairing.OTHER:d}"
            evidence = evidence._replace(is_newer=is_later(row.order, last_sent.order))
        last_hidden = last_of_key(self._index, row, hiding, by="position")
        if last_hidden and row.position <= last_hidden.position:
            return evidence._replace(may_have_expired=True)
        return evidence

    def _may_have_expired(self, row: RowEntry) -> bool:
        possible = [
            truncation
            for partition, truncation in self._truncations[row.topic].items()
            if partition == row.partition or row.topic not in self._placed
        ]
        # The earlier rows may have taken this row's record, because theirs were deleted.
        if possible and row.pairing == Pairing.OTHER:
            return True

        # The poller is stopped before `bridge init`, so a later row has no record that is gone.
        if not row.predates_init:
            return False
        if self._is_overtaken(row) and any(truncation.is_presumed for truncation in possible):
            return True  # few rows are really skipped
        return not all(_would_be_retained(row, truncation) for truncation in possible)

    def _may_be_stray(self, row: RowEntry) -> bool:
        # In a compacted topic, even another service's record may be a key's newer state.
        if self._ignores_strays and row.topic not in self._compacted:
            return False
        for before_position, sent_ms in self._index.select(_STRAYS, row.topic, row.key):
            is_too_early = before_position is not None and before_position < row.position
            if not is_too_early and not is_written_after(row, sent_ms):
                return True
        return False


def _truncations(
    index: Index, truncated: Mapping[PartitionId, int | None]
) -> Mapping[str, Mapping[int, _Truncation]]:
    retained = {(topic, partition): first for topic, partition, *first in index.select(_PARTITIONS)}
    found = defaultdict[str, dict[int, _Truncation]](dict)
    for (topic, partition), expired_until_ms in truncated.items():
        # retention.bytes leaves the newest segment, so only retention.ms empties a partition.
        truncation = _Truncation(None, expired_until_ms, is_presumed=True)
        if (topic, partition) in retained:
            position, sent_ms = retained[topic, partition]
            truncation = _Truncation(position, None if sent_ms == NO_TIME else sent_ms)
        found[topic][partition] = truncation
    return found


def _is_ordered(row: RowEntry) -> bool:
    """Return whether its position means anything. Without ids or times, the table has no order."""
    return row.time_ms is not None or row.rising_id is not None


def _would_be_retained(row: RowEntry, truncation: _Truncation) -> bool:
    first = truncation.first_position
    follows_first = _is_ordered(row) and first is not None and row.position > first
    return follows_first or is_written_after(row, truncation.deleted_until_ms)
