"""Select the events of a journal that their topics lack."""

from collections.abc import Sequence
from datetime import tzinfo
from typing import NamedTuple

from bridge.core.compare.answer import Answer
from bridge.core.model.rows import JournalRow, UnreadableRow, persistence_id_bytes
from bridge.core.relay.batching import Encoded, EncodedRow, single_rows
from bridge.envelope.parked_codec import ParkedLedger
from bridge.envelope.records import OutboundRecord, mark_late
from bridge.envelope.topic_names import TopicNames
from bridge.ops.reanchor.topic_index import Presence, TopicIndex
from bridge.reconcile.event_facts import numbered_facts, with_content
from bridge.reconcile.event_numbers import EventMatch, EventNumbers
from bridge.reconcile.journal_rows import event_id_of

__all__ = ["MissingRecordFilter", "MissingRecords"]


class MissingRecords(NamedTuple):
    """The records of one event that must be published.

    Attributes:
        topics: the topics that lack the event.
        others: the subset that holds a different event with the same sequence number.
        late: one of the topics holds this or a higher sequence number of the entity.
        unknown: the subset that holds a record which may be this event.
        rewritten: other topics, which hold the event with the payload that the row once had.
    """

    topics: tuple[str, ...]
    others: tuple[str, ...]
    late: bool
    unknown: tuple[str, ...] = ()
    rewritten: tuple[str, ...] = ()


_NOTHING = MissingRecords((), (), late=False)
_PRESENT = (Presence.YES, Presence.REWRITTEN)


class MissingRecordFilter:
    """A :class:`bridge.relay.shard.ports.RowFilter` that passes only missing records.

    Args:
        ledger: the parked and discarded events.
        by_number: match events by sequence number or event id alone, ignoring their content.
        matched_up_to: rows up to this number have got it because they were matched with a record.
        id_column: also match events with a connector's by this column.
        renumbered: also match events by their ids, because they have new sequence numbers.
    """

    def __init__(
        self,
        index: TopicIndex,
        names: TopicNames,
        ledger: ParkedLedger,
        *,
        by_number: bool,
        matched_up_to: int | None = None,
        id_column: str | None = None,
        renumbered: EventNumbers | None = None,
        zone: tzinfo | None = None,
    ) -> None:
        self._zone = zone
        self._renumbered = renumbered
        self._id_column = id_column if index.connector_topic() else None
        self._index = index
        self._names = names
        self._ledger = ledger
        self._by_number = by_number
        self._matched_up_to = matched_up_to

    def missing(self, row: JournalRow, *, is_timed: bool = True) -> MissingRecords:
        """Return the topics that lack this event.

        Args:
            is_timed: the row has the time of its event, and not that of the read.
        """
        topics = self._names.of_tags(row.tags)
        if not topics or self.was_discarded(row):
            return _NOTHING
        time_ms = row.timestamp_ms if is_timed else None
        pid, facts = persistence_id_bytes(row.persistence_id), numbered_facts(row)
        is_matched = self._matched_up_to is not None and row.sequence_nr <= self._matched_up_to
        if not (self._by_number or is_matched):
            facts = with_content(facts, row, time_ms, self._zone)
        by_number = {topic: self._index.look_up(pid, topic, facts) for topic in topics}
        found = {topic: self._presence(row, topic, by_number[topic], time_ms) for topic in topics}

        def topics_with(presence: Presence) -> tuple[str, ...]:
            return tuple(topic for topic in topics if found[topic] is presence)

        lacking = tuple(topic for topic in topics if found[topic] not in _PRESENT)
        return MissingRecords(
            lacking,
            others=topics_with(Presence.OTHER),
            late=any(by_number[topic] is not Presence.NO for topic in lacking),
            unknown=topics_with(Presence.UNKNOWN),
            rewritten=topics_with(Presence.REWRITTEN),
        )

    def published_number(self, row: JournalRow, topic: str, time_ms: int | None) -> int | None:
        """Return the sequence number under which a topic holds the row's event, if it does."""
        if self._renumbered is None:
            return row.sequence_nr
        return self._by_event_id(row, topic, time_ms).number

    def _presence(
        self, row: JournalRow, topic: str, by_number: Presence, time_ms: int | None
    ) -> Presence:
        """Look further for an event that the topic does not hold under the row's number."""
        if by_number in _PRESENT:
            return by_number
        match = self._by_event_id(row, topic, time_ms)
        if match.answer is Answer.YES:
            return Presence.REWRITTEN if match.is_rewritten else Presence.YES
        pid = persistence_id_bytes(row.persistence_id)
        if self._index.is_settled(pid, topic, row.sequence_nr) or self._is_connectors(row, topic):
            return Presence.YES
        return Presence.UNKNOWN if match.answer is Answer.UNKNOWN else by_number

    def _by_event_id(self, row: JournalRow, topic: str | None, time_ms: int | None) -> EventMatch:
        if (numbers := self._renumbered) is None:
            return EventMatch(Answer.NO)
        pid = persistence_id_bytes(row.persistence_id)
        if self._by_number:
            by_id = numbers.match_published(pid, numbers.id_facts_of(row), topic)
            if by_id.answer is Answer.YES:
                return by_id
        return numbers.match_published(pid, numbers.facts_of(row, time_ms), topic)

    def _is_connectors(self, row: JournalRow, topic: str) -> bool:
        """Return whether a cut-over has left the event to Debezium."""
        event_id = event_id_of(row, self._id_column) if self._id_column else None
        return event_id is not None and self._index.has_event_id(topic, event_id)

    def was_discarded(self, row: JournalRow) -> bool:
        """Return whether the event was discarded. A row newer than the request reuses its
        number.
        """
        request = self._ledger.discarded.get((row.persistence_id, row.sequence_nr))
        return request is not None and row.timestamp_ms <= request.requested_at_ms

    def is_parked(self, row: JournalRow) -> bool:
        """Return whether the event is parked; the relay then keeps it parked."""
        return self._ledger.is_parked(row.persistence_id, row.sequence_nr)

    def filter_rows(
        self, rows: Sequence[Encoded[OutboundRecord]]
    ) -> list[EncodedRow[OutboundRecord]]:
        return [kept for row in single_rows(rows) if (kept := self._filtered(row)) is not None]

    def _filtered(self, row: EncodedRow[OutboundRecord]) -> EncodedRow[OutboundRecord] | None:
        if row.source is None:
            raise ValueError("a row of the journal has a source")
        lacks_topic = row.problem is not None and not self._names.routes(row.source.tags)
        if lacks_topic or (isinstance(row.source, UnreadableRow) and not row.source.tags_known):
            parked = self._by_event_id(row.source, None, None)
            is_known = self.was_discarded(row.source) or parked.answer is Answer.YES
            return None if is_known else row  # any topic may lack it
        missing = self.missing(row.source)
        if not missing.topics:
            return None
        pairs = [
            (record, partition)
            for record, partition in zip(row.records, row.partitions, strict=True)
            if record.topic in missing.topics
        ]
        kept = row._replace(
            records=tuple(record for record, _ in pairs),
            partitions=tuple(partition for _, partition in pairs),
        )
        return mark_late(kept) if missing.late else kept
