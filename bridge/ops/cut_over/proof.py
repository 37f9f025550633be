"""Prove that the relay would publish the records that the connector has published."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from functools import partial

from bridge.admin.context import JournalContext
from bridge.adopt.remedy import Sample, find_remedy
from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow, UnreadableRow, persistence_id_bytes
from bridge.envelope.records import TopicFacts
from bridge.errors import UnavailableError
from bridge.kafka.consume.ranges import headers_of
from bridge.kafka.record_formats import schema_ids_of
from bridge.kafka.schema_registry.schema_ids import SchemaIds
from bridge.ops.cut_over.index import ConnectorIndex, JournalEvent, Match
from bridge.ops.cut_over.report import ComparisonReport, RecordDifference
from bridge.reconcile.content import (
    ComparedRecord,
    ContentRules,
    Digests,
    Part,
    RelayRecords,
    digest,
)
from bridge.reconcile.journal_rows import event_id_of, id_column, rows_from
from bridge.reconcile.placement import Placement
from bridge.reconcile.topics import read_messages

__all__ = ["Proof"]

_DIFFERENT_SAMPLES = 10
_EQUAL_SAMPLES = 5
"""Records that a proposed setting must not change."""


class Proof:
    """Compares rows with the connector's records. It registers no schema.

    Attributes:
        placement: the relay's keys and partitions.

    Raises:
        BridgeError: from every method, if the schema registry fails.
    """

    def __init__(
        self, context: JournalContext, topics: Mapping[str, TopicFacts], index: ConnectorIndex
    ) -> None:
        self._context = context
        self._topics = topics
        self._index = index
        self._schema_ids: SchemaIds | None = None
        self.placement = Placement(context, {n: f.partitions for n, f in topics.items()})
        self._relay = self._relay_records(context.config)

    def close(self) -> None:
        """Close the connection to the schema registry."""
        if self._schema_ids is not None:
            self._schema_ids.close()

    def match(self, row: JournalRow, topic: str, event_id: int | None) -> Match | None:
        """Compare an event with its record; None if it has none.

        Of repeated records, a partition's last counts, and among partitions the most similar one.
        """
        found = (
            Match(self._differences(row, topic, form, theirs), theirs.partition, offset, sent_ms)
            for offset, sent_ms, form, theirs in self._index.records_of(topic, event_id)
        )
        return min(found, key=lambda attempt: (attempt.moves, attempt.parts), default=None)

    def copy_without_id(self, row: JournalRow, event: JournalEvent) -> tuple[int, int] | None:
        """Return the location of the last record that has an event's key and value, but no id."""
        topic, key = event.topic, event.key
        if not self._index.has_key_without_id(topic, key):
            return None
        ours = self._relay.record(row, topic)
        if isinstance(ours, str):
            return None
        return self._index.last_without_id(topic, key, digest(ours.value))

    def report(self, start: Cursor) -> ComparisonReport:
        """Count the comparisons, and read the events and records of some differences again.

        Raises:
            BridgeError: the database or the brokers cannot be read.
        """
        report = ComparisonReport(*self._index.comparisons())
        if not report.different:
            return report
        chosen = self._index.samples(_DIFFERENT_SAMPLES, _EQUAL_SAMPLES)
        samples = list(self._samples(start, chosen))
        encode = partial(self._encode, samples)
        for (*_, match), sample, ours in zip(
            chosen, samples, encode(self._context.config), strict=True
        ):
            if match.parts:
                row, topic, offset, theirs = sample
                event = (topic, row.persistence_id, row.sequence_nr)
                report.differences.append(
                    RecordDifference(*event, offset, match.parts, theirs, ours)
                )
        report.remedy = find_remedy(self._context.config, self._context.name, samples, encode)
        return report

    def _relay_records(self, config: Config) -> RelayRecords:
        if self._schema_ids is None:
            self._schema_ids = schema_ids_of(config, self._context.name, read_only=True)
        context = JournalContext(config, self._context.name)
        return RelayRecords(
            context, ContentRules.of_connector(config, context.name), self._topics, self._schema_ids
        )

    def _encode(self, samples: Sequence[Sample], config: Config) -> list[ComparedRecord | str]:
        relay = self._relay_records(config)
        return [relay.record(sample.row, sample.topic, sample.theirs.form) for sample in samples]

    def _differences(self, row: JournalRow, topic: str, form: str, theirs: Digests) -> Part:
        ours = self._relay.record(row, topic, form)
        if not isinstance(ours, str):
            return theirs.differences(ours.digests())
        if isinstance(row, UnreadableRow):
            return Part.PARKED
        # An unregistered schema parks it only now; the relay may register it.
        pid = persistence_id_bytes(row.persistence_id)
        key, partition = self.placement.valid_key(topic, pid), self.placement.partition(topic, pid)
        if key is None or partition is None:
            return Part.PARKED | Part.KEY
        placed = theirs._replace(key=digest(key), partition=partition)
        return Part.PARKED | theirs.differences(placed)

    def _samples(self, start: Cursor, chosen: Sequence[tuple[str, int, Match]]) -> Iterator[Sample]:
        settings = self._context.brokers.settings
        column, wanted = id_column(self._context), {event_id for _, event_id, _ in chosen}
        rows: dict[int, JournalRow] = {}
        with closing(rows_from(self._context, start)) as found:
            for row, _ in found:
                if (event_id := event_id_of(row, column)) in wanted:
                    rows[event_id] = row
                    if len(rows) == len(wanted):
                        break
        for topic, event_id, (_, partition, offset, _) in chosen:
            span = {(topic, partition): (offset, offset + 1)}
            messages = [message for _, message in read_messages(settings, span)]
            if not messages or event_id not in rows:
                raise UnavailableError(
                    f"{topic}[{partition}]@{offset} or its row was deleted during the comparison",
                    "run the command again",
                    code="kafka-unavailable",
                )
            message = messages[0]
            theirs = self._index.comparison.reduce(
                partition, message.key(), message.value(), headers_of(message)
            )
            yield Sample(rows[event_id], topic, offset, theirs)
