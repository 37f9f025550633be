"""The main loop of a projection: subscribe, claim partitions, fetch and apply batches."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from itertools import count

from bridge import span_hooks
from bridge.core.model.backoff import Backoff
from bridge.core.model.cursor import TopicIdentity
from bridge.core.projection.offsets import PartitionOwnership
from bridge.errors import BridgeError, OperatorError, UnavailableError
from bridge.kafka.acl.errors import is_acl_missing_at_start
from bridge.logs import get_logger
from bridge.projections.hints import command
from bridge.projections.running import ProjectionHealth
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import BusyError
from bridge.projections.stores.control import TagTopics
from bridge.projections.worker.applier import Applier
from bridge.projections.worker.blocked import BlockWatch
from bridge.projections.worker.claimer import PartitionClaimer
from bridge.projections.worker.failures import now_s
from bridge.projections.worker.foreign_stores import ForeignStoreWatch
from bridge.projections.worker.inbox import RecordInbox
from bridge.projections.worker.lanes import LaneFinder
from bridge.projections.worker.ports import Consumer, PartitionId, TopicAdmin, WorkerObserver
from bridge.projections.worker.store_checks import StoreChecks
from bridge.projections.worker.succession import PredecessorBarrier
from bridge.projections.worker.switch_barrier import SwitchBarrier
from bridge.records.formats.decoder import PayloadDecoder
from bridge.records.subscription import Subscription

__all__ = ["Worker", "require_same_tags"]

_log = get_logger("bridge.projection")

REVOCATION_S = 8.0
"""How long a rebalance waits for the batch in flight; after that the batch is fenced."""

_START_LIMIT_S = 30.0
"""How long a worker that has never reached its read model keeps trying."""

_TOPICS_EVERY_S = 2.0
_WARN_EVERY_S = 60.0
_CAUGHT_UP_PAUSE_S = 0.05
_RECLAIM_S = 1.0
"""Pause before a lost partition is claimed again, because the group may be about to revoke it."""

_IDLE_WAIT_MS = 100
_BUSY_WAIT_MS = 5
"""A fetch's wait after a round with records. A lane may lack only a marker, which ends no wait."""

_RETRY_PAUSE = Backoff(first_ms=200, max_ms=5_000)


