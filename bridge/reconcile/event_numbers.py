"""Find the sequence number that the relay gave a row, by the event id in its records."""

from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import NamedTuple

from bridge.admin.context import JournalContext
from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import RecordFacts, RowFacts, is_rewritten, is_same_event
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.envelope.cut_over import ID_HEADER, event_id_digest
from bridge.envelope.digest import stored_digests
from bridge.envelope.user_headers import header_name, with_user_headers
from bridge.layouts import reference
from bridge.reconcile.event_facts import event_id_facts, with_content
from bridge.reconcile.temp_database import TempDatabase
from bridge.reconcile.topics import TopicRecord, read_records

__all__ = ["KNOWN_EVENTS", "EventMatch", "EventNumbers", "EventOrigin", "KnownEvent"]

_TABLES = """
CREATE TABLE known (
  pid BLOB, topic TEXT, number INTEGER, source INTEGER,
  id INTEGER, payload INTEGER, type INTEGER, time INTEGER, has_row INTEGER DEFAULT false);
CREATE INDEX known_event ON known (pid, id, payload);
"""
_ADD = "INSERT INTO known VALUES (?, ?, ?, ?, ?, ?, ?, ?, false)"

KNOWN_EVENTS = "SELECT rowid, topic, number, source, has_row, id, payload, type, time FROM known"
"""Selects the fields of `KnownEvent`."""

# An event without an id is a candidate only with the row's payload; a dead letter may lack that.
_CANDIDATES = f"""
{KNOWN_EVENTS} WHERE pid = ?1 AND id = ?2
UNION ALL {KNOWN_EVENTS} WHERE pid = ?1 AND id IS NULL AND payload IS ?3
UNION ALL {KNOWN_EVENTS} WHERE pid = ?1 AND id IS NULL AND payload IS NULL AND ?3 IS NOT NULL
"""
_NO_ID = event_id_digest(b"")
"""Of a trigger's record without that header, or an event whose headers cannot be read."""

_NO_PAYLOAD = stored_digests(b"", {})[0]


class EventOrigin(IntEnum):
    """Where an event was found."""

    RECORD = 0
    DEAD_LETTER = 1
    LOG = 2
    CUT_OVER = 3


class KnownEvent(NamedTuple):
    """An event that has a sequence number.

    Attributes:
        has_row: a row with its payload has been matched with it.
    """

    rowid: int
    topic: str | None
    number: int
    source: int
    has_row: bool
    facts: RecordFacts


class EventMatch(NamedTuple):
    """Whether a row is a known event.

    Attributes:
        number: that event's sequence number; None if the answer is no.
        is_rewritten: the row's payload is not the event's.
    """

    answer: Answer
    number: int | None = None
    is_rewritten: bool = False


