"""Fill an index from a journal's topics, its log and its rows."""

from collections.abc import Iterable, Iterator
from itertools import groupby

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback, no_progress
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.model.numbering import last_number
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.errors import OperatorError
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.layouts import reference
from bridge.layouts.zones import offset_ms
from bridge.reconcile.event_facts import event_id_fields
from bridge.reconcile.index import NO_TOPIC, Index, Origin
from bridge.reconcile.journal_rows import rows_from
from bridge.reconcile.topics import TopicRecord, read_records
from bridge.records.cut_over import ID_HEADER, CutOver, event_id_digest
from bridge.records.digest import row_digests, stored_digests
from bridge.records.user_headers import header_name, with_user_headers

__all__ = [
    "CONTENT_COLUMNS",
    "ID_COLUMNS",
    "RECORD_COLUMNS",
    "IndexLoader",
    "add_topic_records",
    "record_values",
]

CONTENT_COLUMNS = "payload, event_type, time_ms, shift_ms"
"""The columns of ``rows`` for the results of `IndexLoader.content_of`."""

ID_COLUMNS = "event_id, is_uuid"
"""Those for the results of `IndexLoader.event_id_of`."""

RECORD_COLUMNS = (
    "topic, pid, sequence_nr, partition, offset, late, payload, event_type, time_ms, event_id"
)
"""The columns of ``records`` for the results of `record_values`."""

_NO_CONTENT = (None, None, None)
_NO_PAYLOAD = stored_digests(b"", {})[0]
_NO_ID = event_id_digest(b"")
"""Of a trigger's record without that header, or an event whose headers cannot be read."""

_ATTEMPTS = 10
"""Reads after the cursors, which fail if relays have released or purged those rows meanwhile."""


def record_values(record: TopicRecord) -> tuple[object, ...]:
    """Return a record's `RECORD_COLUMNS`."""
    topic, partition, offset, key, sequence_nr, late, _, parts, _, event_id, _, _ = record
    known_id = None if event_id == _NO_ID else event_id
    return topic, key, sequence_nr, partition, offset, late, *(parts or _NO_CONTENT), known_id


def add_topic_records(
    index: Index, records: Iterable[TopicRecord], origin: Origin = Origin.TOPIC
) -> None:
    """Store records. Those without a sequence number get the origin `FOREIGN`."""
    for is_foreign, group in groupby(records, lambda record: record.sequence_nr is None):
        code = int(Origin.FOREIGN if is_foreign else origin)
        entries = ((*record_values(record), record.integer_id, code) for record in group)
        index.add("records", f"{RECORD_COLUMNS}, rising_id, origin", entries)


