"""Turn fetched records into a batch: decoded, deduplicated, and without the events that wait."""

import asyncio
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Any, NamedTuple

from bridge.core.projection.digests import digests_of
from bridge.core.projection.offsets import (
    AppliedEvents,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
    ReplayRule,
)
from bridge.errors import OperatorError
from bridge.logs import get_logger
from bridge.projections.hints import command
from bridge.projections.rebuild_mark import JOURNAL_PREFIX
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import OutOfOrderError
from bridge.projections.worker.ports import WorkerObserver
from bridge.projections.worker.succession import Succession
from bridge.records.cut_over import is_connector_record
from bridge.records.formats.decoder import PayloadDecoder
from bridge.records.inbound import Event, InboundRecord, MalformedRecordError, decode
from bridge.records.json_null import is_json_null
from bridge.records.subscription import Subscription

__all__ = ["BatchBuilder", "BatchItem", "EventBatch", "Refusal", "index_of", "log_fields"]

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


class Refusal(NamedTuple):
    """A record that fails without a call of the handler; `item` is None if it is no event."""

    offset: int
    error: MalformedRecordError | OutOfOrderError
    item: BatchItem | None = None


class EventBatch(NamedTuple):
    """The new events among some records.

    Attributes:
        due: those for the handler.
        waiting: those that become dead letters.
        refused: the first record that cannot be applied. It ends the batch.
    """

    due: list[BatchItem]
    waiting: list[BatchItem]
    refused: Refusal | None

    def between(self, first: int, end: int) -> EventBatch:
        """Return the part from offset `first` up to, and without, `end`."""

        def part(items: list[BatchItem]) -> list[BatchItem]:
            return items[
                bisect_left(items, first, key=_offset) : bisect_left(items, end, key=_offset)
            ]

        refused = self.refused if self.refused and self.refused.offset < end else None
        return EventBatch(part(self.due), part(self.waiting), refused)

    @property
    def seen(self) -> list[IncomingEvent]:
        """The dedupe entries of all its events, in order."""
        items = sorted([*self.due, *self.waiting], key=_offset) if self.waiting else self.due
        return [item.seen for item in items]


_offset = attrgetter("seen.offset")


