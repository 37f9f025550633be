"""An on-disk join of the poller's records with the table's rows, by content.

Equal rows get the equal records in order, one each. Further equal records are the poller's repeats.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from bridge.core.compare.order import CLOSE_MS, OrderFacts
from bridge.envelope.cut_over import ConnectorEvent, event_id_digest
from bridge.kafka.client.offsets import PartitionId
from bridge.ops.cut_over.poller.verdict import (
    KeyHistory,
    PolledRow,
    RowEvidence,
    Stray,
    TruncatedPartition,
)
from bridge.reconcile.content import ComparedRecord, ContentRules, digest
from bridge.reconcile.temp_database import TempDatabase

__all__ = ["PollerIndex", "TopicCounts"]

_TABLES = """
CREATE TABLE records (
  topic TEXT, part INTEGER, off INTEGER, sent INTEGER, key INTEGER, content INTEGER,
  is_taken INTEGER DEFAULT false);
CREATE INDEX records_by_content ON records (topic, content, is_taken, sent, off);
CREATE TABLE forms (
  topic TEXT, value INTEGER, form TEXT, PRIMARY KEY (topic, value, form)) WITHOUT ROWID;
CREATE TABLE rows (
  topic TEXT, pid BLOB, seq INTEGER, position INTEGER, row_id TEXT, key INTEGER, part INTEGER,
  time INTEGER, is_tombstone INTEGER, is_resumed INTEGER,
  order_nr INTEGER, predates_init INTEGER, rising_id INTEGER, order_time INTEGER,
  content INTEGER, record INTEGER, sent INTEGER);
CREATE TABLE left_to_poller (
  topic TEXT, pid BLOB, seq INTEGER, row_id TEXT, PRIMARY KEY (topic, pid, seq)) WITHOUT ROWID;
"""
_ADD_ROW = f"INSERT INTO rows VALUES ({', '.join('?' * 17)})"
_ORDER = "order_nr, predates_init, rising_id, order_time"

# A form with a key sorts first, so that a row leaves the records without one to other rows.
_FORMS = "SELECT form FROM forms WHERE topic = ? AND value = ? ORDER BY form DESC"
_FREE_RECORD = """
SELECT rowid, sent FROM records WHERE topic = ? AND content = ? AND is_taken = false AND sent >= ?
ORDER BY sent, off LIMIT 1
"""
_LAST_TAKEN = "SELECT max(sent) FROM records WHERE topic = ? AND content = ? AND is_taken = true"
_ANY_TIME = -1
"""The timestamp of a record that has none."""

_SUMMARIES = (
    "CREATE INDEX rows_by_content ON rows (topic, content)",
    # An anchor ties a record to a position in the table. Only a row with a content of its own is
    # certain to have its own record.
    """
    CREATE TABLE anchors AS SELECT record, position FROM rows WHERE content IS NOT NULL
    GROUP BY topic, content HAVING count(*) = 1
    """,
    "CREATE INDEX anchors_by_record ON anchors (record)",
    # Strays equal no row; see `Stray`. The next anchor in their partition bounds their position.
    """
    CREATE TABLE strays AS
    SELECT topic, key, count(*) AS records, max(sent) AS sent,
           CASE WHEN count(next_position) = count(*) THEN max(next_position) END AS before_position
    FROM (SELECT r.*, min(position) OVER (PARTITION BY topic, part ORDER BY off DESC)
                      AS next_position
          FROM records AS r LEFT JOIN anchors ON record = r.rowid) AS r
    WHERE NOT EXISTS (SELECT 1 FROM rows WHERE rows.topic = r.topic AND rows.content = r.content)
    GROUP BY topic, key
    """,
    "CREATE INDEX strays_by_key ON strays (topic, key)",
)
_STRAYS = """
SELECT before_position, sent FROM strays WHERE topic = ?1 AND key = ?2
UNION ALL SELECT before_position, sent FROM strays WHERE topic = ?1 AND key IS NULL
"""
_PARTITIONS = """
SELECT topic, part, min(position), min(sent)
FROM records AS r LEFT JOIN anchors ON record = r.rowid GROUP BY topic, part
"""
_SCATTERED = """
SELECT DISTINCT r.topic FROM rows JOIN records AS r ON r.rowid = rows.record
WHERE r.key IS NULL OR r.part <> rows.part
"""
_TOPIC_COUNTS = """
SELECT topic, count(*), sum(is_taken),
       (SELECT coalesce(sum(records), 0) FROM strays WHERE strays.topic = r.topic), max(sent)
