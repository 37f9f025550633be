"""Find the sequence number that the relay gave a row, by the event id in its records."""

from collections.abc import Iterable
from typing import NamedTuple

from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.envelope.cut_over import ID_HEADER, event_id_digest
from bridge.envelope.digest import stored_digests
from bridge.envelope.user_headers import header_name, with_user_headers
from bridge.layouts import reference
from bridge.ops.audit.temp_database import TempDatabase
from bridge.ops.audit.topics import read_records
from bridge.ops.context import JournalContext

__all__ = ["EventIdentity", "EventNumbers"]

_TABLES = """
CREATE TABLE known (
  pid BLOB, id INTEGER, payload INTEGER, topic TEXT, number INTEGER, source INTEGER, time INTEGER);
CREATE INDEX known_event ON known (pid, id, payload);
"""
_ADD = "INSERT INTO known VALUES (?, ?, ?, ?, ?, ?, ?)"
_NO_ID = event_id_digest(b"")
"""Also of a trigger's record without that header, or an event whose headers cannot be read."""

_NUMBER = f"""
SELECT number, topic FROM known WHERE pid = ?1 AND id IN (?2, {_NO_ID})
  AND (id = ?2 OR coalesce(payload, ?3) IS ?3)
ORDER BY id = ?2 DESC, payload = ?3 DESC, coalesce(time - ?4 IN (0, 1), 0) DESC, number
"""
_RECORD, _LETTER, _OTHER = range(3)
_IS_PUBLISHED = f"""
SELECT 1 FROM known WHERE pid = ?1 AND id = ?2 AND coalesce(payload, ?3) = ?3
  AND (source = {_LETTER} OR source = {_RECORD} AND topic = ?4) LIMIT 1
"""
_HAS_NO_ID = f"""
SELECT 1 FROM known WHERE pid = ?1 AND id = {_NO_ID} AND payload = ?2 AND topic = ?3
  AND coalesce(time - ?4 BETWEEN -1 AND 1, true) LIMIT 1
"""
_NO_PAYLOAD = stored_digests(b"", {})[0]


class EventIdentity(NamedTuple):
    """An event's persistence id, and the digests of its event id and its payload."""

    persistence_id: bytes
    event_id: int
    payload: int | None


class EventNumbers(TempDatabase):
    """An on-disk index of the events of a journal whose relay numbers them."""

    def __init__(self, context: JournalContext) -> None:
        super().__init__(_TABLES)
        self._context = context
        self._names = context.names
        identity = context.journal.effective_layout.identity
        self._header = header_name(reference(identity or "").header)

    def identity_of(self, row: JournalRow) -> EventIdentity:
        """Return the identity of an event that a reader has returned."""
        event_id = (
            dict(with_user_headers(row).metadata).get(self._header, "").encode(errors="replace")
        )
        payload, _ = stored_digests(row.payload, {})
        pid = persistence_id_bytes(row.persistence_id)
        return EventIdentity(pid, event_id_digest(event_id), payload)

    def add_rows(self, rows: Iterable[JournalRow]) -> None:
        """Add events that the relay has yet to publish."""
        self._insert(
            _ADD,
            (
                (*self.identity_of(row), topic, row.sequence_nr, _OTHER, row.timestamp_ms)
                for row in rows
                for topic in self._names.of_tags(row.tags)[:1] or [None]
            ),
        )

    def add_published(self, topics: Iterable[str]) -> None:
        """Add the records and dead letters, and the events that a cut-over has left to Debezium.

        Raises:
            BridgeError: the brokers cannot be read.
        """
        context = self._context
        is_debezium = context.config.records_of(context.name).format == "debezium"
        cut_over = context.cut_over(context.ledger().notes)
        own = context.source if cut_over else None
        self._add_topics(topics, ID_HEADER if is_debezium else self._header, _RECORD, own)
        self._add_topics([context.dead_letter_topic], self._header, _LETTER)
        if cut_over:
            left = cut_over.events()
            self._insert(
                _ADD, ((pid, id_, None, t, number, _OTHER, None) for t, pid, number, id_ in left)
            )

    def number_of(
        self, event: EventIdentity, tags: tuple[str, ...], time_ms: int | None
    ) -> int | None:
        """Return an event's number, even if its payload has changed; None if it is unknown.

        Rows of two tables can have the same identity, so a number in the event's topic comes first.
        So can two rows after the ids have restarted; then `time_ms`, perhaps rounded up, decides.
        """
        found, own = self._rows(_NUMBER, (*event, time_ms)), self._names.of_tags(tags)[:1]
        return next(
            (number for number, topic in found if topic in own), found[0][0] if found else None
        )

    def is_published(self, row: JournalRow, topic: str | None) -> bool:
        """Return whether the event was parked, or is in the topic, under whichever number."""
        return bool(self._rows(_IS_PUBLISHED, (*self.identity_of(row), topic)))

    def equals_record_without_id(self, row: JournalRow, topic: str, time_ms: int | None) -> bool:
        """Return whether a record has the row's key, payload and time, but no event id."""
        pid, _, payload = self.identity_of(row)
        return bool(self._rows(_HAS_NO_ID, (pid, payload, topic, time_ms)))

    def _add_topics(
        self, names: Iterable[str], header: str, source: int, own: bytes | None = None
    ) -> None:
        settings, spans = self._context.brokers.settings, self._context.whole_topics(names)
        records = read_records(settings, spans, parts=True, id_header=header, source=own)
        self._insert(
            _ADD,
            (
                (
                    record.key,
                    record.event_id,
                    # A dead letter omits a large payload.
                    None
                    if (source, record.parts[0]) == (_LETTER, _NO_PAYLOAD)
                    else record.parts[0],
                    record.topic,
                    record.sequence_nr,
                    source,
                    record.parts[2],
                )
                for record in records
                if record.sequence_nr is not None and record.parts is not None
            ),
        )
