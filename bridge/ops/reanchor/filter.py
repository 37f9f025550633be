"""Of the journal's events those that their topics lack."""

from collections.abc import Sequence
from typing import NamedTuple

from bridge.core.model.rows import JournalRow
from bridge.core.relay.batching import EncodedRow
from bridge.envelope.digest import RowDigests
from bridge.envelope.parked_codec import ParkedLedger, persistence_id_bytes
from bridge.envelope.records import OutboundRecord, mark_late
from bridge.envelope.topic_names import TopicNames
from bridge.ops.reanchor.topic_index import Presence, TopicIndex

__all__ = ["MissingRecordFilter", "MissingRecords"]


class MissingRecords(NamedTuple):
    """What is to be published of an event.

    Attributes:
        topics: those that lack it.
        others: those of them that hold another event of the same number.
        late: whether one of them holds this number, or a later one of the entity.
    """

    topics: tuple[str, ...]
    others: tuple[str, ...]
    late: bool


_NOTHING = MissingRecords((), (), late=False)


class MissingRecordFilter:
    """Lets through what the topics lack; see :class:`bridge.relay.shard.ports.RowFilter`.

    Args:
        ledger: what is parked, and what was given up.
        by_number: events of one number are the same, whatever they say.
    """

    def __init__(
        self, index: TopicIndex, names: TopicNames, ledger: ParkedLedger, *, by_number: bool
    ) -> None:
        self._index = index
        self._names = names
        self._ledger = ledger
        self._contents = None if by_number else RowDigests()

    def lack(self, row: JournalRow) -> MissingRecords:
        """What the topics lack of an event of the journal."""
        pid, number = row.persistence_id, row.sequence_nr
        topics = self._names.of_tags(row.tags)
        if not topics or self._was_given_up(row):
            return _NOTHING
        key = persistence_id_bytes(pid)
        content = self._contents.of(row) if self._contents else 0
        held = [(name, self._index.see(key, name, number, content)) for name in topics]
        lacking = [(name, how) for name, how in held if how is not Presence.YES]
        if not lacking:
            return _NOTHING
        others = tuple(name for name, how in lacking if how is Presence.OTHER)
        late = any(how is not Presence.NO for _, how in lacking)
        return MissingRecords(tuple(name for name, _ in lacking), others, late)

    def _was_given_up(self, row: JournalRow) -> bool:
        """An event that is younger than the request has only got the number of the one given up."""
        request = self._ledger.discarded.get((row.persistence_id, row.sequence_nr))
        return request is not None and row.timestamp_ms <= request.requested_at_ms

    def waits(self, row: JournalRow) -> bool:
        """Whether an event is parked: the relay knows, and lets it wait."""
        entity = self._ledger.entities.get(row.persistence_id)
        return entity is not None and entity.holds(row.sequence_nr)

    def sift(self, rows: Sequence[EncodedRow[OutboundRecord]]) -> list[EncodedRow[OutboundRecord]]:
        """See the protocol."""
        return [kept for row in rows if (kept := self._sifted(row)) is not None]

    def _sifted(self, row: EncodedRow[OutboundRecord]) -> EncodedRow[OutboundRecord] | None:
        if row.source is None:
            raise ValueError("a row of the journal has a source")
        lack = self.lack(row.source)
        if not lack.topics:
            return None
        pairs = [
            (record, place)
            for record, place in zip(row.records, row.partitions, strict=True)
            if record.topic in lack.topics
        ]
        kept = row._replace(
            records=tuple(record for record, _ in pairs),
            partitions=tuple(place for _, place in pairs),
        )
        return mark_late(kept) if lack.late else kept
