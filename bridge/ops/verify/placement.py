"""The record key and the partitions of an entity."""

from collections.abc import Callable, Collection, Mapping
from functools import lru_cache

from bridge.config import Config
from bridge.core.model.murmur2 import partition_of

__all__ = ["Placement"]

_KEYS_CACHED = 50_000


class Placement:
    """Computes where the relay puts an entity's records.

    Args:
        counts: the partition count of each existing topic.

    Attributes:
        keys_are_ids: a record's key is its persistence id.
    """

    def __init__(self, config: Config, journal: str, counts: Mapping[str, int]) -> None:
        self._counts = counts
        self.keys_are_ids = config.records_of(journal).format != "debezium"
        self._partition_of: Callable[[bytes, int], int] = lru_cache(_KEYS_CACHED)(partition_of)

    def key(self, persistence_id: bytes) -> bytes:
        """Return the key of an entity's records."""
        return persistence_id

    def partition(self, topic: str, persistence_id: bytes) -> int | None:
        """Return the partition of an entity's next record; None if the topic does not exist."""
        count = self._counts.get(topic)
        return None if count is None else self._partition_of(self.key(persistence_id), count)

    def partitions(self, topic: str, persistence_id: bytes) -> Collection[int]:
        """Return the partitions that may hold an entity's records."""
        partition = self.partition(topic, persistence_id)
        return () if partition is None else (partition,)
