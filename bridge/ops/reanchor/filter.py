"""Select the events of a journal that their topics lack."""

from collections.abc import Sequence
from datetime import tzinfo
from typing import NamedTuple

from bridge.core.model.rows import JournalRow, UnreadableRow, persistence_id_bytes
from bridge.core.relay.batching import EncodedRow
from bridge.envelope.digest import RowDigests
from bridge.envelope.parked_codec import ParkedLedger
from bridge.envelope.records import OutboundRecord, mark_late
from bridge.envelope.topic_names import TopicNames
from bridge.layouts.zones import offset_ms
from bridge.ops.audit.event_numbers import EventNumbers
from bridge.ops.audit.journal_rows import event_id_of
from bridge.ops.reanchor.topic_index import Presence, TopicIndex

__all__ = ["MissingRecordFilter", "MissingRecords"]


class MissingRecords(NamedTuple):
    """The records of one event that must be published.

    Attributes:
        topics: the topics that lack the event.
        others: the subset that holds a different event with the same sequence number.
        late: one of the topics holds this or a higher sequence number of the entity.
    """

    topics: tuple[str, ...]
    others: tuple[str, ...]
    late: bool


_NOTHING = MissingRecords((), (), late=False)


class MissingRecordFilter:
    """A :class:`bridge.relay.shard.ports.RowFilter` that passes only missing records.

    Args:
        ledger: the parked and discarded events.
        by_number: match events by sequence number alone, ignoring their content.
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
        self._contents = None if by_number else RowDigests()

    def missing(self, row: JournalRow) -> MissingRecords:
        """Return the topics that lack this event."""
        pid, number = row.persistence_id, row.sequence_nr
        topics = self._names.of_tags(row.tags)
        if not topics or self.was_discarded(row):
            return _NOTHING
        key = persistence_id_bytes(pid)
        # A record from before `columns.timezone` was set has the local time as UTC.
        times = {row.timestamp_ms, row.timestamp_ms + offset_ms(self._zone, row.timestamp_ms)}
        rows = (row._replace(timestamp_ms=time_ms) for time_ms in times)
        contents = list(map(self._contents.of, rows)) if self._contents else [0]
        held = [(name, self._index.look_up(key, name, number, *contents)) for name in topics]
        lacking = [(name, how) for name, how in held if how is not Presence.YES]
        if lacking and self._id_column and (event_id := event_id_of(row, self._id_column)):
            lacking = [one for one in lacking if not self._index.has_event_id(one[0], event_id)]
        lacking = [one for one in lacking if not self._has_other_number(row, one[0])]
        if not lacking:
            return _NOTHING
        others = tuple(name for name, how in lacking if how is Presence.OTHER)
        late = any(how is not Presence.NO for _, how in lacking)
        return MissingRecords(tuple(name for name, _ in lacking), others, late)

    def _has_other_number(self, row: JournalRow, topic: str | None) -> bool:
        return self._renumbered is not None and self._renumbered.is_published(row, topic)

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
        self, rows: Sequence[EncodedRow[OutboundRecord]]
    ) -> list[EncodedRow[OutboundRecord]]:
        return [kept for row in rows if (kept := self._filtered(row)) is not None]

    def _filtered(self, row: EncodedRow[OutboundRecord]) -> EncodedRow[OutboundRecord] | None:
        if row.source is None:
            raise ValueError("a row of the journal has a source")
        lacks_topic = row.problem is not None and not self._names.routes(row.source.tags)
        if lacks_topic or (isinstance(row.source, UnreadableRow) and not row.source.tags_known):
            is_known = self.was_discarded(row.source) or self._has_other_number(row.source, None)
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