FROM records AS r GROUP BY topic
"""
# Compaction hides a key's records in two ways. It keeps only the last of several equal ones, which
# the first of their rows has taken. And it removes a tombstone at last, so the key has no record.
_KEYS = f"""
CREATE TABLE keys AS
SELECT topic, pid, max(CASE WHEN record IS NOT NULL OR is_resumed THEN rowid END) AS last_sent,
       max(CASE WHEN record IS NULL AND content IS NOT NULL
                     AND coalesce(time, 0) <= sent + {CLOSE_MS} THEN position END) AS last_repeated,
       max(CASE WHEN is_tombstone AND predates_init THEN position END) AS last_tombstone
FROM rows GROUP BY topic, pid
"""
_HISTORY = f"""
SELECT last_repeated, last_tombstone, last_sent, {_ORDER}
FROM keys LEFT JOIN rows ON rows.rowid = last_sent WHERE keys.topic = ? AND keys.pid = ?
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


class PollerIndex(TempDatabase):
    """Add the records, then the rows in the order of publishing, then call `summarize`."""

    def __init__(self, comparison: ContentRules) -> None:
        super().__init__(_TABLES)
        self.comparison = comparison

    def add_record(self, at: tuple[str, int, int], sent_ms: int, content: ComparedRecord) -> None:
        """Store a record by its topic, partition and offset."""
        form = content.form
        record = (*at, sent_ms, content.key and digest(content.key), self._digest(content, form))
        self._rows("INSERT INTO records VALUES (?, ?, ?, ?, ?, ?, false)", record)
        self._rows(
            "INSERT OR IGNORE INTO forms VALUES (?, ?, ?)", (at[0], digest(content.value), form)
        )

    def add_row(self, row: PolledRow, content: ComparedRecord | None) -> None:
        """Store a row, and give it a record. `content` is None if the relay would publish none."""
        match = self._take_record(row, content) if content else (None, None, None)
        *own_fields, order = row
        self._rows(_ADD_ROW, (*own_fields, *order, *match))

    def has_records(self) -> bool:
        """Return whether any record was added."""
        return bool(self._rows("SELECT 1 FROM records LIMIT 1"))

    def first_match(self) -> tuple[str, int, int] | None:
        """Return the topic, partition and offset of a record that a row has."""
        query = "SELECT topic, part, off FROM records WHERE is_taken LIMIT 1"
        return next(iter(self._rows(query)), None)

    def summarize(self) -> None:
        """Prepare `counts` and `evidence`."""
        for statement in _SUMMARIES:
            self._rows(statement)

    def evidence(
        self, truncated: Mapping[PartitionId, int | None], compacted: Collection[str]
    ) -> Iterator[tuple[PolledRow, RowEvidence]]:
        """Yield each row with what the records show about it.

        Args:
            truncated: the partitions whose first records were deleted, each with the time up to
                which ``retention.ms`` deletes; None without it.
            compacted: the compacted topics.
        """
        if compacted:
            self._rows(_KEYS)
            self._rows("CREATE INDEX keys_by_entity ON keys (topic, pid)")
        [(last_position,)] = self._rows("SELECT max(position) FROM rows WHERE record IS NOT NULL")
        partitions = self._truncated(truncated)
        scattered = {topic for (topic,) in self._rows(_SCATTERED)}
        # Without a matched record, nothing shows that the poller picks the relay's partitions.
        placed = {topic for topic, counts in self.counts().items() if counts.matched} - scattered

        for *fields, content, record, sent_ms in self._select("SELECT * FROM rows ORDER BY rowid"):
            row = _row_of(fields)
            if record is not None:
                yield row, RowEvidence(has_record=True, sent_ms=sent_ms)
                continue
            possible = [
                state
                for partition, state in partitions.get(row.topic, {}).items()
                if partition == row.partition or row.topic not in placed
            ]
            strays = [Stray(*stray) for stray in self._rows(_STRAYS, (row.topic, row.key))]
            history = self._history(row) if row.topic in compacted else None
            found = RowEvidence(
                has_record=False,
                sent_ms=sent_ms,
                is_repeated=content is not None,
                last_position=last_position,
                truncated=possible,
                strays=strays,
                history=history,
            )
            yield row, found

    def counts(self) -> dict[str, TopicCounts]:
        """Count the records of each topic that has any."""
        return {topic: TopicCounts(*counts) for topic, *counts in self._rows(_TOPIC_COUNTS)}

    def leave(self, rows: Iterable[PolledRow]) -> None:
        """Note the rows that the relay must not publish."""
        for row in rows:
            event = (row.topic, row.persistence_id, row.sequence_nr, row.row_id)
            self._rows("INSERT OR IGNORE INTO left_to_poller VALUES (?, ?, ?, ?)", event)

    def left_to_poller(self) -> Iterator[ConnectorEvent]:
        """Yield those rows, by topic."""
        for topic, pid, number, row_id in self._select("SELECT * FROM left_to_poller"):
            event_id = None if row_id is None else event_id_digest(row_id.encode())
            yield ConnectorEvent(topic, pid, number, event_id)

    def _take_record(self, row: PolledRow, content: ComparedRecord) -> tuple[int | None, ...]:
        """Return the digest of the equal records, the one that the row gets, and its time."""
        forms = self._rows(_FORMS, (row.topic, digest(content.value)))
        digests = [self._digest(content, form) for (form,) in forms]
        # A record that was sent before the row was written is the last choice.
        not_before = (row.time_ms - CLOSE_MS, _ANY_TIME) if row.time_ms else (_ANY_TIME,)
        for time_ms in not_before:
            for equal in digests:
                for record, sent_ms in self._rows(_FREE_RECORD, (row.topic, equal, time_ms)):
                    self._rows("UPDATE records SET is_taken = true WHERE rowid = ?", (record,))
                    return equal, record, sent_ms
        for equal in digests:
            [(sent_ms,)] = self._rows(_LAST_TAKEN, (row.topic, equal))
            if sent_ms is not None:
                return equal, None, sent_ms
        return None, None, None

    def _digest(self, record: ComparedRecord, form: str) -> int:
        _, *parts = self.comparison.in_form(record, form)
        return digest(repr((form, parts)).encode())

    def _truncated(
        self, truncated: Mapping[PartitionId, int | None]
    ) -> dict[str, dict[int, TruncatedPartition]]:
        retained = {(topic, part): first for topic, part, *first in self._rows(_PARTITIONS)}
        found: dict[str, dict[int, TruncatedPartition]] = {}
        for (topic, partition), expired_until_ms in truncated.items():
            # retention.bytes leaves the newest segment, so only retention.ms empties a partition.
            state = TruncatedPartition(None, expired_until_ms, is_presumed=True)
            if (topic, partition) in retained:
                position, sent_ms = retained[topic, partition]
                state = TruncatedPartition(position, None if sent_ms == _ANY_TIME else sent_ms)
            found.setdefault(topic, {})[partition] = state
        return found

    def _history(self, row: PolledRow) -> KeyHistory:
        [found] = self._rows(_HISTORY, (row.topic, row.persistence_id))
        last_repeated, last_tombstone, last_sent, *order = found
        if last_sent is None:
            return KeyHistory(None, last_tombstone)
        return KeyHistory(OrderFacts(*order), last_repeated)


def _row_of(fields: list[Any]) -> PolledRow:
    own = len(PolledRow._fields) - 1
    return PolledRow._make([*fields[:own], OrderFacts(*fields[own:])])
