"""The tags, failures and dead letters of a `SqlStore`.

Locks are taken in one order, so that the store's transactions do not deadlock: the turn, the
projection's row of tags, rows of offsets, then dead letters. A batch or a retry holds one row of
offsets, and a reset takes all of them before it changes anything.
"""

import json
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from heapq import heappop, heappush
from types import MappingProxyType
from typing import Any, Final

from sqlalchemy import Row, Select, delete, exists, func, insert, or_, select, update
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.core.projection.digests import UNKNOWN
from bridge.core.projection.offsets import EntityKey, IncomingEvent, PartitionKey, StoredOffset
from bridge.migrations.read_models import columns_of_format_6
from bridge.projections.replays import REPLAY_PREFIX, plan_reset, without_replays
from bridge.projections.row_ids import OUTBOX_MARKS, has_reached, row_key
from bridge.projections.stores.base import ClaimLostError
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
from bridge.projections.stores.database import COMMITTED_EARLY, ReadModelDatabase
from bridge.projections.stores.dialects.base import HEAD, LATE, WAITING, chunks
from bridge.projections.stores.errors import translate_errors
from bridge.projections.stores.flush_marks import require_not_flushed
from bridge.projections.stores.lineage import Lineage, lock_projection
from bridge.projections.stores.reset_checks import (
    Clearing,
    clear_record,
    filled_by_others,
    require_cleared,
    require_unharmed,
)
from bridge.projections.stores.sql_history import REPLAYED_KEY, SqlHistory
from bridge.projections.stores.table_record import TableRecord
from bridge.projections.stores.tables import matching
from bridge.projections.stores.writes import Writes
from bridge.records.inbound import Event

__all__ = ["RESET_WAIT_S", "SqlControl"]

_Starts = Mapping[tuple[str, int], PartitionStart]

_DELETED_KEY = "bridge_deleted"

_LOCK_WAIT_S: Final = 2
"""How long a worker waits for a reset before it reports that the database is busy."""

RESET_WAIT_S: Final = 600
"""How long a reset waits for a batch. It keeps its locks meanwhile, so workers cannot starve it."""


@dataclass(slots=True)
class _Queue:
    """The sequence numbers and ids of the dead letters of the entity that is being retried.

    No index has this order, so a query for each next one would read all the others.
    """

    of: tuple[str, EntityKey] | None = None
    heap: list[tuple[int, int]] = field(default_factory=list)
    newest: int = 0


