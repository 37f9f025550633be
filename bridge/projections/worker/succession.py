"""Let a projection and its successor share the side effects, so that each event has them once.

An event is a replay for one of them if the other has applied it. They could both apply a new event
at the same moment, so the successor stays behind while its predecessor has workers.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from time import monotonic
from typing import Final

from bridge.core.projection.offsets import DEDUPE_WINDOW_OFFSETS, IncomingEvent, PartitionKey
from bridge.projections.rebuild_mark import JOURNAL_PREFIX
from bridge.projections.replays import Replays, replays_of_other
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.control import entity_of
from bridge.projections.stores.sql_control import SqlControl
from bridge.projections.worker.ports import PartitionId
from bridge.records.inbound import Event, InboundRecord
from bridge.records.subscription import Subscription

__all__ = ["PredecessorBarrier", "Succession"]

_Items = Sequence[tuple[Event, IncomingEvent]]

_LOOK_EVERY_S: Final = 1.0
_PAUSE_S: Final = 0.02


class PredecessorBarrier:
    """Holds a successor's records back.

    Args:
        topics_in_use: returns the topics that the predecessor's workers own, or None during a
            rebalance; blocks.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        topics_in_use: Callable[[], Collection[str] | None] = tuple,
    ) -> None:
        self._store = projection.store
        self._predecessor = projection.replaces
        self._topics_in_use = topics_in_use
        self._in_use: Collection[str] | None = None
        self._next_look_s = 0.0

    async def admitted(
        self, tp: PartitionId, records: Sequence[InboundRecord]
    ) -> Sequence[InboundRecord]:
        """Return the first records, up to one that a worker of the predecessor is yet to apply."""
        if self._predecessor is None or not records:
            return records
        stored = (await self._store.stored(self._predecessor)).get(tp)
        passed = [record for record in records if stored and record.offset < stored.next_offset]
        if passed:
            return passed
        # That it has no workers is asked each time, because one may just have started.
        if self._is_free(tp) or monotonic() >= self._next_look_s:
            self._in_use = await asyncio.to_thread(self._topics_in_use)
            self._next_look_s = monotonic() + _LOOK_EVERY_S
        if self._is_free(tp):
            return records
        await asyncio.sleep(_PAUSE_S)  # a worker that has records does not wait in its fetch
        return ()

    def _is_free(self, tp: PartitionId) -> bool:
        return self._in_use is not None and tp[0] not in self._in_use


class Succession:
    """Finds the events that a projection's predecessor or successors have applied."""

    def __init__(self, projection: ProjectionSpec, subscription: Subscription) -> None:
        self._names_of = subscription.names_of
        self._name = projection.name
        self._store = projection.store
        self._predecessor = projection.replaces
        self._successors: Collection[str] = ()
        self._next_look_s = 0.0

    async def applied_by_others(self, items: _Items) -> Collection[int]:
        """Return the offsets of those events."""
        control = self._store.control
        if isinstance(control, SqlControl) and monotonic() >= self._next_look_s:
            self._successors = await control.lineage.successors(self._name)
            self._next_look_s = monotonic() + _LOOK_EVERY_S
        others = filter(None, (self._predecessor, *self._successors))
        return {offset for other in others for offset in await self._applied_by(other, items)}

    async def _applied_by(self, other: str, items: _Items) -> Collection[int]:
        control = self._store.control
        rows = await control.offset_rows(other)
        passed = await self._remembered(other, {topic for topic, _ in rows}, items)

        # Its dedupe state lacks the entities that have expired, and what a reset has undone.
        rule = replays_of_other(rows, await self._store.stored(self._name))
        rest = [
            (event, seen)
            for event, seen in items
            if seen.offset not in passed
            and (event.offset < 0 or rule.covers(event.topic, event.partition, event.offset))
        ]
        if rest:
            topics = {name for e, _ in rest for name in (e.topic, JOURNAL_PREFIX + e.journal)}
            heads, unapplied = await control.history(other, topics, {seen.key for _, seen in rest})
            passed.update(
                seen.offset
                for event, seen in rest
                if (seen.key, seen.sequence_nr) not in unapplied
                and _had_passed(rule, event, seen, heads.get(seen.key))
            )

        for first, _ in await control.waiting(other) if passed else ():
            if not first.event.replayed:
                entity, number = entity_of(first.event), first.event.sequence_nr
                passed -= {
                    s.offset for _, s in items if s.key == entity and s.sequence_nr >= number
                }
        return passed

    async def _remembered(self, other: str, topics: Collection[str], items: _Items) -> set[int]:
        """Return the offsets of the events that would be duplicates in a topic of another."""
        by_topic = defaultdict[str, list[IncomingEvent]](list)
        for event, seen in items:
            for topic in self._names_of(event.topic).of_tags(event.tags):
                if topic in topics:
                    by_topic[topic].append(seen)
        passed: set[int] = set()
        for topic, events in by_topic.items():
            known = await self._store.known(PartitionKey(other, topic, 0), {e.key for e in events})
            passed.update(event.offset for event in events if not known.is_new(event))
        return passed


def _had_passed(rule: Replays, event: Event, seen: IncomingEvent, head: int | None) -> bool:
    if event.offset >= 0:
        return rule.had_passed(event.topic, event.partition, seen, head)
    if head is not None:  # a rebuild from the journal has no offsets to compare
        return event.sequence_nr <= head
    return any(
        topic == event.topic and point.offset > DEDUPE_WINDOW_OFFSETS  # the entity may have expired
        for (topic, _), point in rule.reached.items()
    )
