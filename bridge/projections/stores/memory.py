"""An in-memory read model for tests of handlers. It passes the same contract as `SqlStore`."""

import asyncio
from bisect import insort
from collections import Counter, defaultdict
from collections.abc import (
    AsyncIterator,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager, contextmanager
from copy import copy
from dataclasses import replace
from functools import partial
from itertools import count
from operator import attrgetter
from typing import Any, NamedTuple

from bridge.core.projection.offsets import (
    AppliedEvents,
    EntityHead,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
    StoredOffset,
    eviction_offset,
)
from bridge.projections.rebuild_mark import JOURNAL_PREFIX
from bridge.projections.replays import ResetPlan, plan_reset, without_replays
from bridge.projections.row_ids import OUTBOX_MARKS, has_reached, row_key
from bridge.projections.stores.base import (
    BatchLocks,
    BusyError,
    ClaimLostError,
    ConflictError,
    FormerOwnerError,
)
from bridge.projections.stores.control import (
    DeadLetter,
    EntityHistory,
    PartitionFailure,
    PartitionStart,
    SkippedEvent,
    TagTopics,
    WaitingEntity,
    entity_of,
)
from bridge.records.inbound import Event

__all__ = ["MemoryStore"]

_CONTAINERS = (dict, list, set)
_ABSENT = object()
_POLL_S = 0.01

_sequence_nr = attrgetter("event.sequence_nr")


class _Applied(NamedTuple):
    """An applied event, and where its record is."""

    sequence_nr: int
    partition: int
    offset: int
    digests: bytes


class _MemoryLocks(BatchLocks):
    """Polls, because a store may be used by one event loop after another."""

    def __init__(self, require: Callable[[PartitionOwnership], None]) -> None:
        self._require = require
        self._deliveries: Counter[object] = Counter()
        self._resets: Counter[object] = Counter()

    @asynccontextmanager
    async def delivery(self, claim: PartitionOwnership) -> AsyncIterator[Callable[[], bool]]:
        await _until_none(self._resets, claim.key.projection)
        self._require(claim)
        if self._deliveries[claim.key]:
            raise FormerOwnerError(claim.key)
        with (
            _counted(self._deliveries, claim.key.projection),
            _counted(self._deliveries, claim.key),
        ):
            yield bool

    @asynccontextmanager
    async def no_delivery(self, projection: str) -> AsyncIterator[None]:
        with _counted(self._resets, projection):
            await _until_none(self._deliveries, projection)
            yield


class MemoryStore:
    """Offsets and a read model that live as long as this object.

    A handler's transaction is a dictionary: a copy of `rows`, and of the dictionaries, lists and
    sets in it. Its changes reach `rows` at the commit; it is repeated if another has
    changed one of those keys meanwhile.

    Attributes:
        rows: the read model as committed.
        control: its tags, failures and dead letters.
    """

    def __init__(self) -> None:
        self.rows: dict[Any, Any] = {}
        self._offsets: dict[PartitionKey, StoredOffset] = {}
        self._late: dict[tuple[str, str, EntityKey, int], _Applied] = {}
        self._heads: dict[tuple[str, str, EntityKey], _Applied] = {}
        self._at_commit: dict[int, list[Callable[[], object]]] = {}
        self._resetting: set[str] = set()
        self.control = MemoryControl(self)
        self.locks = _MemoryLocks(self._require)

    async def open(self) -> None:
        """Do nothing."""

    async def close(self) -> None:
        """Do nothing; the data is kept."""

    async def stored(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        return without_replays(self.offset_rows(projection))

    def offset_rows(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        """Return what `StoreControl.offset_rows` does."""
        return {
            (key.topic, key.partition): stored
            for key, stored in self._offsets.items()
            if key.projection == projection
        }

    async def claim(self, key: PartitionKey, topic_id: str, initial: int) -> PartitionOwnership:
        found = self._offsets.get(key) or StoredOffset(0, initial, topic_id, None)
        stored = self._offsets[key] = replace(found, epoch=found.epoch + 1)
        return PartitionOwnership(
            key, stored.epoch, stored.next_offset, stored.topic_id, stored.leader_epoch
        )

    async def known(
        self, key: PartitionKey, entities: Iterable[EntityKey], beside: Sequence[str] = ()
    ) -> AppliedEvents:
        wanted = set(entities)
        heads = {
            entity: EntityHead(head.sequence_nr, head.digests)
            for entity in wanted
            if (head := self._heads.get((key.projection, key.topic, entity)))
        }
        late = {
            (entity, number): applied.digests
            for (projection, topic, entity, number), applied in self._late.items()
            if (projection, topic) == key[:2] and entity in wanted
        }
        waiting = (entity for entity in wanted if self.control.is_waiting(key.projection, entity))
        elsewhere = (
            (entity, head.sequence_nr)
            for entity in wanted
            for topic in beside
            if (head := self._heads.get((key.projection, topic, entity)))
        )
        return AppliedEvents(heads, late, waiting, elsewhere)

    @asynccontextmanager
    async def advance(
        self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]
    ) -> AsyncIterator[dict[Any, Any]]:
        async with self.transaction(partial(self._require, claim)) as rows:
            yield rows
        stored = self._offsets[claim.key]
        self._offsets[claim.key] = replace(stored, next_offset=to, leader_epoch=claim.leader_epoch)
        self._remember(claim, to, seen)

    @asynccontextmanager
    async def transaction(self, check: Callable[[], None]) -> AsyncIterator[dict[Any, Any]]:
        """Yield a copy of the rows, and commit it unless the block or `check` raises."""
        check()
        before = dict(self.rows)
        rows = _copied(before)
        changes = self._at_commit[id(rows)] = []
        try:
            yield rows
        finally:
            del self._at_commit[id(rows)]
        check()  # no lock has kept others out
        self._write(before, rows)
        for change in changes:
            change()

    def at_commit(self, tx: dict[Any, Any], change: Callable[[], object]) -> None:
        """Make a change of `control` when a transaction commits."""
        self._at_commit[id(tx)].append(change)

    @contextmanager
    def resetting(self, projection: str) -> Iterator[None]:
        """Refuse a projection's other commits during the block: their rows would survive it."""
        self.require_no_reset(projection)
        self._resetting.add(projection)
        try:
            yield
        finally:
            self._resetting.remove(projection)

    def require_no_reset(self, projection: str) -> None:
        """Raise BusyError while the projection is being reset."""
        if projection in self._resetting:
            raise BusyError(
                f"read model: projection {projection} is being reset",
                "try again when the reset has ended",
                code="database-unavailable",
            )

    def restart(self, projection: str, starts: Mapping[tuple[str, int], PartitionStart]) -> None:
        """Replace a projection's offsets, and forget which events it has applied."""
        epochs = {
            key[1:]: stored.epoch for key, stored in self._offsets.items() if key[0] == projection
        }
        self._offsets = {
            key: stored for key, stored in self._offsets.items() if key[0] != projection
        }
        self._heads = {key: head for key, head in self._heads.items() if key[0] != projection}
        self._late = {key: seen for key, seen in self._late.items() if key[0] != projection}
        for tp, (topic_id, offset) in starts.items():
            stored = StoredOffset(epochs.get(tp, 0) + 1, offset, topic_id, None)
            self._offsets[PartitionKey(projection, *tp)] = stored

    def unmark(self, projection: str, mark: str) -> Sequence[PartitionKey]:
        """Change offsets and heads as `StoreControl.end_rebuild` says; return the deleted keys."""
        deleted = []
        for key, stored in list(self._offsets.items()):
            if key.projection == projection and stored.topic_id == mark:
                deleted.append(key)
                del self._offsets[key]
                self._heads = {at: head for at, head in self._heads.items() if at[:2] != key[:2]}
            elif key.projection == projection and stored.topic_id.startswith(mark):
                topic_id = stored.topic_id.removeprefix(mark)
                self._offsets[key] = replace(stored, epoch=stored.epoch + 1, topic_id=topic_id)
        return deleted

    def heads_of(self, projection: str, entity: bytes) -> Mapping[tuple[str, str], int]:
        """Return an entity's last sequence number, by topic and source."""
        return {
            (topic, key.source): head.sequence_nr
            for (name, topic, key), head in self._heads.copy().items()  # `wait_for` on any thread
            if name == projection and key.entity == entity
        }

    def late_of(self, projection: str, ids: Collection[bytes]) -> Mapping[tuple[str, str], int]:
        """Return the number of a late event of one of these entities, by topic and source."""
        return {
            (topic, key.source): number
            for name, topic, key, number in self._late.copy()
            if name == projection and key.entity in ids
        }

    def applied_of(self, projection: str) -> Iterator[tuple[str, EntityKey, int]]:
        """Yield topic, entity and sequence number of a projection's heads and late events."""
        for (name, topic, entity, *_), seen in (self._heads | self._late).items():
            if name == projection:
                yield topic, entity, seen.sequence_nr

    def is_gone(self, error: BaseException) -> bool:  # noqa: ARG002 - there is no connection
        return False

    def _require(self, claim: PartitionOwnership) -> None:
        self.require_no_reset(claim.key.projection)
        stored = self._offsets.get(claim.key)
        if stored is None or (stored.epoch, stored.next_offset, stored.topic_id) != (
            claim.epoch,
            claim.next_offset,
            claim.topic_id,
        ):
            raise ClaimLostError

    def _write(self, before: Mapping[Any, Any], after: Mapping[Any, Any]) -> None:
        deleted = before.keys() - after.keys()
        changed = {k: v for k, v in after.items() if k not in before or _differs(before[k], v)}
        self._require_unchanged(before, {*deleted, *changed})
        for key in deleted:
            del self.rows[key]
        self.rows.update(changed)

    def _require_unchanged(self, before: Mapping[Any, Any], keys: Iterable[Any]) -> None:
        if any(self.rows.get(key, _ABSENT) is not before.get(key, _ABSENT) for key in keys):
            raise ConflictError(
                "read model: another transaction has changed the same key",
                "repeat this one",
                code="database-unavailable",
            )

    def _remember(self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]) -> None:
        projection, topic, partition = claim.key
        for event in seen:
            applied = _Applied(event.sequence_nr, partition, event.offset, event.digests)
            if event.late:
                self._late[projection, topic, event.key, event.sequence_nr] = applied
            else:
                self._heads[projection, topic, event.key] = applied
        limit = eviction_offset(claim.next_offset, to)
        if limit is None:
            return
        _evict(self._late, claim.key, limit)
        _evict(self._heads, claim.key, limit)


def _evict(events: dict[Any, _Applied], at: PartitionKey, limit: int) -> None:
    """Forget the events of a partition whose records are before offset `limit`."""
    for key, event in list(events.items()):
        in_topic = key[:2] == (at.projection, at.topic)
        if in_topic and event.partition == at.partition and event.offset < limit:
            del events[key]


def _copied(value: Any) -> Any:
    """Copy nested containers, so that a rollback also undoes changes inside them."""
    if not isinstance(value, _CONTAINERS):
        return value
    duplicate = copy(value)
    if not isinstance(duplicate, set):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            duplicate[key] = _copied(item)
    return duplicate


def _differs(before: object, after: object) -> bool:
    return before != after if isinstance(before, _CONTAINERS) else before is not after


async def _until_none(counts: Counter[object], projection: str) -> None:
    while counts[projection]:
        await asyncio.sleep(_POLL_S)


@contextmanager
def _counted(counts: Counter[object], name: object) -> Iterator[None]:
    counts[name] += 1
    try:
        yield
    finally:
        counts[name] -= 1


class MemoryControl:
    """Implements `StoreControl`. It takes no locks: a transaction is checked at its commit."""

    def __init__(self, store: MemoryStore) -> None:
        self._store = store
        self._ids = count(1)
        self._topics: dict[str, TagTopics] = {}
        self._failures: dict[PartitionKey, PartitionFailure] = {}
        self._letters: dict[tuple[str, EntityKey], list[DeadLetter]] = {}
        self._skipped: list[tuple[str, SkippedEvent]] = []
        self._kept_heads: dict[str, dict[tuple[str, EntityKey], int]] = defaultdict(dict)
        self._unapplied: dict[str, list[Event]] = defaultdict(list)

    def is_waiting(self, projection: str, entity: EntityKey) -> bool:
        """Return whether an entity has dead letters."""
        return (projection, entity) in self._letters

    async def register(self, projection: str, topics: TagTopics) -> TagTopics:
        is_same = self._topics.get(projection, topics).keys() == topics.keys()
        if is_same or not await self._store.stored(projection):
            self._topics[projection] = topics
        return self._topics[projection]

    @asynccontextmanager
    async def reset(
        self, projection: str, topics: TagTopics, starts: Mapping[tuple[str, int], PartitionStart]
    ) -> AsyncIterator[Any]:
        with self._store.resetting(projection):
            async with self._store.transaction(lambda: None) as tx:
                yield tx
        plan = plan_reset(self._store.offset_rows(projection), starts)
        self._extend_history(projection, plan)
        self._store.restart(projection, {**starts, **plan.rows})
        self._topics[projection] = topics
        self._failures = {
            key: failure for key, failure in self._failures.items() if key[0] != projection
        }
        self._letters = {
            key: letter for key, letter in self._letters.items() if key[0] != projection
        }

    async def offset_rows(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        return self._store.offset_rows(projection)

    async def history(
        self, projection: str, topics: Collection[str], entities: Collection[EntityKey]
    ) -> EntityHistory:
        kept = self._kept_heads[projection]
        found = [(kept[t, key], key) for t in topics for key in entities if (t, key) in kept]
        unapplied = {
            (entity_of(event), event.sequence_nr)
            for event in self._unapplied[projection]
            if event.topic in topics and entity_of(event) in entities
        }
        return EntityHistory({key: number for number, key in sorted(found)}, unapplied)

    async def initialize(
        self, projection: str, starts: Mapping[tuple[str, int], PartitionStart]
    ) -> None:
        if not await self._store.stored(projection):
            self._store.restart(projection, starts)

    async def end_rebuild(self, projection: str, mark: str) -> None:
        for key in self._store.unmark(projection, mark):
            self._failures.pop(key, None)

    async def report(self, failure: PartitionFailure) -> None:
        self._failures[failure.key] = failure

    async def failures(self, projection: str) -> Sequence[PartitionFailure]:
        return [failure for key, failure in sorted(self._failures.items()) if key[0] == projection]

    async def add_dead_letters(
        self, tx: Any, projection: str, letters: Sequence[DeadLetter]
    ) -> bool:
        firsts = {entity_of(letter.event): letter for letter in reversed(letters)}
        if not all(
            first.error or self.is_waiting(projection, key) for key, first in firsts.items()
        ):
            return False

        def add() -> None:
            for letter in letters:
                queue = self._letters.setdefault((projection, entity_of(letter.event)), [])
                insort(queue, replace(letter, id=next(self._ids)), key=_sequence_nr)

        self._store.at_commit(tx, add)
        return True

    async def waiting(self, projection: str) -> Sequence[WaitingEntity]:
        queues = (queue for key, queue in self._letters.items() if key[0] == projection)
        oldest_first = sorted(queues, key=lambda queue: min(letter.id for letter in queue))
        return [WaitingEntity(queue[0], len(queue)) for queue in oldest_first]

    async def first_dead_letter(self, projection: str, entity: EntityKey) -> DeadLetter | None:
        return next(iter(self._letters.get((projection, entity), ())), None)

    @asynccontextmanager
    async def take(self, projection: str, letter: DeadLetter) -> AsyncIterator[Any]:
        key = (projection, entity_of(letter.event))

        def require_first() -> None:
            self._store.require_no_reset(projection)
            if not self._is_first(projection, letter):
                raise ClaimLostError

        async with self._store.transaction(require_first) as tx:
            yield tx
        del self._letters[key][0]
        if not self._letters[key]:
            del self._letters[key]

    async def set_error(self, projection: str, letter: DeadLetter, error: str) -> None:
        if self._is_first(projection, letter):
            self._letters[projection, entity_of(letter.event)][0] = replace(letter, error=error)

    async def add_skipped(self, tx: Any, projection: str, skipped: SkippedEvent) -> None:
        self._store.at_commit(tx, lambda: self._skipped.append((projection, skipped)))

    async def skipped(self, projection: str) -> Sequence[SkippedEvent]:
        return [skipped for name, skipped in self._skipped if name == projection]

    async def has_applied(
        self,
        projection: str,
        persistence_id: str,
        sequence_nr: int | str,
        *,
        tags: Collection[str] | None = None,
        source: str | None = None,
    ) -> bool:
        entity, topics = persistence_id.encode(), self._topics.get(projection, {})
        wanted = {topic for tag in tags or () for topic in topics.get(tag, ())}
        heads = self._store.heads_of(projection, entity)
        outboxes = self._store.late_of(
            projection, OUTBOX_MARKS
        )  # after the heads that they explain
        numbers = {
            place: int(sequence_nr)
            for place, head in heads.items()
            if place not in outboxes and has_reached(head, sequence_nr)
        }
        numbers |= self._store.late_of(projection, [row_key(entity, str(sequence_nr))])
        for (topic, journal), number in numbers.items():
            if source in (None, journal) and (not tags or topic in wanted):
                letters = self._letters.get((projection, EntityKey(journal, entity)), ())
                if all(letter.event.sequence_nr > number for letter in letters):
                    return True
        return False

    def _extend_history(self, projection: str, plan: ResetPlan) -> None:
        heads: dict[tuple[str, EntityKey], int] = {}
        for topic, entity, number in self._store.applied_of(projection):
            heads[topic, entity] = max(number, heads.get((topic, entity), number))

        def is_passed(event: Event) -> bool:
            topics = (event.topic, JOURNAL_PREFIX + event.journal)
            head = max(heads.get((topic, entity_of(event)), -1) for topic in topics)
            offset = plan.passed_again.get((event.topic, event.partition), 0)
            return event.sequence_nr <= head or 0 <= event.offset < offset

        queues = (queue for key, queue in self._letters.items() if key[0] == projection)
        self._unapplied[projection] = [
            *(event for event in self._unapplied[projection] if not is_passed(event)),
            *(letter.event for queue in queues for letter in queue if not letter.event.replayed),
        ]
        kept = self._kept_heads[projection]
        kept |= {key: max(number, kept.get(key, number)) for key, number in heads.items()}

    def _is_first(self, projection: str, letter: DeadLetter) -> bool:
        queue = self._letters.get((projection, entity_of(letter.event)))
        return queue is not None and queue[0].id == letter.id
