"""Claim partitions, and detect topics that were recreated, truncated or have lost records."""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from bridge.core.model.cursor import TopicIdentity
from bridge.core.plurals import count_of
from bridge.core.projection.offsets import PartitionKey, PartitionOwnership, StoredOffset
from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.admin.log_ranges import LogRange
from bridge.projections.hints import command
from bridge.projections.rebuild_mark import events_left
from bridge.projections.replays import read_replays
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import BusyError, locks_of
from bridge.projections.stores.control import PartitionStart
from bridge.projections.worker.ports import LogInspector, PartitionId, TopicAdmin

__all__ = ["PartitionClaimer"]

_MAX_SHORT_LOG_CHECKS = 10
"""Retries while the high watermark is below the stored offset: a new leader may lag briefly."""

_NO_TOPICS = {("start:now", 0): PartitionStart("", 0)}
"""Records a first start at which no topic existed. No topic name has a colon."""


class PartitionClaimer:
    """Claims partitions for one projection and validates their stored offsets."""

    def __init__(self, projection: ProjectionSpec, topics: TopicAdmin, logs: LogInspector) -> None:
        self._projection = projection
        self._from_journal = command("reset", projection.name, "--from-journal")
        self._rebuild = f"rebuild the read model with {self._from_journal}"
        self._store = projection.store
        self._topics = topics
        self._logs = logs
        self._short: dict[PartitionId, int] = {}

    async def begin(self, topics: Iterable[str]) -> None:
        """With ``start="now"``, store the ends of all partitions, unless there are offsets."""
        name = self._projection.name
        if self._projection.start != "now" or await self._store.stored(name):
            return
        found = await asyncio.to_thread(self._topics.identities, topics)
        partitions = [(topic.name, p) for topic in found.values() for p in range(topic.partitions)]
        ends = await asyncio.to_thread(self._logs.stable_ends, partitions)
        starts = {tp: PartitionStart(found[tp[0]].topic_id, end) for tp, end in ends.items()}
        await self._store.control.initialize(name, starts or _NO_TOPICS)

    async def take(
        self, partitions: Collection[PartitionId]
    ) -> dict[PartitionId, PartitionOwnership]:
        """Claim partitions, skipping those whose topic does not exist at the moment.

        Raises:
            OperatorError: a stored offset does not match its topic. It is left unchanged.
            BusyError: the read model is being rebuilt from the journal.
        """
        names = {topic for topic, _ in partitions}
        identities = await asyncio.to_thread(self._topics.identities, names)
        existing = [
            (t, p) for t, p in partitions if t in identities and p < identities[t].partitions
        ]
        # Read the leader epoch before any fetch, so that fetched records are known to come from it.
        ranges = await asyncio.to_thread(self._logs.ranges, existing)
        stored = await self._stored_unless_rebuilding()
        try:
            claims = {
                tp: await self._claim(tp, identities[tp[0]], ranges[tp], first=tp not in stored)
                for tp in existing
            }
        finally:  # a rebuild that has begun meanwhile voids the claims, and explains their errors
            await self._stored_unless_rebuilding()
        replays = await read_replays(self._store.control, self._projection.name)
        return {tp: replace(claim, replays=replays) for tp, claim in claims.items()}

    async def ranges(self, topics: Iterable[TopicIdentity]) -> Mapping[PartitionId, LogRange]:
        """Return the first offset and the high watermark of all partitions."""
        partitions = [(topic.name, p) for topic in topics for p in range(topic.partitions)]
        return await asyncio.to_thread(self._logs.ranges, partitions)

    async def ends(self, topics: Iterable[TopicIdentity]) -> dict[PartitionId, int]:
        """Return the high watermarks of all partitions that have ever held a record."""
        ranges = await self.ranges(topics)
        return {tp: log.end for tp, log in ranges.items() if log.end > 0}

    async def high_watermarks(self, partitions: Iterable[PartitionId]) -> dict[PartitionId, int]:
        """Return the ends of some partitions, with the records of open transactions."""
        ranges = await asyncio.to_thread(self._logs.ranges, partitions)
        return {tp: log.end for tp, log in ranges.items()}

    async def is_lagging(
        self, topics: Mapping[str, TopicIdentity], ends: Mapping[PartitionId, int]
    ) -> bool:
        """Return whether any worker of the group has yet to apply records below `ends`."""
        stored = await self._store.stored(self._projection.name)
        if events_left(stored) is not None:
            return True
        for tp, end in ends.items():
            found = stored.get(tp)
            if found is None or found.next_offset < end:
                return True
            if found.topic_id != topics[tp[0]].topic_id:
                return True  # the topic was recreated; the next claim reports it
        # A stored offset above the current high watermark means that the log was truncated.
        now = await asyncio.to_thread(self._logs.ranges, ends)
        return any(stored[tp].next_offset > log.end for tp, log in now.items())

    async def check(
        self, claims: Mapping[PartitionId, PartitionOwnership], others: Iterable[str] = ()
    ) -> tuple[set[PartitionId], Mapping[str, TopicIdentity]]:
        """Return the partitions that must be claimed again for a new leader, and all topics.

        Kafka clients do not notice that a topic was recreated, and continue at the same offset. So
        call this after each fetch, before its records are applied.

        Args:
            others: further topics to describe.

        Raises:
            OperatorError: a topic was recreated.
        """
        names = {topic for topic, _ in claims}.union(others)
        identities = await asyncio.to_thread(self._topics.identities, names)
        for (topic, _), claim in claims.items():
            self._require_same(claim, identities.get(topic))
        epochs = await asyncio.to_thread(self._logs.leader_epochs, claims)
        return {tp for tp, claim in claims.items() if epochs[tp] != claim.leader_epoch}, identities

    async def _stored_unless_rebuilding(self) -> Mapping[PartitionId, StoredOffset]:
        stored = await self._store.stored(self._projection.name)
        if (left := events_left(stored)) is not None:
            events = count_of(left, "event")
            raise BusyError(
                f"projection {self._projection.name} waits for {self._from_journal}, which has "
                f"{events} left",
                "if that command has failed or was killed, run it again",
                code="projection-rebuilding",
            )
        return stored

    async def _claim(
        self, tp: PartitionId, identity: TopicIdentity, log: LogRange, *, first: bool
    ) -> PartitionOwnership:
        earliest = self._projection.start == "earliest-available"
        if first and not earliest and log.start > 0:
            hint = f"{self._rebuild}; start='earliest-available' starts at the first record left"
            raise self._records_deleted(tp, 0, log, hint)
        key = PartitionKey(self._projection.name, *tp)
        initial = log.start if earliest else 0
        claim = await self._store.claim(key, identity.topic_id, initial)
        locks_of(self._store).note_claim(claim)
        self._require_same(claim, identity)
        if claim.next_offset < log.start:
            raise self._records_deleted(
                tp,
                claim.next_offset,
                log,
                f"the stored offset is left as it is; {self._rebuild}, or accept the loss "
                "as the documentation of projections says",
            )
        await self._require_untruncated(tp, claim, log)
        return replace(claim, leader_epoch=log.leader_epoch)

    def _records_deleted(
        self, tp: PartitionId, offset: int, log: LogRange, hint: str
    ) -> OperatorError:
        records = count_of(log.start - offset, "record at most was", "records at most were")
        return OperatorError(
            f"projection {self._projection.name}: partition {tp[1]} of topic {tp[0]} begins at "
            f"offset {log.start}: offsets {offset} to {log.start - 1} are gone, {records} lost",
            hint,
            code="projection-offsets",
        )

    def _require_same(self, claim: PartitionOwnership, found: TopicIdentity | None) -> None:
        topic = claim.key.topic
        if found is None:  # deleted, or not yet known to a broker that has just started
            raise UnavailableError(
                f"Kafka: topic {topic} (id {claim.topic_id}) does not exist",
                "if it was deleted, the projection's offsets belong to records that are gone",
                code="kafka-unavailable",
            )
        if found.topic_id == claim.topic_id:
            return
        raise OperatorError(
            f"projection {self._projection.name}: topic {topic} (id {claim.topic_id}) was deleted "
            f"and recreated (id {found.topic_id}): the stored offset {claim.next_offset} belongs "
            "to records that are gone",
            f"{self._rebuild}, or without the flag from the current topic",
            code="projection-offsets",
        )

    async def _require_untruncated(
        self, tp: PartitionId, claim: PartitionOwnership, log: LogRange
    ) -> None:
        offset, epoch = claim.next_offset, claim.leader_epoch
        if epoch is not None and log.leader_epoch is not None:
            # A log only grows under one leader; after a leader change, query for truncation.
            suspect = offset > log.end or (offset > 0 and epoch != log.leader_epoch)
            if suspect and await asyncio.to_thread(self._logs.was_truncated, tp, offset, epoch):
                raise self._truncated(tp, offset)
            return
        self._short[tp] = self._short.get(tp, 0) + 1 if offset > log.end else 0
        if self._short[tp] > _MAX_SHORT_LOG_CHECKS:
            raise self._truncated(tp, offset)
        if self._short[tp] > 0:
            raise UnavailableError(
                f"Kafka: partition {tp[1]} of {tp[0]} ends at offset {log.end}, below the "
                f"stored {offset}",
                "a leader that was just elected may still be catching up",
                code="kafka-unavailable",
            )

    def _truncated(self, tp: PartitionId, offset: int) -> OperatorError:
        return OperatorError(
            f"projection {self._projection.name}: partition {tp[1]} of topic {tp[0]} has "
            f"lost records below the stored offset {offset}: its log was truncated",
            f"a broker lost acknowledged records; {self._rebuild}",
            code="projection-offsets",
        )
