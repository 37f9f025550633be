"""Topic and ACL administration for tests, including destructive changes."""

from collections.abc import Mapping
from dataclasses import dataclass

from confluent_kafka import (
    OFFSET_END,
    ElectionType,
    KafkaException,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourcePatternType,
    ResourceType,
)

from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from tests.waiting import wait_until

__all__ = ["Acl", "Administrator"]

_TIMEOUT_S = 20.0
_PROMPT_S = 2.0


@dataclass(frozen=True)
class Acl:
    """An ACL operation on a named resource."""

    kind: ResourceType
    name: str
    operation: AclOperation


class Administrator:
    """An admin client for one cluster."""

    def __init__(self, bootstrap_servers: str) -> None:
        self._servers = bootstrap_servers
        self._admin = AdminClient({"bootstrap.servers": bootstrap_servers, "log_level": 0})

    def create_topic(self, name: str, config: Mapping[str, str], partitions: int = 1) -> None:
        """Create a topic and wait until it exists."""
        topics = KafkaTopics(KafkaSettings(self._servers, {}), TopicDefaults(partitions, 1))
        topics.create([name], partitions, config)

    def add_partitions(self, name: str, total: int) -> None:
        """Raise a topic's partition count, and wait for the broker's metadata."""
        KafkaTopics(KafkaSettings(self._servers, {}), TopicDefaults(total, 1)).grow(name, total)

    def delete_topic(self, name: str) -> None:
        """Delete a topic and wait for the broker's metadata, which lags the response."""
        deleted = self._id_of(name)
        self._admin.delete_topics([name], operation_timeout=_TIMEOUT_S)[name].result(_TIMEOUT_S)
        wait_until(lambda: self._id_of(name) != deleted, 60, f"topic {name} is gone")

    def _id_of(self, name: str) -> str | None:
        request = self._admin.describe_topics(TopicCollection([name]))[name]
        return None if request.exception(_TIMEOUT_S) else str(request.result().topic_id)

    def empty_topic(self, name: str) -> None:
        """Delete all records of a compacted topic, keeping its topic id."""
        self.set_topic(name, "cleanup.policy", "delete")
        partitions = self._admin.list_topics(name, _TIMEOUT_S).topics[name].partitions
        ends = [TopicPartition(name, number, OFFSET_END) for number in partitions]

        def deleted() -> bool:
            """Try to delete; this fails until the leader has seen the new cleanup policy."""
            requests = self._admin.delete_records(ends).values()
            return all(request.exception(_TIMEOUT_S) is None for request in requests)

        wait_until(deleted, _TIMEOUT_S, f"the records of {name} are deleted")

    def leader(self, topic: str) -> int:
        """The node that leads partition 0 of a topic."""
        return int(self._admin.list_topics(topic, _TIMEOUT_S).topics[topic].partitions[0].leader)

    def in_sync(self, topic: str) -> list[int]:
        """The nodes that are in sync for partition 0 of a topic."""
        return list(self._admin.list_topics(topic, _TIMEOUT_S).topics[topic].partitions[0].isrs)

    def leaders(self) -> dict[tuple[str, int], int]:
        """Return the leader of each partition; nothing if the broker does not respond at once."""
        try:
            topics = self._admin.list_topics(timeout=_PROMPT_S).topics
        except KafkaException:
            return {}
        return {(name, n): p.leader for name, t in topics.items() for n, p in t.partitions.items()}

    def wait_until_in_sync(self) -> None:
        """Wait until every replica of every partition is in sync."""

        def in_sync() -> bool:
            topics = self._admin.list_topics(timeout=_TIMEOUT_S).topics.values()
            return all(
                len(p.isrs) == len(p.replicas) for t in topics for p in t.partitions.values()
            )

        wait_until(in_sync, 120, "all replicas are in sync")

    def elect_preferred_leaders(self) -> None:
        """Move every partition back to its preferred leader."""
        self._admin.elect_leaders(ElectionType.PREFERRED, None).result(_TIMEOUT_S)

    def set_topic(self, name: str, key: str, value: str) -> None:
        """Change a setting of a topic."""
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(ResourceType.TOPIC, name, incremental_configs=[entry])
        self._admin.incremental_alter_configs([resource])[resource].result(_TIMEOUT_S)

    def revoke(self, acl: Acl) -> None:
        """Deny the operation to everyone; other operations on the resource stay allowed."""
        for future in self._admin.create_acls(_bindings(acl)).values():
            future.result(_TIMEOUT_S)

    def restore(self, acl: Acl) -> None:
        """Undo `revoke`."""
        filters = [_filter(binding) for binding in _bindings(acl)]
        for future in self._admin.delete_acls(filters).values():
            future.result(_TIMEOUT_S)


def _bindings(acl: Acl) -> list[AclBinding]:
    """Build the bindings. Once a resource has any ACL, whatever no ACL allows is denied."""
    return [
        _binding(acl, AclOperation.ALL, AclPermissionType.ALLOW),
        _binding(acl, acl.operation, AclPermissionType.DENY),
    ]


def _binding(acl: Acl, operation: AclOperation, permission: AclPermissionType) -> AclBinding:
    literal = ResourcePatternType.LITERAL
    return AclBinding(acl.kind, acl.name, literal, "User:ANONYMOUS", "*", operation, permission)


def _filter(binding: AclBinding) -> AclBindingFilter:
    return AclBindingFilter(
        binding.restype,
        binding.name,
        binding.resource_pattern_type,
        binding.principal,
        binding.host,
        binding.operation,
        binding.permission_type,
    )
