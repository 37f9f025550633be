"""Turn fetched records into a batch: decoded, deduplicated, and without the events that wait."""

import asyncio
from bisect import bisect_left
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from bridge.core.projection.offsets import AppliedEvents, EntityKey, IncomingEvent, PartitionKey
from bridge.envelope.cut_over import is_connector_record
from bridge.envelope.formats.decoder import PayloadDecoder
from bridge.envelope.inbound import Event, InboundRecord, MalformedRecordError, decode
from bridge.envelope.subscription import Subscription
from bridge.logs import get_logger
from bridge.projections.spec import ProjectionSpec
from bridge.projections.worker.ports import WorkerObserver

__all__ = ["BatchBuilder", "BatchItem", "EventBatch", "index_of", "log_fields"]

_log = get_logger("bridge.projection")

_new = tuple.__new__
"""Makes a named tuple twice as fast as its own constructor; this runs for every event."""


class BatchItem(NamedTuple):
    """A new event.

    Attributes:
        seen: its entry in the dedupe tables.
    """

    event: Event
    seen: IncomingEvent


class EventBatch(NamedTuple):
    """The new events among some records.

    Attributes:
        due: those for the handler.
        waiting: those that become dead letters.
        malformed: the offset of the first record that is not an event, and why. It ends the batch.
    """

    due: list[BatchItem]
    waiting: list[BatchItem]
    malformed: tuple[int, MalformedRecordError] | None

    def between(self, first: int, end: int) -> "EventBatch":
        """Return the part from offset `first` up to, and without, `end`."""

        def part(items: list[BatchItem]) -> list[BatchItem]:
            return items[
                bisect_left(items, first, key=_offset) : bisect_left(items, end, key=_offset)
            ]

        malformed = self.malformed if self.malformed and self.malformed[0] < end else None
        return EventBatch(part(self.due), part(self.waiting), malformed)

    @property
    def seen(self) -> list[IncomingEvent]:
        """The dedupe entries of all its events, in order."""
        items = sorted([*self.due, *self.waiting], key=_offset) if self.waiting else self.due
        return [item.seen for item in items]


_offset = attrgetter("seen.offset")


class BatchBuilder:
    """Builds the batches of one worker.

    Args:
        before_drop: called with each record that counts as a duplicate; may raise to stop.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        subscription: Subscription,
        observer: WorkerObserver,
        decoder: PayloadDecoder,
        before_drop: Callable[[InboundRecord], None],
    ) -> None:
        self._store = projection.store
        self._subscription = subscription
        self._observer = observer
        self._decoder = decoder
        self._before_drop = before_drop
        self._with_connector_records: set[PartitionKey] = set()

    async def load_schemas(self, records: Sequence[InboundRecord]) -> None:
        """Fetch the schemas that these records need. Raises the registry's errors."""
        if unknown := self._decoder.unknown_schemas((r.value, r.headers) for r in records):
            await asyncio.to_thread(self._decoder.load, unknown)

    async def build(
        self, key: PartitionKey, records: Sequence[InboundRecord], given_up: int | None
    ) -> EventBatch:
        """Drop duplicates, and events that the projection takes from another topic.

        Args:
            given_up: the offset of an event that has used up its attempts.
        """
        items, malformed = self._decoded(key, records)
        entities = {item.seen.key for item in items}
        known = await self._store.known(key, entities) if entities else AppliedEvents({}, ())
        batch, waiting = EventBatch([], [], malformed), set(known.waiting)
        for item in items:
            if not known.is_new(seen := item.seen):
                self._before_drop(records[index_of(records, seen.offset)])
            elif seen.offset == given_up or (waiting and seen.key in waiting):
                waiting.add(seen.key)
                batch.waiting.append(item)
            else:
                batch.due.append(item)
        if dropped := len(items) - len(batch.due) - len(batch.waiting):
            self._observer.dropped(dropped)
            _log.warning("repetitions_dropped", number=dropped, **log_fields(key, records[0]))
        return batch

    def _decoded(
        self, key: PartitionKey, records: Sequence[InboundRecord]
    ) -> tuple[list[BatchItem], tuple[int, MalformedRecordError] | None]:
        items: list[BatchItem] = []
        journal, takes = self._subscription.journal_of(key.topic), self._subscription.takes
        for record in records:
            try:
                event = decode(record, journal, self._decoder)
            except MalformedRecordError as e:
                if not is_connector_record(dict(record.headers)):
                    return items, (record.offset, e)
                # It lacks the type and sequence number of an event.
                if key not in self._with_connector_records:
                    self._with_connector_records.add(key)
                    _log.warning("connector_records_skipped", **log_fields(key, record))
                continue
            if takes(event):
                entity = _new(EntityKey, (event.source, event.persistence_id.encode()))
                seen = _new(IncomingEvent, (entity, event.sequence_nr, event.late, event.offset))
                items.append(_new(BatchItem, (event, seen)))
        return items, None


def index_of(records: Sequence[InboundRecord], offset: int) -> int:
    """Return the index of the record with this offset."""
    return bisect_left(records, offset, key=attrgetter("offset"))


def log_fields(key: PartitionKey, record: InboundRecord) -> dict[str, Any]:
    """Return the location of a record, for a log line."""
    return key._asdict() | {"offset": record.offset}
