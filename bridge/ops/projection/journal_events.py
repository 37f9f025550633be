"""The events that a rebuild applies from one journal, as the records that a worker would get."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache

from bridge.admin.context import JournalContext
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import EncodedRowKey, JournalRow
from bridge.core.relay.batching import EncodedRow
from bridge.envelope.inbound import InboundRecord
from bridge.envelope.outbound import OutboundRecord
from bridge.envelope.records import RowEncoder, TopicFacts
from bridge.envelope.topic_names import TopicNames
from bridge.envelope.user_headers import with_user_headers
from bridge.kafka.admin.log_ranges import LogRange
from bridge.kafka.admin.topic_settings import NO_LIMIT_MS
from bridge.kafka.record_formats import schema_ids_of
from bridge.projections.worker.ports import PartitionId
from bridge.reconcile.history import HistoryCounts
from bridge.reconcile.journal_rows import event_id_of, id_column
from bridge.reconcile.resend import RowSpool, key_of
from bridge.reconcile.temp_database import TempDatabase
from bridge.reconcile.topics import TopicRecord

__all__ = ["JournalEvents"]

_TABLES = """
CREATE TABLE records (
  pid BLOB, seq INTEGER, topic TEXT, is_later INTEGER, part INTEGER, at INTEGER, late INTEGER,
  PRIMARY KEY (pid, seq, topic, is_later)) WITHOUT ROWID;
CREATE TABLE others (key BLOB, event_id INTEGER);
CREATE TABLE applied (
  topic TEXT, part INTEGER, pid BLOB, seq INTEGER, time INTEGER, row_id TEXT, event_id INTEGER);