class SqlControl:
    """Implements `StoreControl`."""

    def __init__(self, database: ReadModelDatabase) -> None:
        self.record = TableRecord(database)
        self.lineage = Lineage(database)
        self._database = database
        self._tables = database.tables
        self._upsert = database.dialect.upsert
        self._queue = _Queue()

    async def register(self, projection: str, topics: TagTopics) -> TagTopics:
        async with self._database.transaction("reading the tags") as connection:
            stored = await self._topics(connection, projection)
        if stored == {tag: list(names) for tag, names in topics.items()}:
            return topics
        async with self._database.locking("storing the tags", _LOCK_WAIT_S) as connection:
            await lock_projection(self._database, connection, projection)
            stored = await self._topics(connection, projection)
            is_changed = stored is not None and stored.keys() != topics.keys()
            if stored and is_changed and await self._topics_with_offsets(connection, projection):
                return stored
            await self._store_topics(connection, projection, topics)
        return topics

    def reset(
        self, projection: str, topics: TagTopics, starts: Mapping[tuple[str, int], PartitionStart]
    ) -> AbstractAsyncContextManager[AsyncConnection]:
        return self.reset_together({projection: (topics, starts)}, {})

    def reset_together(
        self, plans: Mapping[str, tuple[TagTopics, _Starts]], must_clear: Mapping[str, Clearing]
    ) -> AbstractAsyncContextManager[AsyncConnection]:
        """Do what `reset` does for several projections, unless that would harm another one.

        Args:
            must_clear: the projections whose rows must be gone at the end of the block.
        """
        clearings = dict(must_clear)
        others: list[Row[Any]] = []

        async def prepare(connection: AsyncConnection) -> None:
            for projection, (topics, starts) in plans.items():
                has_applied = await self._restart(connection, projection, topics, starts)
                if projection in must_clear and not has_applied:
                    clearings[projection] = must_clear[projection]._replace(needs_proof=False)
            others[:] = await filled_by_others(connection, self._tables, plans)

        async def finish(writes: Writes, tx: AsyncConnection) -> None:
            written = await self.record.uses(writes, tx)
            async with self._database.own_session(tx):
                await require_unharmed(tx, plans, others)
                for projection, clearing in clearings.items():
                    await require_cleared(tx, self._tables, projection, clearing, written)
                await clear_record(tx, self._tables, plans)

        rows = {"projection": next(iter(plans))}
        guarded = partial(
            self._database.guarded,
            "resetting the projection",
            rows,
            prepare=prepare,
            lock_wait_s=RESET_WAIT_S,
        )
        return self.record.watched(guarded, finish)

    async def _restart(
        self, connection: AsyncConnection, projection: str, topics: TagTopics, starts: _Starts
    ) -> bool:
        """Return whether the projection has got anywhere since it last started."""
        tables, is_own = self._tables, self._tables.tags.c.projection == projection
        await lock_projection(self._database, connection, projection)
        stored = await self._fence(connection, projection)
        plan = plan_reset(stored, starts)
        await SqlHistory(self._database, connection, projection).extend(plan.passed_again)
        await self._restart_offsets(connection, projection, stored, {**starts, **plan.rows})
        await self._store_topics(connection, projection, topics)
        for table in (tables.heads, tables.late, tables.dead_letters, tables.failures):
            await connection.execute(delete(table).where(table.c.projection == projection))
        is_unknown = or_(tables.tags.c.lost_offsets > 0, tables.tags.c.retired)
        has_lost_offsets = await connection.scalar(select(exists().where(is_own, is_unknown)))
        await connection.execute(
            update(tables.tags).where(is_own).values(lost_offsets=0, retired=None)
        )
        return bool(has_lost_offsets) or any(
            o.next_offset for o in without_replays(stored).values()
        )

    async def offset_rows(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        offsets = self._tables.offsets
        wanted = select(offsets).where(offsets.c.projection == projection)
        async with self._database.transaction("reading the offsets") as connection:
            rows = (await connection.execute(wanted)).all()
        return {
            (row.topic, row.partition): StoredOffset(
                row.epoch, row.next_offset, row.topic_id, row.leader_epoch
            )
            for row in rows
        }

    async def history(
        self, projection: str, topics: Collection[str], entities: Collection[EntityKey]
    ) -> EntityHistory:
        async with self._database.transaction("reading the state before a reset") as connection:
            return await SqlHistory(self._database, connection, projection).read(topics, entities)

    async def initialize(
        self, projection: str, starts: Mapping[tuple[str, int], PartitionStart]
    ) -> None:
        async with self._database.locking("storing the offsets", _LOCK_WAIT_S) as connection:
            await lock_projection(self._database, connection, projection)
            if not await self._topics_with_offsets(connection, projection):
                ids = {topic: start.topic_id for (topic, _), start in starts.items()}
                await require_not_flushed(connection, self._tables, projection, ids)
                await self._restart_offsets(connection, projection, (), starts)

    async def end_rebuild(self, projection: str, mark: str) -> None:
        tables, offsets = self._tables, self._tables.offsets
        is_marked = (offsets.c.projection == projection, offsets.c.topic_id.startswith(mark))
        async with self._database.locking("ending the rebuild", _LOCK_WAIT_S) as connection:
            await lock_projection(self._database, connection, projection)
            counters = select(offsets.c.topic).where(*is_marked, offsets.c.topic_id == mark)
            for topic in (await connection.scalars(counters)).all():
                for table in (offsets, tables.heads, tables.failures):
                    is_own = matching(table, projection=projection, topic=topic)
                    await connection.execute(delete(table).where(*is_own))
            topic_id = func.substr(offsets.c.topic_id, len(mark) + 1)
            await connection.execute(
                update(offsets)
                .where(*is_marked)
                .values(topic_id=topic_id, epoch=offsets.c.epoch + 1)
            )

    async def report(self, failure: PartitionFailure) -> None:
        event = failure.event
        values = {
            "record_offset": failure.offset,
            "next_offset": failure.next_offset,
            "source": event and event.key.source,
            "entity": event and event.key.entity,
            "sequence_nr": event and event.sequence_nr,
            "late": event and event.late,
            "digests": event and event.digests,
            "error": _storable(failure.error),
            "at_ms": failure.at_ms,
        }
        statement = self._upsert(self._tables.failures, list(values))
        async with self._database.locking("storing a failure", _LOCK_WAIT_S) as connection:
            await connection.execute(statement, failure.key._asdict() | values)

    async def failures(self, projection: str) -> Sequence[PartitionFailure]:
        table = self._tables.failures
        columns = columns_of_format_6(table) if self._database.outdated else table.c
        wanted = select(*columns).where(table.c.projection == projection)
        failures = map(_failure, await self._rows("reading the failures", wanted))
        return sorted(failures, key=lambda failure: failure.key)

    async def add_dead_letters(
        self, tx: AsyncConnection, projection: str, letters: Sequence[DeadLetter]
    ) -> bool:
        table = self._tables.dead_letters
        firsts = {entity_of(letter.event): letter for letter in reversed(letters)}
        with translate_errors("storing dead letters"):
            async with self._database.own_session(tx):
                for entity in (entity for entity, first in firsts.items() if not first.error):
                    # The lock holds off a retry that has locked a partition of another topic.
                    last = self._letters(projection, entity, table.c.id).order_by(table.c.id.desc())
                    if await tx.scalar(last.limit(1).with_for_update(read=True)) is None:
                        return False
                if letters:
                    await tx.execute(
                        insert(table), [_letter_row(projection, letter) for letter in letters]
                    )
        return True

    async def waiting(self, projection: str) -> Sequence[WaitingEntity]:
        table = self._tables.dead_letters
        entity, order = (table.c.source, table.c.entity), (table.c.sequence_nr, table.c.id)
        queues = (
            select(
                table.c.id,
                func.row_number().over(partition_by=entity, order_by=order).label("place"),
                func.min(table.c.id).over(partition_by=entity).label("oldest"),
                func.count().over(partition_by=entity).label("events"),
            )
            .where(table.c.projection == projection)
            .subquery()
        )
        wanted = select(table, queues.c.events).join(queues, table.c.id == queues.c.id)
        wanted = wanted.where(queues.c.place == 1).order_by(queues.c.oldest)
        rows = await self._rows("reading the dead letters", wanted)
        return [WaitingEntity(_letter(row), row.events) for row in rows]

    async def first_dead_letter(self, projection: str, entity: EntityKey) -> DeadLetter | None:
        table = self._tables.dead_letters
        queue = self._queue if self._queue.of == (projection, entity) else _Queue()
        self._queue = _Queue()  # a concurrent call makes its own
        numbers = self._letters(projection, entity, table.c.sequence_nr, table.c.id)
        async with self._database.transaction("reading a dead letter") as connection:
            while True:
                is_fresh = not queue.heap
                newer = numbers.where(table.c.id > (0 if is_fresh else queue.newest))
                for newer_row in await connection.execute(newer):
                    heappush(queue.heap, (newer_row.sequence_nr, newer_row.id))
                    queue.newest = max(queue.newest, newer_row.id)
                while queue.heap:
                    first = select(table).where(table.c.id == queue.heap[0][1])
                    if row := (await connection.execute(first)).first():
                        self._queue = replace(queue, of=(projection, entity))
                        return _letter(row)
                    heappop(queue.heap)
                if is_fresh:
                    return None

    @asynccontextmanager
    async def take(self, projection: str, letter: DeadLetter) -> AsyncIterator[AsyncConnection]:
        table, offsets = self._tables.dead_letters, self._tables.offsets
        queue = self._letters(
            projection, entity_of(letter.event), table.c.id, table.c.topic, table.c.partition
        ).limit(1)
        # In a transaction of its own, or the handler's snapshot could be older than the lock.
        found = await self._rows("reading a dead letter", queue.order_by(table.c.id.desc()))
        first = await self.first_dead_letter(projection, entity_of(letter.event))
        if not found or first is None or first.id != letter.id:
            raise ClaimLostError
        partition = PartitionKey(projection, found[0].topic, found[0].partition)._asdict()
        lock = update(offsets).where(*matching(offsets, **partition))
        is_letter = table.c.id == letter.id

        async def prepare(connection: AsyncConnection) -> None:
            await connection.execute(lock.values(epoch=offsets.c.epoch))
            held = await connection.execute(
                update(table).where(is_letter).values(error=table.c.error)
            )
            if held.rowcount != 1:
                raise ClaimLostError

        async def record(connection: AsyncConnection) -> None:
            await connection.execute(delete(table).where(is_letter))

        guarded = partial(
            self._database.guarded,
            "taking a dead letter",
            partition,
            prepare=prepare,
            record=record,
            turn=self._database.turn(projection),
        )
        async with self.record.batch(projection, guarded) as connection:
            yield connection

    async def set_error(self, projection: str, letter: DeadLetter, error: str) -> None:
        table = self._tables.dead_letters
        change = update(table).where(*matching(table, projection=projection, id=letter.id))
        async with self._database.locking("storing a failure", _LOCK_WAIT_S) as connection:
            await connection.execute(change.values(error=_storable(error)))

    async def add_skipped(
        self, tx: AsyncConnection, projection: str, skipped: SkippedEvent
    ) -> None:
        row = {
            "projection": projection,
            "topic": skipped.topic,
            "partition": skipped.partition,
            "record_offset": skipped.offset,
            "entity": None if skipped.persistence_id is None else skipped.persistence_id.encode(),
            "sequence_nr": skipped.sequence_nr,
            "action": skipped.action,
            "operator": _storable(skipped.by),
            "note": _storable(skipped.note),
            "at_ms": skipped.at_ms,
        }
        with translate_errors("storing an audit record"):
            async with self._database.own_session(tx):
                await tx.execute(insert(self._tables.skipped), row)

    async def skipped(self, projection: str) -> Sequence[SkippedEvent]:
        table = self._tables.skipped
        wanted = select(table).where(table.c.projection == projection).order_by(table.c.id)
        return [_skipped(row) for row in await self._rows("reading the audit records", wanted)]

    async def has_applied(
        self,
        projection: str,
        persistence_id: str,
        sequence_nr: int | str,
        *,
        tags: Collection[str] | None = None,
        source: str | None = None,
    ) -> bool:
        entity = persistence_id.encode()
        row = row_key(entity, str(sequence_nr))
        reached = await self.reached(projection, [entity], tags, source, {row: entity})
        return row in reached or has_reached(reached.get(entity), sequence_nr)

    def for_waiters(self) -> SqlControl:
        """Return a control that takes none of the worker's connections."""
        return SqlControl(self._database.beside(":waiters"))

    async def reached(
        self,
        projection: str,
        ids: Sequence[bytes],
        tags: Collection[str] | None,
        source: str | None,
        rows: Mapping[bytes, bytes],
    ) -> Mapping[bytes, int]:
        """Return, for each known entity, the highest number for which `has_applied` is true.

        Args:
            rows: the entity of each `row_key`. For an outbox table the result has no entities, but
                those of these keys that are applied, and its `OUTBOX_MARKS`.
        """
        reached: dict[bytes, int] = {}
        async with self._database.transaction("reading the last sequence numbers") as connection:
            if tags:
                stored = await self._topics(connection, projection) or {}
                topics: Collection[str] = {topic for tag in tags for topic in stored.get(tag, ())}
            else:
                topics = await self._topics_with_offsets(connection, projection)
            for topic in (topic for topic in topics if not topic.startswith(REPLAY_PREFIX)):
                # The source comes before the entity in the key, so skip from one to the next.
                key = PartitionKey(projection, topic, 0)
                next_source = partial(self._database.dialect.next_source, connection, *key[:2])
                current = await next_source(None) if source is None else source
                while current is not None:
                    found = await self._reached_in(connection, key, current, ids, rows)
                    reached |= {id_: max(nr, reached.get(id_, nr)) for id_, nr in found.items()}
                    current = await next_source(current) if source is None else None
        return reached

    async def _reached_in(
        self,
        connection: AsyncConnection,
        key: PartitionKey,
        source: str,
        ids: Sequence[bytes],
        rows: Mapping[bytes, bytes],
    ) -> Mapping[bytes, int]:
        look_up = partial(self._database.dialect.look_up, connection, key, source)
        found = await look_up([*ids, *OUTBOX_MARKS])
        if marks := {id_: 0 for _, id_, *_ in found if id_ in OUTBOX_MARKS}:
            found = await look_up([*ids, *rows])
        firsts: dict[bytes, int] = {}
        letters = self._tables.dead_letters
        for waiting in chunks([id_ for kind, id_, *_ in found if kind == WAITING]):
            query = select(letters.c.entity, func.min(letters.c.sequence_nr)).where(
                *matching(letters, projection=key.projection, source=source),
                letters.c.entity.in_(waiting),
            )
            grouped = await connection.execute(query.group_by(letters.c.entity))
            firsts |= {row.entity: row[1] for row in grouped}
        if marks:
            return marks | {
                id_: number
                for kind, id_, number, *_ in found
                if kind == LATE and id_ in rows and number < firsts.get(rows[id_], number + 1)
            }
        return {
            id_: min(number, firsts.get(id_, number + 1) - 1)
            for kind, id_, number, *_ in found
            if kind == HEAD
        }

    async def _fence(
        self, connection: AsyncConnection, projection: str
    ) -> dict[tuple[str, int], StoredOffset]:
        """Wait for the batches in flight, end all claims, and return the offsets."""
        offsets = self._tables.offsets
        is_own = offsets.c.projection == projection
        await connection.execute(update(offsets).where(is_own).values(epoch=offsets.c.epoch + 1))
        return {
            (row.topic, row.partition): StoredOffset(
                row.epoch, row.next_offset, row.topic_id.replace(COMMITTED_EARLY, ""), None
            )
            for row in await connection.execute(select(offsets).where(is_own))
        }

    async def _restart_offsets(
        self,
        connection: AsyncConnection,
        projection: str,
        stored: Collection[tuple[str, int]],
        starts: Mapping[tuple[str, int], PartitionStart],
    ) -> None:
        offsets = self._tables.offsets
        # Rows are updated in place: a claim that waits for one must find it afterwards.
        for partition in stored:
            if partition not in starts:
                is_row = matching(offsets, **PartitionKey(projection, *partition)._asdict())
                await connection.execute(delete(offsets).where(*is_row))
        restart = self._upsert(offsets, ["next_offset", "topic_id", "leader_epoch"])
        for partition, (topic_id, offset) in starts.items():
            start = {"epoch": 1, "next_offset": offset, "topic_id": topic_id, "leader_epoch": None}
            await connection.execute(
                restart, PartitionKey(projection, *partition)._asdict() | start
            )

    async def _topics(self, connection: AsyncConnection, projection: str) -> TagTopics | None:
        tags = self._tables.tags
        found = await connection.scalar(
            select(tags.c.topics).where(tags.c.projection == projection)
        )
        return None if found is None else dict(json.loads(found))

    async def _store_topics(
        self, connection: AsyncConnection, projection: str, topics: TagTopics
    ) -> None:
        tags, value = self._tables.tags, json.dumps({t: list(names) for t, names in topics.items()})
        await connection.execute(
            update(tags).where(tags.c.projection == projection).values(topics=value)
        )

    async def _topics_with_offsets(self, connection: AsyncConnection, projection: str) -> set[str]:
        offsets = self._tables.offsets
        wanted = select(offsets.c.topic).where(offsets.c.projection == projection).distinct()
        return set(await connection.scalars(wanted))

    def _letters(self, projection: str, entity: EntityKey, *columns: Any) -> Select[Any]:
        table = self._tables.dead_letters
        return select(*columns).where(*matching(table, projection=projection, **entity._asdict()))

    async def _rows(self, doing: str, query: Select[Any]) -> Sequence[Row[Any]]:
        async with self._database.transaction(doing) as connection:
            return (await connection.execute(query)).all()


def _storable(message: str) -> str:
    """Escape the characters that a text column rejects."""
    return message.replace("\0", r"\x00").encode(errors="backslashreplace").decode()


def _failure(row: Row[Any]) -> PartitionFailure:
    event = None
    if row.entity is not None:
        entity = EntityKey(row.source, row.entity)
        digests = row._mapping.get("digests") or UNKNOWN  # a reader may precede the migration
        event = IncomingEvent(entity, row.sequence_nr, row.late, row.record_offset, digests)
    key = PartitionKey(row.projection, row.topic, row.partition)
    return PartitionFailure(key, row.record_offset, row.next_offset, event, row.error, row.at_ms)


def _letter_row(projection: str, letter: DeadLetter) -> dict[str, object]:
    event = letter.event
    # Stored dead letters have these flags as metadata, so readers need to know only that form.
    flags = (REPLAYED_KEY, event.replayed), (_DELETED_KEY, event.deleted)
    attributes = {
        "type": event.type,
        "content_type": event.content_type,
        "tags": event.tags,
        "timestamp_ms": event.timestamp_ms,
        "metadata": {**event.metadata, **{key: "true" for key, is_set in flags if is_set}},
        "journal": event.journal,
        "late": event.late,
    }
    return {
        "projection": projection,
        "topic": event.topic,
        "partition": event.partition,
        "record_offset": event.offset,
        **entity_of(event)._asdict(),
        "sequence_nr": event.sequence_nr,
        "attributes": json.dumps(attributes),
        "payload": event.payload,
        "error": letter.error and _storable(letter.error),
        "at_ms": letter.at_ms,
    }


def _letter(row: Row[Any]) -> DeadLetter:
    attributes = json.loads(row.attributes)
    attributes["tags"] = tuple(attributes["tags"])
    attributes["replayed"] = attributes["metadata"].pop(REPLAYED_KEY, None) is not None
    attributes["deleted"] = attributes["metadata"].pop(_DELETED_KEY, None) is not None
    attributes["metadata"] = MappingProxyType(attributes["metadata"])
    event = Event(
        persistence_id=row.entity.decode(),
        sequence_nr=row.sequence_nr,
        payload=row.payload,
        source=row.source,
        topic=row.topic,
        partition=row.partition,
        offset=row.record_offset,
        **attributes,
    )
    return DeadLetter(event, row.error, row.at_ms, row.id)


def _skipped(row: Row[Any]) -> SkippedEvent:
    location = (row.topic, row.partition, row.record_offset)
    event = (None if row.entity is None else row.entity.decode(), row.sequence_nr)
    return SkippedEvent(row.action, *location, *event, row.operator, row.note, row.at_ms)
