"""What a `SqlStore` keeps of each entity at a reset, to recognize the events that are replayed.

The rows are in the dedupe tables, under a name that no projection can have. In the table of heads
they are the last sequence numbers, and in that of late events the events that were never applied.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from sqlalchemy import delete, func, insert, literal, select, union_all, update
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.core.projection.offsets import EntityKey, PartitionKey
from bridge.projections.rebuild_mark import JOURNAL_PREFIX
from bridge.projections.stores.control import EntityHistory
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.dialects.base import DEDUPE_COLUMNS, HEAD, LATE
from bridge.projections.stores.tables import matching

__all__ = ["REPLAYED_KEY", "SqlHistory"]

REPLAYED_KEY: Final = "bridge_replayed"
"""In the metadata of a dead letter that is a replay."""


class SqlHistory:
    """The rows of one projection, in one transaction."""

    def __init__(
        self, database: ReadModelDatabase, connection: AsyncConnection, projection: str
    ) -> None:
        self._tables = database.tables
        self._dialect = database.dialect
        self._connection = connection
        self._projection = projection
        self._name = f"{projection}:replay"

    async def read(self, topics: Collection[str], entities: Iterable[EntityKey]) -> EntityHistory:
        """Return what `StoreControl.history` does."""
        by_source: dict[str, list[bytes]] = defaultdict(list)
        for source, id_ in entities:
            by_source[source].append(id_)
        heads: dict[EntityKey, int] = {}
        unapplied = set()
        for topic in topics:
            key = PartitionKey(self._name, topic, 0)
            for source, ids in by_source.items():
                rows = await self._dialect.look_up(self._connection, key, source, ids)
                for kind, id_, number, _ in rows:
                    entity = EntityKey(source, id_)
                    if kind == HEAD:
                        heads[entity] = max(number, heads.get(entity, number))
                    elif kind == LATE:
                        unapplied.add((entity, number))
        return EntityHistory(heads, unapplied)

    async def extend(self, passed_again: Mapping[tuple[str, int], int]) -> None:
        """Add the dedupe state and the dead letters, before a reset deletes them."""
        await self._drop_passed(passed_again)
        await self._add_dead_letters()
        await self._add_heads()

    async def _drop_passed(self, offsets: Mapping[tuple[str, int], int]) -> None:
        """Delete the unapplied events that were delivered again since."""
        events, heads = self._tables.late, self._tables.heads
        is_kept = events.c.projection == self._name
        if (
            await self._connection.scalar(select(events.c.partition).where(is_kept).limit(1))
            is None
        ):
            return
        own = select(self._tables.offsets.c.topic).where(
            self._tables.offsets.c.projection == self._projection
        )
        topics = await self._connection.scalars(own.distinct())
        journals = [topic for topic in topics if topic.startswith(JOURNAL_PREFIX)]
        for topic in (events.c.topic, *journals):
            entity = {"topic": topic, "source": events.c.source, "entity": events.c.entity}
            head = select(heads.c.sequence_nr).where(
                *matching(heads, projection=self._projection, **entity)
            )
            is_passed = events.c.sequence_nr <= head.scalar_subquery()
            await self._connection.execute(delete(events).where(is_kept, is_passed))
        for (name, partition), offset in offsets.items():  # their entities may have expired
            where = matching(events, topic=name, partition=partition)
            is_passed = events.c.seen_offset.between(0, offset - 1)
            await self._connection.execute(delete(events).where(is_kept, *where, is_passed))

    async def _add_dead_letters(self) -> None:
        letters = self._tables.dead_letters
        event = [letters.c[name] for name in DEDUPE_COLUMNS[1:-1]]
        wanted = select(*event, letters.c.record_offset.label("seen_offset")).where(
            letters.c.projection == self._projection,
            ~letters.c.attributes.contains(f'"{REPLAYED_KEY}": ', autoescape=True),
        )
        found = (await self._connection.execute(wanted)).mappings()
        if rows := [{"projection": self._name, **row} for row in found]:
            add = self._dialect.upsert(self._tables.late, ["partition", "seen_offset"])
            await self._connection.execute(add, rows)

    async def _add_heads(self) -> None:
        """Raise each entity's number in this history to the highest that the projection has seen.

        An upsert that keeps the higher value differs in every dialect. So the maxima are inserted
        under a temporary name, the history's old rows are deleted, and the new ones are renamed.
        """
        heads, late = self._tables.heads, self._tables.late
        merged = f"{self._projection}:merge"
        sources = ((heads, self._name), (heads, self._projection), (late, self._projection))
        selects = [
            select(table.c.topic, table.c.source, table.c.entity, table.c.sequence_nr).where(
                table.c.projection == owner
            )
            for table, owner in sources
        ]
        known = union_all(*selects).subquery()
        *entity, number = known.c
        name = literal(merged, heads.c.projection.type)
        highest = select(name, *entity, func.max(number), literal(0), literal(0)).group_by(*entity)
        await self._connection.execute(insert(heads).from_select(DEDUPE_COLUMNS, highest))
        await self._connection.execute(delete(heads).where(heads.c.projection == self._name))
        rename = update(heads).where(heads.c.projection == merged).values(projection=self._name)
        await self._connection.execute(rename)