class BatchBuilder:
    """Builds the batches of one worker.

    Args:
        is_relayed: whether a topic gets a journal's events, so that the records of Debezium and
            other services there may be skipped; blocks.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        subscription: Subscription,
        observer: WorkerObserver,
        decoder: PayloadDecoder,
        is_relayed: Callable[[str], bool],
    ) -> None:
        self._store = projection.store
        self._succession = Succession(projection, subscription)
        self._needs_all = projection.start == "beginning"
        self._subscription = subscription
        self._observer = observer
        self._decoder = decoder
        self._is_relayed = is_relayed
        self._with_connector_records: set[PartitionKey] = set()

    async def load_schemas(self, records: Sequence[InboundRecord]) -> None:
        """Fetch the schemas that these records need. Raises the registry's errors."""
        if unknown := self._decoder.unknown_schemas((r.value, r.headers) for r in records):
            await asyncio.to_thread(self._decoder.load, unknown)

    async def build(
        self, claim: PartitionOwnership, records: Sequence[InboundRecord], given_up: int | None
    ) -> EventBatch:
        """Drop duplicates, and events that the projection takes from another topic.

        Args:
            given_up: the offset of an event that has used up its attempts.

        Raises:
            OperatorError: the partition begins with records that cannot be applied.
        """
        key, replays = claim.key, claim.replays
        items, refused = await self._decoded(claim, records)
        if replays and items and replays.covers(key.topic, key.partition, items[0].seen.offset):
            items = await self._with_replays(key, replays, items)
        if items and (passed := await self._succession.applied_by_others(items)):
            items = [_as_replay(item) if item.seen.offset in passed else item for item in items]
        entities, beside = {item.seen.key for item in items}, self._subscription.beside(key.topic)
        known = await self._store.known(key, entities, beside) if items else AppliedEvents({}, {})

        batch, waiting, dropped = EventBatch([], [], refused), set(known.waiting), 0
        for item in items:
            if not known.is_new(item.seen):
                dropped += 1
                continue
            last = known.overtaken_by(item.seen)
            event, seen = item if last is None else _as_late(item)
            added = _new(BatchItem, (event, known.add(seen)))
            if seen.offset == given_up or (waiting and seen.key in waiting):
                waiting.add(seen.key)
                batch.waiting.append(added)
            elif last is None:
                batch.due.append(added)
            else:
                error = OutOfOrderError(claim.key.projection, last)
                batch = batch._replace(refused=Refusal(seen.offset, error, added))
                break
        if dropped:
            self._observer.dropped(dropped)
            _log.warning("repetitions_dropped", number=dropped, **log_fields(key, records[0]))
        return batch

    async def _decoded(
        self, claim: PartitionOwnership, records: Sequence[InboundRecord]
    ) -> tuple[list[BatchItem], Refusal | None]:
        key = claim.key
        items: list[BatchItem] = []
        journal, takes = self._subscription.journal_of(key.topic), self._subscription.takes
        tombstones = bool(self._subscription.names_of(key.topic).compacted)
        null_deletes = self._subscription.traits_of(key.topic).is_writers
        for record in records:
            try:
                event = decode(record, journal, self._decoder, tombstones=tombstones)
            except MalformedRecordError as e:
                if not self._is_foreign(record):
                    return items, Refusal(record.offset, e)
                # It lacks the type and sequence number of an event.
                is_known = key in self._with_connector_records
                if not is_known and not await asyncio.to_thread(self._is_relayed, key.topic):
                    return items, Refusal(record.offset, _foreign_topic(journal))
                if self._needs_all and claim.next_offset == 0 and record is records[0]:
                    raise _foreign_beginning(key) from None
                if not is_known:
                    self._with_connector_records.add(key)
                    _log.warning("connector_records_skipped", **log_fields(key, record))
                continue
            if null_deletes and is_json_null(event.payload, event.content_type):
                event = replace(event, deleted=True)
            if takes(event.topic, event.tags):
                number = event.sequence_nr
                entity = _new(EntityKey, (event.source, event.persistence_id.encode()))
                digests = digests_of(number, event.timestamp_ms, event.type, event.payload)
                seen = _new(IncomingEvent, (entity, number, event.late, event.offset, digests))
                items.append(_new(BatchItem, (event, seen)))
        return items, None

    def _is_foreign(self, record: InboundRecord) -> bool:
        """Return whether it is Debezium's, or that of a poller which the journal has replaced."""
        headers = dict(record.headers)
        is_shared = self._subscription.names_of(record.topic).may_hold_foreign_records
        return is_connector_record(headers) or (is_shared and "ce_tags" not in headers)

    async def _with_replays(
        self, key: PartitionKey, rule: ReplayRule, items: Sequence[BatchItem]
    ) -> list[BatchItem]:
        """Flag the events that were applied before a reset."""
        control = self._store.control
        entities: dict[str, set[EntityKey]] = defaultdict(set)
        for event, seen in items:  # a batch from a journal has several topics
            entities[event.topic].add(seen.key)
        journal = JOURNAL_PREFIX + items[0].event.journal
        histories = {
            topic: await control.history(key.projection, (topic, journal), wanted)
            for topic, wanted in entities.items()
        }

        def is_replayed(event: Event, seen: IncomingEvent) -> bool:
            heads, unapplied = histories[event.topic]
            return (seen.key, seen.sequence_nr) not in unapplied and rule.had_passed(
                event.topic, event.partition, seen, heads.get(seen.key)
            )

        return [_as_replay(item) if is_replayed(*item) else item for item in items]


def _as_replay(item: BatchItem) -> BatchItem:
    return item._replace(event=replace(item.event, replayed=True))


def _as_late(item: BatchItem) -> BatchItem:
    """Return an overtaken event as a dead letter or a skip keeps it, which leaves the head."""
    return BatchItem(replace(item.event, late=True), item.seen._replace(late=True))


def _foreign_beginning(key: PartitionKey) -> OperatorError:
    return OperatorError(
        f"projection {key.projection}: partition {key.partition} of topic {key.topic} begins with "
        "records of a poller or of Debezium, which lack the type and sequence number of an event: "
        "the read model would miss them",
        f"apply their rows with {command('reset', key.projection, '--from-journal')}; to begin "
        "with the relay's first records, give the projection start='earliest-available'",
        code="projection-offsets",
    )


def _foreign_topic(journal: str) -> MalformedRecordError:
    return MalformedRecordError(
        f"Debezium or another service wrote it, and the relay of journal {journal} has not written "
        "to this topic or taken it over; check topics.name, or run `bridge cut-over` first"
    )


def index_of(records: Sequence[InboundRecord], offset: int) -> int:
    """Return the index of the record with this offset."""
    return bisect_left(records, offset, key=attrgetter("offset"))


def log_fields(key: PartitionKey, record: InboundRecord) -> dict[str, Any]:
    """Return the location of a record, for a log line."""
    return key._asdict() | {"offset": record.offset}
