"""The asyncio consumer of projections, with the same settings as all other clients."""

import asyncio
import os
import socket
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from operator import attrgetter
from typing import Any, Protocol

from aiokafka import ConsumerRebalanceListener, TopicPartition
from aiokafka.errors import IllegalStateError, KafkaError, NoOffsetForPartitionError

from bridge.errors import BridgeError
from bridge.kafka.client.aiokafka_adapter import (
    MarkerTolerantConsumer,
    client_options,
    connect,
    translated_errors,
)
from bridge.kafka.client.deadline import STOP_GRACE_S
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.lane_assignor import LaneAssignor
from bridge.kafka.consume.read_watch import ReadWatch
from bridge.records.inbound import InboundRecord

__all__ = ["GroupConsumer", "RebalanceListener", "client_options"]

_FIELDS = attrgetter(*InboundRecord._fields)
_inbound = partial(tuple.__new__, InboundRecord)
"""Converts a record without running any Python code."""


REBALANCE_S = 20
"""The rebalance time-out: how long the group waits for its members."""

_SESSION_MS = 10_000
_MAX_POLL_MS = 2**31 - 1
"""A member stays during a slow call. Otherwise members would hand that event back and forth."""

_METADATA_MAX_AGE_MS = 5_000
"""After this time new partitions of a topic are noticed."""

_FETCH_WAIT_MS = 100
_POSITION_S = 1.0
_MIRROR_EVERY_S = 1.0
_CANCEL_EVERY_S = 0.1
_FETCH_BYTES = 4 * 1024 * 1024


class RebalanceListener(Protocol):
    """Callbacks for a rebalance."""

    async def revoked(self) -> None:
        """Release all partitions. The group waits for this, up to the rebalance time-out."""

    def assigned(self) -> None:
        """Handle a new assignment; every partition needs a `seek`."""