"""
_HEADS = """
SELECT pid, max(seq), max(time) FROM applied WHERE (topic, part) = (?, ?) GROUP BY pid
"""

_PAGE_ROWS = 1_000
_PAGE_BYTES = 8 * 1024 * 1024
_ANY_SIZE = 2**31 - 1


class JournalEvents(TempDatabase):
    """Holds rows, and encodes them when they are taken out.

    Args:
        tags: those of the projection.
        logs: the partitions of its topics. Their high watermarks are the cut.
        id_header: see `JournalTraits`.

    Attributes:
        count: the number of events to apply, once they are in order.
    """

    def __init__(
        self,
        context: JournalContext,
        tags: Iterable[str],
        logs: Mapping[PartitionId, LogRange],
        id_header: str,
    ) -> None:
        super().__init__(_TABLES)
        self._context = context
        self._topic_by_tag = {tag: context.names.of_tag(tag) for tag in tags}
        self._logs = logs
        self._id_header = id_header
        self._id_column = id_column(context)
        self._schema_ids = schema_ids_of(context.config, context.name, read_only=True)
        self._encoder = cache(self._new_encoder)
        self.spool = RowSpool()
        self.counts = HistoryCounts()
        self.count = 0

    def close(self) -> None:
        if self._schema_ids is not None:
            self._schema_ids.close()
        self.spool.close()
        super().close()

    def add_records(self, records: Iterable[TopicRecord]) -> None:
        """Add the records of the topics. Of an event's repetitions, the first counts."""
        for record in records:
            if record.key is None or record.sequence_nr is None:
                self._rows("INSERT INTO others VALUES (?, ?)", (record.key or b"", record.event_id))
                continue
            log = self._logs.get(record[:2])
            is_later = log is None or record.offset >= log.end
            event = record.key, record.sequence_nr, record.topic, is_later
            values = *event, record.partition, record.offset, record.late
            self._rows("INSERT OR IGNORE INTO records VALUES (?, ?, ?, ?, ?, ?, ?)", values)

    def count_foreign_keys(self) -> int:
        """Count the keys of the records that no relay has written."""
        return int(self._rows("SELECT count(DISTINCT key) FROM others")[0][0])

    def count_foreign_without_row(self) -> int:
        """Count the event ids in Debezium's records that no event in order has."""
        ids = "SELECT event_id FROM others EXCEPT SELECT event_id FROM applied"
        return int(self._rows(f"SELECT count(event_id) FROM ({ids})")[0][0])

    def published(self) -> Iterator[EncodedRowKey]:
        """Yield the events that have a record before the cut."""
        return self._select("SELECT pid, seq FROM records WHERE NOT is_later")

    def earlier_record(self, key: EncodedRowKey, topic: str) -> tuple[int, int, int] | None:
        """Return the partition, offset and lateness of an event's record, if it is retained."""
        query = (
            "SELECT part, at, late FROM records WHERE (pid, seq, topic, is_later) = (?, ?, ?, 0)"
        )
        return next(iter(self._rows(query, (*key, topic))), None)

    def leave_to_workers(self) -> None:
        """Remove the events that the workers will apply, from a record after the cut.

        A record from before its entity's last applied event must be a duplicate, or it would fail.
        """
        later = (
            "SELECT pid, seq, topic, late FROM records WHERE is_later ORDER BY late DESC, seq DESC"
        )
        for pid, number, topic, is_late in self._select(later):
            row = self.spool.row_of((pid, number))
            is_taken = row is not None and self._topic_of(row) == topic
            if is_taken and (is_late or self.spool.is_last((pid, number))):
                self.spool.remove((pid, number))

    def put_in_order(self) -> str | None:
        """Sort the events, and try to encode them; return why one has no record, if so."""
        self.count = self.spool.put_in_order()
        for rows in self.spool.pages(PageLimits(_PAGE_ROWS, _PAGE_BYTES)):
            encoded = self._encoded(rows)
            if problem := next((one.problem for one in encoded if one.problem), None):
                return problem
            entries = map(self._entry, rows, (one.records[0] for one in encoded))
            self._insert("INSERT INTO applied VALUES (?, ?, ?, ?, ?, ?, ?)", entries)
        self._rows("CREATE INDEX applied_to ON applied (topic, part, pid)")
        return None

    def records(self, offset: int, limit: int) -> list[InboundRecord]:
        """Return the next records from an offset on. Offsets run from `-count` to -1."""
        rows = self.spool.page_at(offset + self.count, PageLimits(limit, _PAGE_BYTES))
        numbered = enumerate(self._encoded(rows), offset)
        return [_as_consumed(encoded.records[0], at) for at, encoded in numbered]

    def heads(self, tp: PartitionId) -> Iterator[tuple[bytes, int, int]]:
        """Yield the entities of a partition, each with its last number and latest time there."""
        return self._select(_HEADS, tp)

    def row_ids(self, tp: PartitionId) -> Iterator[tuple[bytes, int, str | None]]:
        """Yield the entity, the number and the row's id of each event of a partition."""
        return self._select("SELECT pid, seq, row_id FROM applied WHERE (topic, part) = (?, ?)", tp)

    def _entry(self, row: JournalRow, record: OutboundRecord) -> tuple[object, ...]:
        row_id = dict(with_user_headers(row).metadata).get(self._id_header)
        event_id = event_id_of(row, self._id_column)
        return record.topic, record.partition, *key_of(row), row.timestamp_ms, row_id, event_id

    def _topic_of(self, row: JournalRow) -> str:
        """Return the topic of the row's first subscribed tag, from which the workers take it."""
        return next(filter(None, map(self._topic_by_tag.get, row.tags)))

    def _encoded(self, rows: Sequence[JournalRow]) -> list[EncodedRow[OutboundRecord]]:
        """Encode the rows as the relay does, but each for one topic, and without its limits."""
        topics = list(map(self._topic_of, rows))
        by_topic = defaultdict(list)
        for topic, row in zip(topics, rows, strict=True):
            by_topic[topic].append(row)
        encoded = {}
        for topic, some in by_topic.items():
            partitions = max(1, sum(name == topic for name, _ in self._logs))
            facts = TopicFacts(topic, "", partitions, _ANY_SIZE, -1, NO_LIMIT_MS, NO_LIMIT_MS, True)
            encoded[topic] = iter(self._encoder(topic).encode(some, {topic: facts}, 0))
        return [next(encoded[topic]) for topic in topics]

    def _new_encoder(self, topic: str) -> RowEncoder:
        names = TopicNames(
            app="",
            journal="",
            template="",
            include=(),
            everything=topic,
            key_hash=self._context.names.key_hash,
            compacted=self._context.names.compacted,
        )
        return self._context.encoder(self._schema_ids, names=names)


def _as_consumed(record: OutboundRecord, offset: int) -> InboundRecord:
    headers = [(name, v.encode() if isinstance(v, str) else v) for name, v in record.headers]
    return InboundRecord(record.topic, record.partition, offset, record.key, record.value, headers)