class IndexLoader:
    """Reads one journal into an index. Its methods raise `BridgeError`.

    Args:
        id_name: the event id's name in a row's metadata; by default that of the layout's identity.

    Attributes:
        id_header: the header in which the relay's records have that id.
        by_event_id: the database has no number for any row, so only that id ties it to a record.
    """

    def __init__(self, context: JournalContext, index: Index, id_name: str | None = None) -> None:
        self._context = context
        self._index = index
        layout = context.journal.effective_layout
        self._zone = layout.timezone
        self._id_name = header_name(id_name or reference(layout.identity or "").header)
        is_debezium = context.config.records_of(context.name).format == "debezium"
        self.id_header = ID_HEADER if is_debezium else self._id_name
        self.by_event_id = context.journal.is_outbox_from_log

    def content_of(self, row: JournalRow, time_ms: int | None) -> tuple[int, int, int | None, int]:
        """Return the `CONTENT_COLUMNS` of a row that a reader has returned.

        Args:
            time_ms: None if the row only has the time at which it was read.
        """
        shift_ms = 0 if time_ms is None or self._zone is None else offset_ms(self._zone, time_ms)
        return *row_digests(row), time_ms, shift_ms

    def event_id_of(self, row: JournalRow) -> tuple[int | None, int]:
        """Return the `ID_COLUMNS` of a row that a reader has returned."""
        event_id = dict(row.metadata).get(self._id_name)
        if event_id is None:  # its column may have one of bridge's names
            event_id = dict(with_user_headers(row).metadata).get(self._id_name)
        return event_id_fields(event_id)

    def add_rows(self, rows: Iterable[JournalRow], *, with_times: bool = True) -> None:
        """Add rows that are compared whatever their topics, by content and event id."""
        has_times = with_times and self._context.journal.effective_layout.timestamp is not None
        entries = (
            (
                NO_TOPIC,
                persistence_id_bytes(row.persistence_id),
                row.sequence_nr,
                *self.content_of(row, row.timestamp_ms if has_times else None),
                *self.event_id_of(row),
            )
            for row in rows
        )
        columns = f"topic, pid, sequence_nr, {CONTENT_COLUMNS}, {ID_COLUMNS}"
        self._index.add("rows", columns, entries)

    def add_topics(
        self,
        spans: OffsetRanges,
        cut_over: CutOver | None,
        origin: Origin = Origin.TOPIC,
        progress: ProgressCallback = no_progress,
        *,
        with_ids: bool = True,
        with_foreign: bool = True,
        rising_header: str | None = None,
    ) -> None:
        """Add the records in these offsets, with their content and event ids."""
        context = self._context
        records = read_records(
            context.brokers.settings,
            spans,
            progress=progress,
            parts=True,
            id_header=self.id_header if with_ids else None,
            rising_header=rising_header,
            source=context.source if cut_over else None,
        )
        if not with_foreign:
            records = (record for record in records if record.sequence_nr is not None)
        add_topic_records(self._index, records, origin)

    def add_dead_letters(self) -> None:
        """Add the events that are, or once were, parked."""
        context = self._context
        spans = context.whole_topics([context.dead_letter_topic])
        letters = read_records(context.brokers.settings, spans, parts=True, id_header=self._id_name)
        numbered = (_as_known(letter) for letter in letters if letter.sequence_nr is not None)
        add_topic_records(self._index, numbered, Origin.DEAD_LETTER)

    def add_cut_over(self, cut_over: CutOver | None) -> None:
        """Add the events that were left to the former producer."""
        entries = (
            (*event, int(Origin.CUT_OVER)) for event in (cut_over.events() if cut_over else ())
        )
        self._index.add("records", "topic, pid, sequence_nr, event_id, origin", entries)

    def add_unpublished(self, start: Cursor | None = None) -> bool:
        """Add the events after `start`, or after the cursors; return whether there is a cursor.

        To find every event, read the table before this, and the topics and dead letters after it.
        """
        cursor = start or self._slowest_cursor()
        columns = "topic, pid, sequence_nr, payload, event_type, time_ms, event_id, origin"
        for attempts_left in reversed(range(_ATTEMPTS)):
            try:
                self._index.add("records", columns, self._logged(cursor) if cursor else ())
                break
            except OperatorError:
                failed, cursor = cursor, start or self._slowest_cursor()
                if cursor == failed or not attempts_left:
                    raise
        return cursor is not None

    def _slowest_cursor(self) -> Cursor | None:
        cursors = [stored.cursor for stored in self._context.cursors()]
        if self.by_event_id:
            return min(cursors, key=lambda cursor: last_number(cursor.position), default=None)
        return furthest_behind(cursors)

    def _logged(self, cursor: Cursor) -> Iterator[tuple[object, ...]]:
        for row, _ in rows_from(self._context, cursor):
            topic = next(iter(self._context.names.of_tags(row.tags)), NO_TOPIC)
            event = topic, persistence_id_bytes(row.persistence_id), row.sequence_nr
            event_id, _ = self.event_id_of(row)
            yield *event, *row_digests(row), row.timestamp_ms, event_id, int(Origin.LOG)


def _as_known(letter: TopicRecord) -> TopicRecord:
    """A dead letter omits a large payload, so an empty one counts as unknown."""
    payload, event_type, time_ms = letter.parts or _NO_CONTENT
    if payload != _NO_PAYLOAD:
        return letter
    return letter._replace(parts=(None, event_type, time_ms))  # type: ignore[arg-type]