class EventNumbers(TempDatabase):
    """An on-disk index of the events of a journal whose rows do not store their numbers.

    Args:
        id_name: the event id's name in a row's metadata; by default that of the layout's identity.
    """

    def __init__(self, context: JournalContext, id_name: str | None = None) -> None:
        super().__init__(_TABLES)
        self._context = context
        self._names = context.names
        self._layout = context.journal.effective_layout
        self._header = header_name(id_name or reference(self._layout.identity or "").header)

    def facts_of(self, row: JournalRow, time_ms: int | None) -> RowFacts:
        """Return the facts of an event that a reader has returned; see `with_content`."""
        return with_content(self.id_facts_of(row), row, time_ms, self._layout.timezone)

    def id_facts_of(self, row: JournalRow) -> RowFacts:
        """Return facts that match a record by the event id alone."""
        return event_id_facts(dict(with_user_headers(row).metadata).get(self._header))

    def add_rows(self, rows: Iterable[JournalRow]) -> None:
        """Add events that a reader has returned, and that the relay may have yet to publish."""
        self._insert(_ADD, map(self._pending_entry, rows))

    def add_published(self, topics: Iterable[str]) -> None:
        """Add the records and dead letters, and the events that a cut-over has left to Debezium.

        Raises:
            BridgeError: the brokers cannot be read.
        """
        context = self._context
        is_debezium = context.config.records_of(context.name).format == "debezium"
        cut_over = context.cut_over(context.ledger().notes)
        own = context.source if cut_over else None
        self._add_topics(
            topics, ID_HEADER if is_debezium else self._header, EventOrigin.RECORD, own
        )
        self._add_topics([context.dead_letter_topic], self._header, EventOrigin.DEAD_LETTER)
        for topic, pid, number, event_id in cut_over.events() if cut_over else ():
            self._rows(_ADD, (pid, topic, number, EventOrigin.CUT_OVER, event_id, None, None, None))

    def match(self, persistence_id: bytes, row: RowFacts, tags: tuple[str, ...]) -> EventMatch:
        """Find a row among all known events.

        Rows of two tables can have the same id, so an event in the row's own topic comes first.
        """
        candidates = list(self._known(_CANDIDATES, persistence_id, row.id, row.payload))
        own_topic = self._names.of_tags(tags)[:1]
        in_own_topic = self._best(row, (event for event in candidates if event.topic in own_topic))
        return self._best(row, candidates) if in_own_topic.answer is Answer.NO else in_own_topic

    def match_published(
        self, persistence_id: bytes, row: RowFacts, topic: str | None
    ) -> EventMatch:
        """Find a row among a topic's records and the parked events."""
        published = (
            event
            for event in self._known(_CANDIDATES, persistence_id, row.id, row.payload)
            if event.source == EventOrigin.DEAD_LETTER
            or (event.source == EventOrigin.RECORD and event.topic == topic)
        )
        return self._best(row, published)

    def match_logged(self, persistence_id: bytes, row: RowFacts) -> EventMatch:
        """Find a row among the events of `add_rows`."""
        candidates = self._known(_CANDIDATES, persistence_id, row.id, row.payload)
        return self._best(row, (event for event in candidates if event.source == EventOrigin.LOG))

    def _best(self, row: RowFacts, candidates: Iterable[KnownEvent]) -> EventMatch:
        """Return the likeliest candidate; after the ids have restarted, a row can have several."""
        answers = [(self._answer(row, event), event) for event in candidates]
        possible = [(answer, event) for answer, event in answers if answer is not Answer.NO]
        if not possible:
            return EventMatch(Answer.NO)
        answer, event = min(possible, key=lambda pair: _doubts(row, *pair))
        match = EventMatch(answer, event.number, is_rewritten(row, event.facts))
        if not (match.is_rewritten or event.has_row):
            self._rows("UPDATE known SET has_row = true WHERE rowid = ?", (event.rowid,))
        return match

    @staticmethod
    def _answer(row: RowFacts, event: KnownEvent) -> Answer:
        answer = is_same_event(row, event.facts)
        if answer is Answer.NO or not is_rewritten(row, event.facts):
            return answer
        if event.has_row:  # so two rows share an event id, and this is the other one
            return Answer.NO
        # The row may have been corrected, to take the place of a parked event that is discarded.
        return Answer.UNKNOWN if event.source == EventOrigin.DEAD_LETTER else answer

    def _known(self, query: str, *values: object) -> Iterator[KnownEvent]:
        for rowid, topic, number, source, has_row, *facts in self._select(query, values):
            yield KnownEvent(rowid, topic, number, source, has_row, RecordFacts(*facts))

    def _pending_entry(self, row: JournalRow) -> tuple[object, ...]:
        facts = self.facts_of(row, row.timestamp_ms)
        topic = next(iter(self._names.of_tags(row.tags)), None)
        event = persistence_id_bytes(row.persistence_id), topic, row.sequence_nr, EventOrigin.LOG
        return *event, facts.id, facts.payload, facts.event_type, facts.time_ms

    def _add_topics(
        self, names: Iterable[str], header: str, source: EventOrigin, own: bytes | None = None
    ) -> None:
        settings, spans = self._context.brokers.settings, self._context.whole_topics(names)
        records = read_records(settings, spans, parts=True, id_header=header, source=own)
        numbered = (record for record in records if record.sequence_nr is not None)
        self._insert(_ADD, (_record_entry(record, source) for record in numbered))


def _record_entry(record: TopicRecord, source: EventOrigin) -> tuple[object, ...]:
    payload, event_type, time_ms = record.parts or (None, None, None)
    if source is EventOrigin.DEAD_LETTER and payload == _NO_PAYLOAD:  # it omits a large payload
        payload = None
    event_id = None if record.event_id == _NO_ID else record.event_id
    event = record.key, record.topic, record.sequence_nr, source
    return *event, event_id, payload, event_type, time_ms


def _doubts(row: RowFacts, answer: Answer, event: KnownEvent) -> tuple[int, ...]:
    """Return a sort key that is lowest for the event that the row most likely is."""
    distance_ms = abs((row.time_ms or 0) - (event.facts.time_ms or 0)) if row.time_ms else 0
    return (
        answer is not Answer.YES,
        event.facts.id != row.id,
        event.facts.payload != row.payload,
        distance_ms,
        event.number,
    )