class GroupConsumer:
    """A group member that never starts at the group's offsets; the caller seeks every partition.

    Args:
        check_crcs: False only for librdkafka's mock cluster, whose control batches have no CRC.

    Raises:
        ConfigError: aiokafka has no counterpart for a security property.
    """

    def __init__(self, settings: KafkaSettings, group: str, *, check_crcs: bool = True) -> None:
        self._settings = settings
        self.group = group
        self._check_crcs = check_crcs
        self._properties = client_options(settings.properties, settings.bootstrap_servers)
        self._consumer: Any = None
        self._listener: _Rebalances | None = None
        self._assignor = LaneAssignor()
        self._served: set[PartitionId] = set()
        self._offsets: Mapping[PartitionId, int] = {}
        self._mirrored: Mapping[PartitionId, int] = {}
        self._watch: ReadWatch | None = None
        self._tasks: list[asyncio.Task[None]] = []
        if "client.id" not in settings.properties:  # `bridge projection status` shows it
            self._properties["client_id"] = f"bridge-{socket.gethostname()}-{os.getpid()}"

    @property
    def problem(self) -> BridgeError | None:
        """Why it cannot read, although its calls raise nothing; None if it can."""
        return self._watch.problem if self._watch else None

    async def start(self, listener: RebalanceListener) -> None:
        """Connect."""
        self._listener = _Rebalances(listener)
        # Created here, because the client is bound to the event loop that creates it.
        self._consumer = MarkerTolerantConsumer(
            bootstrap_servers=self._settings.addresses,
            group_id=self.group,
            partition_assignment_strategy=[self._assignor],
            isolation_level="read_committed",
            enable_auto_commit=False,
            auto_offset_reset="none",
            check_crcs=self._check_crcs,
            session_timeout_ms=_SESSION_MS,
            max_poll_interval_ms=_MAX_POLL_MS,
            rebalance_timeout_ms=REBALANCE_S * 1000,
            metadata_max_age_ms=_METADATA_MAX_AGE_MS,
            fetch_max_wait_ms=_FETCH_WAIT_MS,
            max_partition_fetch_bytes=_FETCH_BYTES,
            client_rack=self._settings.security.properties.get("client.rack"),
            **self._properties,
        )
        await connect(self._bootstrap(), self._settings)
        self._watch = ReadWatch(self._consumer, self._is_joining)
        self._tasks = list(map(asyncio.create_task, (self._keep_mirroring(), self._watch.run())))

    async def _bootstrap(self) -> None:
        await self._consumer.start()
        # aiokafka overlooks that its OAuth token was rejected, until a later request fails.
        await self._consumer.topics()

    async def stop(self) -> None:
        """Leave the group."""
        try:
            if self._tasks:
                await _cancel(self._tasks)
                await self._commit_mirror()
        finally:
            if self._consumer is not None:
                # If no broker responds, the session times out instead.
                with suppress(TimeoutError):
                    async with asyncio.timeout(STOP_GRACE_S):
                        await self._consumer.stop()

    def subscribe(
        self, topics: Collection[str], lanes: Sequence[Sequence[PartitionId]] = ()
    ) -> None:
        """Replace the subscription, and rebalance. A lane's partitions go to one member."""
        self._assignor.lanes = lanes
        self._consumer.subscribe(list(topics), listener=self._listener)

    def assigned(self) -> Collection[PartitionId]:
        """Return the partitions assigned to this member."""
        return [(tp.topic, tp.partition) for tp in self._consumer.assignment()]

    def seek(self, tp: PartitionId, offset: int) -> bool:
        """Seek to `offset`; return False if the partition is no longer assigned."""
        try:
            self._consumer.seek(TopicPartition(*tp), offset)
        except IllegalStateError:
            return False
        return True

    async def fetch(
        self, partitions: Collection[PartitionId], max_records: int, wait_ms: int = _FETCH_WAIT_MS
    ) -> Mapping[PartitionId, Sequence[InboundRecord]]:
        """Return committed records of these partitions, in order; empty after `wait_ms`.

        Partitions take turns. Without any, it only keeps the membership alive.

        Raises:
            UnavailableError: the fetch failed. Seek every partition again, because records may have
                been skipped.
        """
        # The client would hand out all that it has of one partition before any of the next.
        others = [tp for tp in partitions if tp not in self._served]
        found = await self._fetch(others, max_records, 0) if self._served and others else {}
        if not found:
            self._served.clear()
            found = await self._fetch(partitions, max_records, wait_ms)
        self._served.update(found)
        return found

    def mirror(self, offsets: Mapping[PartitionId, int]) -> None:
        """Have offsets committed to the group within a second, for lag dashboards."""
        self._offsets = offsets

    async def mirrored(self, tp: PartitionId) -> int | None:
        """Return the group's offset; None if it has none, or does not answer soon."""
        if not self._is_settled:
            return None
        offset: int | None = None
        with suppress(KafkaError, TimeoutError):
            async with asyncio.timeout(_POSITION_S):
                offset = await self._consumer.committed(TopicPartition(*tp))
        return offset

    @property
    def _is_settled(self) -> bool:
        """Whether no rebalance is under way.

        A commit would wait behind the request to join, and arrive with the former generation. The
        client answers its refusal by joining again, so the group would never settle.
        """
        return self._listener is not None and self._listener.is_assigned

    def _is_joining(self) -> bool:
        return bool(self._consumer.subscription()) and not self._is_settled

    async def _keep_mirroring(self) -> None:
        while True:
            await asyncio.sleep(_MIRROR_EVERY_S)
            await self._commit_mirror()

    async def _commit_mirror(self) -> None:
        assigned = set(self.assigned() if self._is_settled else ())
        offsets = {tp: offset for tp, offset in self._offsets.items() if tp in assigned}
        if not offsets:
            self._mirrored = {}  # another member may commit meanwhile
        elif offsets != self._mirrored:
            with suppress(KafkaError, TimeoutError):  # the next attempt comes soon
                async with asyncio.timeout(_MIRROR_EVERY_S):
                    await self._consumer.commit({TopicPartition(*p): o for p, o in offsets.items()})
                self._mirrored = offsets

    async def _fetch(
        self, partitions: Collection[PartitionId], max_records: int, wait_ms: int
    ) -> Mapping[PartitionId, Sequence[InboundRecord]]:
        wanted = [TopicPartition(*tp) for tp in partitions]
        if self._watch:
            self._watch.requested(partitions)
        with translated_errors("fetching"), nullcontext() if wanted else self._paused():
            try:
                found = await self._consumer.getmany(
                    *wanted, timeout_ms=wait_ms, max_records=max_records
                )
            except NoOffsetForPartitionError:
                # A partition has no position yet, so nothing was read. The error comes without a
                # wait.
                await asyncio.sleep(wait_ms / 1000)
                return {}
        if self._watch:
            self._watch.served([(tp.topic, tp.partition) for tp in found])
        return {
            (tp.topic, tp.partition): list(map(_inbound, map(_FIELDS, records)))
            for tp, records in found.items()
        }

    @contextmanager
    def _paused(self) -> Iterator[None]:
        """Pause all partitions, which the client would fetch if it is given none."""
        self._consumer.pause(*self._consumer.assignment())
        try:
            yield
        finally:
            self._consumer.resume(*self._consumer.assignment())

    async def position(self, tp: PartitionId) -> int | None:
        """Return the next offset to fetch, counting aborted records and transaction markers.

        Return None if the partition is no longer assigned, or has had no `seek` since.
        """
        try:
            async with asyncio.timeout(_POSITION_S):
                position = await self._consumer.position(TopicPartition(*tp))
        except IllegalStateError, TimeoutError:
            return None
        return int(position)


async def _cancel(tasks: Collection[asyncio.Task[None]]) -> None:
    """Cancel tasks until they have ended.

    Once is not enough: before Python 3.12, `asyncio.wait_for` drops a cancellation that arrives
    together with its result, and the task would run for ever.
    """
    while tasks:
        for task in tasks:
            task.cancel()
        _, tasks = await asyncio.wait(tasks, timeout=_CANCEL_EVERY_S)


class _Rebalances(ConsumerRebalanceListener):  # type: ignore[misc]
    def __init__(self, listener: RebalanceListener) -> None:
        self._listener = listener
        self.is_assigned = False

    async def on_partitions_revoked(self, revoked: object) -> None:  # noqa: ARG002 - always all
        self.is_assigned = False
        await self._listener.revoked()

    async def on_partitions_assigned(self, assigned: object) -> None:  # noqa: ARG002
        self.is_assigned = True
        self._listener.assigned()
