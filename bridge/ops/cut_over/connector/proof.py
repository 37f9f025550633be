"""Find each event's record by its id, and prove that the relay would publish the same one."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from functools import partial

from bridge.admin.context import JournalContext
from bridge.adopt.remedy import Sample, find_remedy
from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.errors import UnavailableError
from bridge.kafka.record_formats import schema_ids_of
from bridge.kafka.schema_registry.schema_ids import SchemaIds
from bridge.ops.cut_over.connector.report import ComparisonReport, RecordDifference
from bridge.reconcile.content import (
    MOVES,
    ComparedRecord,
    ContentRules,
    Digests,
    Part,
    RelayRecords,
    digest,
)
from bridge.reconcile.index import Index, RecordEntry, RowEntry
from bridge.reconcile.journal_rows import event_id_of, id_column, rows_from
from bridge.reconcile.matchers.content import IS_FOREIGN
from bridge.reconcile.placement import Placement
from bridge.reconcile.topics import read_messages
from bridge.records.topic_facts import TopicFacts

__all__ = ["Proof"]

_DIFFERENT_SAMPLES = 10
_EQUAL_SAMPLES = 5
"""Records that a proposed setting must not change."""

_OF_ID = f"{IS_FOREIGN} AND event_id IS ? AND topic = ?"
_LAST_OF_ID = f"rowid IN (SELECT max(rowid) FROM records WHERE {_OF_ID} GROUP BY partition)"
_COMPARED = "rows JOIN records ON records.rowid = record WHERE differences IS NOT NULL"

# Older records may be from before a change of the converter or of the partition count. So the
# events from after `bridge init` count, or else the last of each partition.
_KEEP_RECENT = f"""
UPDATE rows SET differences = NULL WHERE predates_init AND (
  topic IN (SELECT rows.topic FROM {_COMPARED} AND NOT predates_init)
  OR record NOT IN (SELECT max(record) FROM {_COMPARED} GROUP BY rows.topic, records.partition))
"""
# The newest of each topic and kind of difference first.
_SAMPLES = f"""
SELECT rows.topic, foreign_id, differences, records.partition, offset
FROM {_COMPARED} AND (differences <> 0) = ?
ORDER BY row_number() OVER (PARTITION BY rows.topic, differences ORDER BY rows.rowid DESC),
         differences & {MOVES:d} DESC, rows.topic
LIMIT ?
"""


class Proof:
    """Compares rows with the connector's records in an index. It registers no schema.

    Attributes:
        placement: the relay's keys and partitions.

    Raises:
        BridgeError: from every method, if the schema registry fails.
    """

    def __init__(
        self, context: JournalContext, topics: Mapping[str, TopicFacts], index: Index
    ) -> None:
        self._context = context
        self._topics = topics
        self._index = index
        self._schema_ids: SchemaIds | None = None
        self.placement = Placement(context, {n: f.partitions for n, f in topics.items()})
        self._relay = self._relay_records(context.config)
        index.sort("records", "origin, event_id, topic, pid")

    def close(self) -> None:
        """Close the connection to the schema registry."""
        if self._schema_ids is not None:
            self._schema_ids.close()

    def match(self, row: JournalRow, entry: RowEntry) -> tuple[Part, RecordEntry] | None:
        """Return the record with an event's id, and how the relay's differs; None if it has none.

        Of repeated records, a partition's last counts, and among partitions the most similar one.
        """
        if entry.foreign_id is None:
            return None
        records = self._index.records(_LAST_OF_ID, entry.foreign_id, entry.topic)
        found = ((self._differences(row, entry, record), record) for record in records)
        return min(found, key=lambda pair: (bool(pair[0] & MOVES), pair[0]), default=None)

    def value_without_id(self, row: JournalRow, entry: RowEntry) -> int | None:
        """Return the digest of the relay's value, if a record has the event's key, but no id."""
        if not self._index.has("records", f"{_OF_ID} AND pid = ?", None, entry.topic, entry.key):
            return None
        ours = self._relay.record(row, entry.topic)
        return None if isinstance(ours, str) else digest(ours.value)

    def report(self, start: Cursor) -> ComparisonReport:
        """Count the comparisons, and read the events and records of some differences again.

        Raises:
            BridgeError: the database or the brokers cannot be read.
        """
        index = self._index
        index.execute(_KEEP_RECENT)
        report = ComparisonReport(
            topics=dict(index.select(f"SELECT rows.topic, count(*) FROM {_COMPARED} GROUP BY 1")),
            different=index.count("rows", "differences"),
            moved=index.count("rows", f"differences & {MOVES:d}"),
        )
        if not report.different:
            return report

        samples = list(self._samples(start))
        encode = partial(self._encode, [sample for sample, _ in samples])
        for (sample, parts), ours in zip(samples, encode(self._context.config), strict=True):
            if parts:
                row, topic, offset, theirs = sample
                event = (topic, row.persistence_id, row.sequence_nr)
                report.differences.append(RecordDifference(*event, offset, parts, theirs, ours))
        config, journal = self._context.config, self._context.name
        report.remedy = find_remedy(config, journal, [sample for sample, _ in samples], encode)
        return report

    def _relay_records(self, config: Config) -> RelayRecords:
        context = JournalContext(config, self._context.name)
        if self._schema_ids is None:
            self._schema_ids = schema_ids_of(config, context.name, read_only=True)
        rules = ContentRules.of_connector(config, context.name)
        return RelayRecords(context, rules, self._topics, self._schema_ids)

    def _encode(self, samples: Sequence[Sample], config: Config) -> list[ComparedRecord | str]:
        relay = self._relay_records(config)
        return [relay.record(sample.row, sample.topic, sample.theirs.form) for sample in samples]

    def _differences(self, row: JournalRow, entry: RowEntry, record: RecordEntry) -> Part:
        theirs = Digests(record.partition, digest(record.pid), record.payload, record.headers)
        ours = self._relay.record(row, entry.topic, record.form)
        if not isinstance(ours, str):
            return theirs.differences(ours.digests())
        if isinstance(row, UnreadableRow):
            return Part.PARKED

        # An unregistered schema parks it only now; the relay may register it.
        key = self.placement.valid_key(entry.topic, entry.pid)
        if key is None or entry.partition is None:
            return Part.PARKED | Part.KEY
        placed = theirs._replace(key=digest(key), partition=entry.partition)
        return Part.PARKED | theirs.differences(placed)

    def _samples(self, start: Cursor) -> Iterator[tuple[Sample, Part]]:
        chosen = [
            *self._index.select(_SAMPLES, True, _DIFFERENT_SAMPLES),
            *self._index.select(_SAMPLES, False, _EQUAL_SAMPLES),
        ]
        column, wanted = id_column(self._context), {event_id for _, event_id, *_ in chosen}
        rows: dict[int | None, JournalRow] = {}
        with closing(rows_from(self._context, start)) as found:
            for row, _ in found:
                if (event_id := event_id_of(row, column)) in wanted:
                    rows[event_id] = row
                    if len(rows) == len(wanted):
                        break

        for topic, event_id, parts, partition, offset in chosen:
            span = {(topic, partition): (offset, offset + 1)}
            messages = [one for _, one in read_messages(self._context.brokers.settings, span)]
            if not messages or event_id not in rows:
                raise UnavailableError(
                    f"{topic}[{partition}]@{offset} or its row was deleted during the comparison",
                    "run the command again",
                    code="kafka-unavailable",
                )
            theirs = self._relay.rules.reduce_message(partition, messages[0])
            yield Sample(rows[event_id], topic, offset, theirs), Part(parts)
