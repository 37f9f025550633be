"""The record key and the partitions of an entity."""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing, suppress
from functools import lru_cache, partial

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.partition_history import PartitionHistory
from bridge.core.model.partitioners import KEY_HASHES, partition_by
from bridge.kafka.record_formats import debezium_format, schema_ids_of
from bridge.records.formats.base import UnencodableError
from bridge.records.formats.debezium import DebeziumFormat
from bridge.records.topic_facts import TopicFacts

__all__ = ["Placement", "grown_topics"]

_KEYS_CACHED = 50_000


def grown_topics(
    topics: Mapping[str, TopicFacts], cursors: Sequence[Cursor]
) -> dict[str, PartitionHistory]:
    """Return the history of each topic that has had fewer partitions."""
    identities = (TopicIdentity(t.name, t.topic_id, t.partitions) for t in topics.values())
    found = {topic.name: PartitionHistory(topic, cursors) for topic in identities}
    return {name: history for name, history in found.items() if len(history.counts) > 1}


class Placement:
    """Computes where the relay puts an entity's records.

    Args:
        counts: the partition count of each existing topic.
        grown: the result of `grown_topics`.

    Attributes:
        keys_are_ids: a record's key is its persistence id.

    Raises:
        BridgeError: keys are Avro, and the schema registry fails.
    """

    def __init__(
        self,
        context: JournalContext,
        counts: Mapping[str, int],
        grown: Mapping[str, PartitionHistory] | None = None,
    ) -> None:
        self._grown = grown or {}
        self._counts = counts
        records = context.config.records_of(context.name)
        self.keys_are_ids = (
            records.format != "debezium" or records.debezium.key_converter == "string"
        )
        self._format = None if self.keys_are_ids else _key_format(context, counts)
        key_hash = KEY_HASHES[context.config.topics_of(context.name).partitioner]
        self._partition_of: Callable[[bytes, int], int] = lru_cache(_KEYS_CACHED)(
            partial(partition_by, key_hash)
        )

    def key(self, topic: str, persistence_id: bytes) -> bytes:
        """Return the key of an entity's records; the id itself if it cannot have any."""
        key = self.valid_key(topic, persistence_id)
        return persistence_id if key is None else key

    def valid_key(self, topic: str, persistence_id: bytes) -> bytes | None:
        """Return the key of an entity's records; None if the converter cannot write it."""
        if self._format is None or topic not in self._counts:
            return persistence_id
        try:
            return self._format.key(topic, persistence_id.decode())
        except UnicodeDecodeError, UnencodableError:
            return None

    def partition(self, topic: str, persistence_id: bytes) -> int | None:
        """Return the partition of an entity's next record; None if the topic does not exist."""
        count = self._counts.get(topic)
        return None if count is None else self._partition_of(self.key(topic, persistence_id), count)

    def counts(self, topic: str) -> Collection[int]:
        """Return the partition counts under which a topic's records may have been written."""
        if topic in self._grown:
            return self._grown[topic].counts
        return (self._counts[topic],) if topic in self._counts else ()

    def partitions(self, topic: str, persistence_id: bytes) -> Collection[int]:
        """Return the partitions that may hold an entity's records."""
        key = self.key(topic, persistence_id)
        return {self._partition_of(key, count) for count in self.counts(topic)}


def _key_format(context: JournalContext, topics: Collection[str]) -> DebeziumFormat:
    """Return the format, with the ids of the topics' key schemas looked up already."""
    schema_ids = schema_ids_of(context.config, context.name, read_only=True)
    record_format = debezium_format(context.config, context.name, schema_ids)
    if schema_ids:
        with closing(schema_ids):
            for topic in topics:
                with suppress(UnencodableError):  # no record has such a key then
                    record_format.key(topic, "0")
    return record_format
