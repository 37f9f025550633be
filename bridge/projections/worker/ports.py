"""A worker's ports: Kafka, and the hooks through which it reports to the service port.

The Kafka interfaces raise only errors of :mod:`bridge.errors`.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Protocol

from bridge.core.model.cursor import TopicIdentity
from bridge.errors import BridgeError
from bridge.kafka.admin.log_ranges import LogRange
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.consume.group_consumer import RebalanceListener
from bridge.records.inbound import Event, InboundRecord

__all__ = ["Consumer", "LogInspector", "PartitionId", "TopicAdmin", "WorkerObserver"]


class TopicAdmin(Protocol):
    """Blocking queries of topic metadata."""

    def identities(self, names: Iterable[str]) -> Mapping[str, TopicIdentity]:
        """Return the ids and partition counts of the topics that exist."""

    def await_visible(self, names: Iterable[str]) -> None:
        """Wait until `read_committed` consumers can read the topics to their high watermarks."""


class LogInspector(Protocol):
    """Blocking queries of partition logs."""

    def ranges(self, partitions: Iterable[PartitionId]) -> Mapping[PartitionId, LogRange]:
        """Return the log start offset and high watermark of each partition."""

    def stable_ends(self, partitions: Iterable[PartitionId]) -> Mapping[PartitionId, int]:
        """Return the last stable offset of each partition."""

    def leader_epochs(self, partitions: Iterable[PartitionId]) -> Mapping[PartitionId, int | None]:
        """Return the leader epoch of each partition."""

    def was_truncated(self, tp: PartitionId, offset: int, leader_epoch: int) -> bool:
        """Return whether the log below `offset` has diverged since `leader_epoch`."""


class Consumer(Protocol):
    """A member of the projection's consumer group."""

    group: str

    @property
    def problem(self) -> BridgeError | None:
        """Why it cannot read, although its calls raise nothing; None if it can."""

    async def start(self, listener: RebalanceListener) -> None:
        """Connect."""

    async def stop(self) -> None:
        """Leave the group."""

    def subscribe(self, topics: Collection[str], lanes: Sequence[Sequence[PartitionId]]) -> None:
        """Replace the subscription, and rebalance. A lane's partitions go to one member."""

    def assigned(self) -> Collection[PartitionId]:
        """Return the partitions assigned to this member."""

    def seek(self, tp: PartitionId, offset: int) -> bool:
        """Continue at `offset`. Return False if the partition is no longer assigned."""

    async def fetch(
        self, partitions: Collection[PartitionId], max_records: int, wait_ms: int
    ) -> Mapping[PartitionId, Sequence[InboundRecord]]:
        """Return committed records of these partitions, or none after `wait_ms`."""

    def mirror(self, offsets: Mapping[PartitionId, int]) -> None:
        """Commit offsets to the group in the background, if possible. No seek uses them."""

    async def mirrored(self, tp: PartitionId) -> int | None:
        """Return the group's offset; None if it has none, or does not answer soon."""

    async def position(self, tp: PartitionId) -> int | None:
        """Return the next offset to fetch, past aborted records and transaction markers."""


class WorkerObserver:
    """A no-op base class. Its methods run in the worker's event loop and must not block."""

    def committed(self, events: Sequence[Event], duration_s: float) -> None:
        """Record a stored offset. `events` is empty if only transaction markers were skipped."""

    def failed(self) -> None:
        """Record a batch that failed in the handler or the read model."""

    def dropped(self, duplicates: int) -> None:
        """Record duplicates that were dropped."""
