"""What a worker needs from Kafka."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Protocol

from bridge.core.model.cursor import TopicIdentity
from bridge.envelope.inbound import InboundRecord
from bridge.kafka.admin.log_ranges import LogRange
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.consume.group_consumer import RebalanceListener

__all__ = ["Consumer", "LogInspector", "PartitionId", "TopicAdmin"]


class TopicAdmin(Protocol):
    """The topics as an administrator sees them; calls block, errors are those of the package."""

    def identities(self, names: Iterable[str]) -> Mapping[str, TopicIdentity]:
        """Ids and partitions of the topics that exist."""

    def await_visible(self, names: Iterable[str]) -> None:
        """Return once `read_committed` readers can see the topics to their ends."""


class LogInspector(Protocol):
    """The logs of partitions; calls block, errors are those of the package."""

    def ranges(self, places: Iterable[PartitionId]) -> Mapping[PartitionId, LogRange]:
        """Beginning and end of each partition."""

    def leader_epochs(self, places: Iterable[PartitionId]) -> Mapping[PartitionId, int | None]:
        """Epoch of each partition's leader."""

    def was_truncated(self, place: PartitionId, offset: int, leader_epoch: int) -> bool:
        """Whether records below `offset` are others than the leader of `leader_epoch` had."""


class Consumer(Protocol):
    """A member of the projection's group; errors are those of the package."""

    async def start(self, listener: RebalanceListener) -> None:
        """Connect."""

    async def stop(self) -> None:
        """Leave the group."""

    def subscribe(self, topics: Collection[str]) -> None:
        """Read these topics from now on, and no others."""

    def assigned(self) -> Collection[PartitionId]:
        """The partitions that the group has given to this member."""

    def seek(self, place: PartitionId, offset: int) -> bool:
        """Read on from there; False: the partition is not assigned any more."""

    async def fetch(
        self, places: Collection[PartitionId], max_records: int
    ) -> Mapping[PartitionId, Sequence[InboundRecord]]:
        """Committed records of these partitions, in order; nothing after a short wait."""

    async def position(self, place: PartitionId) -> int | None:
        """Behind what was fetched, aborted records and transaction markers included."""