class Worker:
    """Runs one projection as a member of its consumer group."""

    def __init__(
        self,
        projection: ProjectionSpec,
        subscription: Subscription,
        consumer: Consumer,
        topics: TopicAdmin,
        claims: PartitionClaimer,
        observer: WorkerObserver | None = None,
        decoder: PayloadDecoder | None = None,
        barrier: SwitchBarrier | None = None,
        is_relayed: Callable[[str], bool] = lambda _: False,
        checks: StoreChecks | None = None,
        predecessor: PredecessorBarrier | None = None,
    ) -> None:
        self._error: BridgeError | None = None
        self._releasing = asyncio.Event()
        self._projection = projection
        self._store = projection.store
        self._subscription = subscription
        self._consumer = consumer
        self._topics = topics
        self._claimer = claims
        self._barrier = barrier or SwitchBarrier(projection, lambda _: ())
        self._checks = checks or StoreChecks(projection)
        self._predecessor = predecessor or PredecessorBarrier(projection)
        self._applier = Applier(
            projection,
            subscription,
            self._pause,
            observer,
            decoder,
            self._releasing.is_set,
            is_relayed,
            lambda: not self._partitions <= self.owned,
            may_block=True,
        )
        self.blocking_call = self._applier.blocking_call
        self._foreign_stores = ForeignStoreWatch(projection, consumer)
        self._partitions: frozenset[PartitionId] = frozenset()
        self._claims: dict[PartitionId, PartitionOwnership] = {}
        self._described: Mapping[str, TopicIdentity] = {}
        self._lane_finder = LaneFinder(subscription, self._barrier.counts_of)
        self._lanes: list[list[PartitionId]] = []
        self._inbox = RecordInbox(subscription, self._claims)
        self._wait_ms = _IDLE_WAIT_MS
        self._not_before: dict[PartitionId, float] = {}
        self._batch = asyncio.Lock()
        self._querying = asyncio.Lock()
        self._ready = asyncio.Event()
        self._assignment = 0
        self._stopping = self._has_read = False
        self._subscribed: frozenset[str] = frozenset()
        self._next_refresh_s = self._next_warning_s = 0.0
        self._unreported: frozenset[str] = frozenset()

    @property
    def error(self) -> BridgeError | None:
        """Why it is not ready, such as a server's error that it is retrying."""
        errors = (self._error, self._applier.error, self._foreign_stores.error)
        return next(filter(None, errors), self._consumer.problem)

    @property
    def health(self) -> ProjectionHealth:
        """Its state."""
        if self._stopping:
            return ProjectionHealth("stopped")
        if error := self.error:
            return ProjectionHealth("unavailable", error)
        return ProjectionHealth("running" if self._ready.is_set() else "starting")

    @property
    def stopping(self) -> bool:
        """Whether it is stopping or has stopped."""
        return self._stopping

    @property
    def owned(self) -> frozenset[PartitionId]:
        """The partitions that the group has assigned to it."""
        return frozenset(self._consumer.assigned() if self._subscribed else ())

    def stop(self) -> None:
        """Request a clean shutdown: finish the batch in flight unless it is slow."""
        self._stopping = True
        self._release()

    async def run(self) -> None:
        """Run until stopped.

        Raises:
            BridgeError: the projection has failed permanently.
        """
        with span_hooks.untraced(self._consumer.group):
            await self._run()

    async def _run(self) -> None:
        # A new topic takes a moment to reach every broker's metadata, so do not warn yet.
        self._next_warning_s = now_s() + _TOPICS_EVERY_S
        is_open = False
        try:
            is_open = await self._retrying(self._store.open, _START_LIMIT_S)
            if is_open and await self._retrying(self._register, _START_LIMIT_S):
                await self._consumer.start(self)
                self._ready.set()
                began_s = now_s()
                while await self._retrying(self._round, began_s=began_s):
                    pass
        finally:
            self._stopping = True
            self._ready.set()
            self._report_missing_topics()
            await self._consumer.stop()
            if is_open:
                async with self._querying:  # a running query would leave its connection open
                    await self._store.close()

    async def _retrying(
        self,
        step: Callable[[], Awaitable[None]],
        limit_s: float = math.inf,
        began_s: float | None = None,
    ) -> bool:
        """Repeat a step until it succeeds; return False if the worker is stopped first.

        Args:
            limit_s: how long to retry a server that is not merely busy.
            began_s: when the worker began to read; by default, now.
        """
        began_s = now_s() if began_s is None else began_s
        for failures in count(1):
            if self._stopping:
                break
            try:
                await step()
            except UnavailableError as e:
                running_s = now_s() - began_s
                if is_acl_missing_at_start(e, running_s, has_worked=self._has_read) or (
                    running_s >= limit_s and not isinstance(e, BusyError)
                ):
                    raise
                self._error = e.detached()
                name = self._projection.name
                _log.warning("unavailable", projection=name, code=e.code, error=e.what)
                # Fetched records may not have been applied, so claim and seek again.
                self._claims.clear()
                await self._pause(_RETRY_PAUSE.delay_ms(failures))
            else:
                self._error = None
                return True
        return False

    async def _register(self) -> None:
        await self._checks.start()
        await require_same_tags(self._projection, self._subscription.topics_by_tag)
        await self._claimer.begin(self._subscription.topics)

    async def revoked(self) -> None:
        """Drop all claims, after waiting up to `REVOCATION_S` for the batch in flight."""
        self._release()
        try:
            async with asyncio.timeout(REVOCATION_S), self._batch:
                pass
        except TimeoutError:
            _log.warning("revoked_during_batch", projection=self._projection.name)
        self.assigned()
        if not self._stopping:
            self._releasing.clear()

    def assigned(self) -> None:
        """Drop all claims, so that they are renewed: the consumer has lost its positions."""
        self._assignment += 1
        self._applier.partitions_moved()
        self._claims.clear()

    async def caught_up(self) -> bool:
        """Wait until all events committed before this call are applied; False if stopped first.

        Raises:
            BlockedError: one of them keeps failing, in any worker.
        """
        await self._ready.wait()
        if self._stopping:
            return False
        found = await asyncio.to_thread(self._topics.identities, self._subscription.topics)
        self._unreported = self._subscription.topics - found.keys()
        await asyncio.to_thread(self._topics.await_visible, found)
        ends = await self._claimer.ends(found.values())
        blocks = BlockWatch(self._projection, ends)
        while True:
            async with self._querying:
                if self._stopping:
                    return False
                # The worker reports an outage, and retries.
                with span_hooks.untraced(), suppress(UnavailableError):
                    if not await self._claimer.is_lagging(found, ends):
                        self._report_missing_topics()
                        return True
                    if failure := await blocks.new_block():
                        raise self._applier.block_in(failure.key) or blocks.error_of(failure)
            await asyncio.sleep(_CAUGHT_UP_PAUSE_S)

    async def lag(self) -> Mapping[PartitionId, int]:
        """Return each partition's lag: the high watermark minus the stored offset.

        It waits until the worker has started, and queries both the brokers and the read model.

        Raises:
            BridgeError: one of them does not respond.
        """
        await self._ready.wait()
        found = await asyncio.to_thread(self._topics.identities, self._subscription.topics)
        ranges = await self._claimer.ranges(found.values())
        async with self._querying:
            with span_hooks.untraced():
                stored = {} if self._stopping else await self._store.stored(self._projection.name)
        return {
            tp: max(0, log.end - (stored[tp].next_offset if tp in stored else log.start))
            for tp, log in ranges.items()
        }

    async def dead_letters(self) -> int:
        """Count the events that wait as dead letters. Raises the read model's errors."""
        await self._ready.wait()
        async with self._querying:
            if self._stopping:
                return 0
            with span_hooks.untraced():
                waiting = await self._store.control.waiting(self._projection.name)
        return sum(entity.events for entity in waiting)

    def _release(self) -> None:
        self._releasing.set()
        self._applier.stop_waiting()

    async def _pause(self, ms: float) -> bool:
        """Wait for `ms`. Return True, at once, if the worker must release its partitions."""
        if ms > 0 and not self._releasing.is_set():
            try:
                async with asyncio.timeout(ms / 1000):
                    await self._releasing.wait()
            except TimeoutError:
                return False
        return self._releasing.is_set()

    async def _round(self) -> None:
        if (now := now_s()) >= self._next_refresh_s:
            await self._refresh_subscription()
            await self._drop_outdated_claims()
            await self._checks.poll()
            await self._foreign_stores.check(self._partitions - self.owned)
            self._next_refresh_s = now + _TOPICS_EVERY_S
        if not self._subscribed:
            await self._pause(_TOPICS_EVERY_S * 1000)
            return
        await self._claim_assigned()
        self._mirror()
        await self._barrier.poll()
        has_fetched = await self._fetch()
        if self._next_refresh_s == 0.0:
            return  # the lanes may have changed
        await self._look_ahead()
        has_applied = await self._apply()
        if not has_applied or self._barrier.waiting:  # a switch offset follows a marker
            await self._skip_markers()
        self._wait_ms = _BUSY_WAIT_MS if has_fetched or has_applied else _IDLE_WAIT_MS
        self._mirror()

    def _mirror(self) -> None:
        self._consumer.mirror({tp: claim.next_offset for tp, claim in self._claims.items()})

    async def _refresh_subscription(self) -> None:
        """Subscribe only to topics that exist: a missing topic would block all the others."""
        wanted = self._subscription.topics
        self._described = topics = await asyncio.to_thread(self._topics.identities, wanted)
        found = frozenset(topics)
        self._partitions = frozenset((t, p) for t in found for p in range(topics[t].partitions))
        self._unreported = wanted - found
        if now_s() >= self._next_warning_s:
            self._report_missing_topics()
        if self._inbox.splits_a_lane(self.owned):
            self._lane_finder.forget()
        lanes = await self._lane_finder.lanes(topics)
        is_regrouped = lanes != self._lanes
        if is_regrouped:
            self.assigned()
            self._lanes, self._inbox = lanes, RecordInbox(self._subscription, self._claims, lanes)
        if is_regrouped or not found <= self._subscribed:
            # A deleted topic stays subscribed, so that checking its claims reports it.
            self._subscribed |= found
            self._consumer.subscribe(self._subscribed, lanes)

    def _report_missing_topics(self) -> None:
        if missing := sorted(self._unreported):
            self._unreported, self._next_warning_s = frozenset(), now_s() + _WARN_EVERY_S
            _log.warning("topics_missing", projection=self._projection.name, topics=missing)

    async def _drop_outdated_claims(self) -> None:
        """Notice a reset or a skip in a partition that gets no records, and so no failed batch."""
        if claims := dict(self._claims):
            stored = await self._store.stored(self._projection.name)
            for tp, claim in claims.items():
                if tp not in stored or stored[tp].epoch != claim.epoch:
                    self._claims.pop(tp, None)

    async def _claim_assigned(self) -> None:
        now = now_s()
        wanted = [
            tp
            for tp in self._consumer.assigned()
            if tp not in self._claims and self._not_before.get(tp, 0.0) <= now
        ]
        if not wanted or self._releasing.is_set():
            return
        async with self._batch:
            assignment = self._assignment
            await self._checks.note_lost_offsets(self._partitions)
            claims = await self._claimer.take(wanted)
            await self._register()  # after the claims, which a later reset invalidates
            for tp, claim in claims.items():
                await self._applier.mark_outbox(claim)
                if assignment != self._assignment:
                    return  # a rebalance has invalidated these claims
                if not self._releasing.is_set() and self._consumer.seek(tp, claim.next_offset):
                    self._claims[tp] = claim
                    self._inbox.restart(tp)
                    self._barrier.forget(tp)
                    self._applier.claimed(claim)
                    _log.info("claimed", offset=claim.next_offset, **_where(claim))
        if self._lanes:  # a claim from before a reset would show its partition as applied
            await self._drop_outdated_claims()

    def _going(self) -> list[PartitionId]:
        """Return the partitions that have records, and neither pause nor wait at a switch."""
        resting = self._applier.pausing.union(self._barrier.waiting)
        return [tp for tp in self._inbox.filled if tp not in resting]

    async def _fetch(self) -> bool:
        """Add records to the inbox, and return whether there were any."""
        held = self._barrier.waiting
        applicable = [tp for tp in self._going() if self._inbox.admitted(tp, 1, held)]
        partitions = self._inbox.to_fetch(applicable)
        if applicable and not partitions:
            return False
        wait_ms = 0 if applicable else self._wait_ms
        fetched = await self._consumer.fetch(partitions, self._applier.fetch_records, wait_ms)
        # No other task ran since the fetch, so these claims belong to these records.
        owned = {tp: self._claims[tp] for tp in fetched if tp in self._claims}
        if not owned:
            return False

        # A topic or a partition that is new may have earlier events of the same entities.
        beside = {other for topic, _ in owned for other in self._subscription.beside(topic)}
        moved, topics = await self._claimer.check(owned, beside)
        if beside and any(topic != self._described.get(name) for name, topic in topics.items()):
            self._next_refresh_s = 0.0
        await self._barrier.update(owned, topics)
        self._has_read = True  # records and cursors, so the ACLs of both were granted
        for tp, claim in owned.items():
            if tp in moved:  # its leader has changed, so it is claimed again
                self._claims.pop(tp, None)
            elif self._claims.get(tp) is claim:
                self._inbox.add(tp, fetched[tp])
        return True

    async def _look_ahead(self) -> None:
        """Tell the lanes how far their partitions reach, and how far they are read."""
        filled = self._inbox.filled
        lanes = [lane for lane in self._inbox.whole_lanes if not lane.partitions.isdisjoint(filled)]
        needed = sorted(tp for lane in lanes for tp in lane.ends_needed())
        ends = await self._claimer.high_watermarks(needed) if needed else {}
        for lane in lanes:
            lane.note_ends(ends)
            positions = {tp: await self._consumer.position(tp) for tp in sorted(lane.partitions)}
            lane.note_positions({tp: at for tp, at in positions.items() if at is not None})

    async def _apply(self) -> bool:
        """Give each partition a turn, and return whether any had records that may be applied."""
        has_applied = False
        for tp in self._going():
            claim = self._claims.get(tp)
            records = self._inbox.admitted(tp, self._applier.fetch_records, self._barrier.waiting)
            if claim is None or not records:
                continue
            records = await self._barrier.admitted(tp, records)
            if records := await self._predecessor.admitted(tp, records):
                await self._move(tp, claim, partial(self._applier.apply, claim, records))
                has_applied = True
        return has_applied

    async def _move(
        self,
        tp: PartitionId,
        claim: PartitionOwnership,
        move: Callable[[], Awaitable[PartitionOwnership | None]],
    ) -> None:
        """Run `move` and keep the resulting claim, unless a rebalance has happened meanwhile."""
        async with self._batch:
            if self._claims.get(tp) is not claim:
                return
            del self._claims[tp]
            assignment = self._assignment
            moved = await move()
            if assignment != self._assignment:
                return
            if moved is None:
                self._not_before[tp] = now_s() + _RECLAIM_S
            else:
                self._claims[tp] = moved
                self._inbox.drop(tp, moved.next_offset)

    async def _skip_markers(self) -> None:
        """Store offsets past transaction markers and aborted records, which retention may
        delete.
        """
        ahead: dict[PartitionId, tuple[PartitionOwnership, int]] = {}
        for tp, claim in list(self._claims.items()):
            position = self._inbox.first_offset(tp)
            if position is None:
                position = await self._consumer.position(tp)
            elif tp not in self._barrier.waiting:
                continue
            if position is not None and position > claim.next_offset:
                ahead[tp] = (claim, position)
        if not ahead:
            return
        moved, _ = await self._claimer.check({tp: claim for tp, (claim, _) in ahead.items()})
        for tp, (claim, position) in ahead.items():
            if tp in moved:
                self._claims.pop(tp, None)
            else:
                await self._move(tp, claim, partial(self._applier.skip, claim, position))


def _where(claim: PartitionOwnership) -> dict[str, object]:
    return claim.key._asdict() | {"epoch": claim.epoch}


async def require_same_tags(projection: ProjectionSpec, topics: TagTopics) -> None:
    """Store a new projection's tags, or compare them with the stored ones.

    Raises:
        OperatorError: they differ. Events could then come from other topics than before.
    """
    stored = await projection.store.control.register(projection.name, topics)
    if stored.keys() != topics.keys():
        before, now = ", ".join(sorted(stored)), ", ".join(sorted(topics))
        raise OperatorError(
            f"projection {projection.name} has offsets for the tags {before}, but now reads "
            f"{now}: events could be applied twice or not at all",
            f"restore the list, rebuild the read model with {command('reset', projection.name)}, "
            "or give the projection a new name and new tables",
            code="projection-tags",
        )
