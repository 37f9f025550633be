"""The events that a rebuild applies from one journal, as the records that a worker would get."""

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache

from bridge.admin.context import JournalContext
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import EncodedRowKey, JournalRow
from bridge.core.relay.batching import EncodedRow
from bridge.kafka.admin.log_ranges import LogRange
from bridge.kafka.admin.topic_settings import NO_LIMIT_MS
from bridge.kafka.record_formats import schema_ids_of
from bridge.projections.worker.ports import PartitionId
from bridge.reconcile.history import HistoryCounts
from bridge.reconcile.index import Index, Origin, RecordEntry
from bridge.reconcile.journal_rows import event_id_of, id_column
from bridge.reconcile.resend import RowSpool, key_of
from bridge.records.encoder import RowEncoder
from bridge.records.inbound import InboundRecord
from bridge.records.outbound import OutboundRecord
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames
from bridge.records.user_headers import with_user_headers

__all__ = ["JournalEvents"]

_APPLIED = """CREATE TABLE applied (
  topic TEXT, part INTEGER, pid BLOB, seq INTEGER, time INTEGER, row_id TEXT, event_id INTEGER)"""
_FOREIGN = (
    f"FROM records WHERE origin = {Origin.FOREIGN:d} AND topic IN (SELECT value FROM json_each(?))"
)
_LATER = f"origin = {Origin.LATER:d} ORDER BY late DESC, sequence_nr DESC"
_HEADS = """
SELECT pid, max(seq), max(time) FROM applied WHERE (topic, part) = (?, ?) GROUP BY pid
"""

_PAGE_ROWS = 1_000
_PAGE_BYTES = 8 * 1024 * 1024
_ANY_SIZE = 2**31 - 1


class JournalEvents:
    """Holds rows, and encodes them when they are taken out.

    Args:
        tags: those of the projection.
        logs: the partitions of its topics.
        id_header: see `JournalTraits`.

    Attributes:
        spool, index, counts: for a `History` to fill.
        count: the number of events to apply, once they are in order.
    """

    def __init__(
        self,
        context: JournalContext,
        tags: Iterable[str],
        logs: Mapping[PartitionId, LogRange],
        id_header: str,
    ) -> None:
        self._context = context
        self._topic_by_tag = {tag: context.names.of_tag(tag) for tag in tags}
        self._logs = logs
        self._id_header = id_header
        self._id_column = id_column(context)
        self._schema_ids = schema_ids_of(context.config, context.name, read_only=True)
        self._encoder = cache(self._new_encoder)
        self._topics = json.dumps(list(self._topic_by_tag.values()))
        self.spool = RowSpool()
        self.index = Index()
        self.counts = HistoryCounts()
        self.count = 0
        self.index.execute(_APPLIED)

    def close(self) -> None:
        """Delete the temporary files."""
        if self._schema_ids is not None:
            self._schema_ids.close()
        self.spool.close()
        self.index.close()

    def count_foreign_keys(self) -> int:
        """Count the keys of the records that no relay has written. A missing key counts as one."""
        query = f"SELECT count(*) FROM (SELECT DISTINCT pid {_FOREIGN})"
        [(count,)] = self.index.select(query, self._topics)
        return int(count)

    def count_foreign_without_row(self) -> int:
        """Count the event ids in Debezium's records that no event in order has."""
        ids = f"SELECT event_id {_FOREIGN} EXCEPT SELECT event_id FROM applied"
        [(count,)] = self.index.select(f"SELECT count(event_id) FROM ({ids})", self._topics)
        return int(count)

    def earlier_record(self, key: EncodedRowKey, topic: str) -> RecordEntry | None:
        """Return an event's first record before the cut, if one is retained."""
        return next(iter(self.index.records_of((topic, *key))), None)

    def leave_to_workers(self) -> None:
        """Remove the events that the workers will apply, from a record after the cut.

        A record from before its entity's last applied event must be a duplicate, or it would fail.
        """
        for record in self.index.records(_LATER):
            key = record.pid, record.sequence_nr
            row = self.spool.row_of(key)
            is_taken = row is not None and self._topic_of(row) == record.topic
            if is_taken and (record.late or self.spool.is_last(key)):
                self.spool.remove(key)

    def put_in_order(self) -> str | None:
        """Sort the events, and try to encode them; return why one has no record, if so."""
        self.count = self.spool.put_in_order()
        for rows in self.spool.pages(PageLimits(_PAGE_ROWS, _PAGE_BYTES)):
            encoded = self._encoded(rows)
            if problem := next((one.problem for one in encoded if one.problem), None):
                return problem
            entries = map(self._entry, rows, (one.records[0] for one in encoded), strict=True)
            self.index.execute_each("INSERT INTO applied VALUES (?, ?, ?, ?, ?, ?, ?)", entries)
        self.index.sort("applied", "topic, part, pid")
        return None

    def records(self, offset: int, limit: int) -> list[InboundRecord]:
        """Return the next records from an offset on. Offsets run from `-count` to -1."""
        rows = self.spool.page_at(offset + self.count, PageLimits(limit, _PAGE_BYTES))
        numbered = enumerate(self._encoded(rows), offset)
        return [_as_consumed(encoded.records[0], at) for at, encoded in numbered]

    def heads(self, tp: PartitionId) -> Iterator[tuple[bytes, int, int]]:
        """Yield the entities of a partition, each with its last number and latest time there."""
        return self.index.select(_HEADS, *tp)

    def row_ids(self, tp: PartitionId) -> Iterator[tuple[bytes, int, str | None]]:
        """Yield the entity, the number and the row's id of each event of a partition."""
        return self.index.select(
            "SELECT pid, seq, row_id FROM applied WHERE (topic, part) = (?, ?)", *tp
        )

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
