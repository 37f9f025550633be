"""Share partitions among the members of a group, and keep those of a lane together."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import cycle
from typing import Any

from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
from aiokafka.coordinator.protocol import ConsumerProtocolMemberAssignment

from bridge.kafka.client.offsets import PartitionId

__all__ = ["LaneAssignor"]


class LaneAssignor(RoundRobinPartitionAssignor):  # type: ignore[misc]
    """Deals out whole lanes in turn, and then each other partition.

    Attributes:
        lanes: as this member knows them; the leader's count.
    """

    def __init__(self) -> None:
        self.lanes: Sequence[Sequence[PartitionId]] = ()

    def assign(self, cluster: Any, members: Mapping[str, Any]) -> dict[str, Any]:
        """Leave out a partition whose member has yet to find its topic, and then joins again."""
        topics = {topic for member in members.values() for topic in member.subscription}
        known = {(topic, p) for topic in topics for p in cluster.partitions_for_topic(topic) or ()}
        alone = ([tp] for tp in sorted(known.difference(*self.lanes)))

        given: dict[str, dict[str, list[int]]] = {name: defaultdict(list) for name in members}
        for lane, name in zip([*self.lanes, *alone], cycle(sorted(members))):
            for topic, partition in lane:
                if (topic, partition) in known and topic in members[name].subscription:
                    given[name][topic].append(partition)
        return {
            name: ConsumerProtocolMemberAssignment(self.version, sorted(found.items()), b"")
            for name, found in given.items()
        }
