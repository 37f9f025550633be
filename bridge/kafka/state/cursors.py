"""Cursor store: the shard's partition of the compacted cursor topic."""

from collections import deque
from dataclasses import dataclass

from bridge.core.model.cursor import Cursor
from bridge.errors import OperatorError
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.errors import kafka_errors
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.state.state_partition import StatePartition
from bridge.records.cursor_codec import decode_cursor

__all__ = [
    "CommittedCursor",
    "KafkaCursorStore",
    "KafkaSiblings",
    "StableCursorStore",
    "latest_cursors",
]

FIRST_BLOCK = 64
"""Offsets to read first, from the end; each further read goes back eight times as far."""


@dataclass(frozen=True, slots=True)
class CommittedCursor:
    """A cursor with the offset and timestamp of its record."""

    cursor: Cursor
    offset: int
    timestamp_ms: int


def latest_cursors(settings: KafkaSettings, topics: KafkaTopics, topic: str) -> list[Cursor]:
    """Return the cursors of all shards in use; needs no ACL but Read on the cursor `topic`."""
    found = topics.identities([topic]).get(topic)
    stores = (KafkaCursorStore(settings, topic, n) for n in range(found.partitions if found else 0))
    return [cursor for store in stores if (cursor := store.latest()) and cursor.in_use]


class KafkaSiblings:
    """Reads the cursors of all shards of a journal except `shard`."""

    def __init__(self, settings: KafkaSettings, topic: str, shard: int, shards: int) -> None:
        others = (number for number in range(shards) if number != shard)
        self._stores = [KafkaCursorStore(settings, topic, number) for number in others]

    def any(self) -> Cursor | None:
        """Return the cursor of any other shard, or None; raises as `KafkaCursorStore` does."""
        found = (store.latest() for store in self._stores)
        return next((cursor for cursor in found if cursor is not None), None)


class KafkaCursorStore:
    """Reads the cursors of one shard.

    Args:
        topic: the cursor topic.
        partition: the shard's partition.
        wait_s: how long to wait for a foreign open transaction at the partition's end.

    Attributes:
        read_ends: the end offset up to which the last call has read.
    """

    def __init__(
        self, settings: KafkaSettings, topic: str, partition: int, wait_s: float = 30.0
    ) -> None:
        self._log = StatePartition(settings, topic, partition, wait_s)
        self._tp = (topic, partition)
        self.read_ends: dict[PartitionId, int] = {}

    def latest(self) -> Cursor | None:
        """Return the last committed cursor, or None if there never was one; see `latest_record`."""
        found = self.latest_record()
        return found.cursor if found else None

    def latest_record(self) -> CommittedCursor | None:
        """Return the last committed cursor with its record's offset and timestamp.

        Raises:
            UnavailableError: the brokers cannot be queried, or a transaction stays open.
            OperatorError: the partition had records but holds no cursor, or it cannot be decoded.
        """
        with kafka_errors(f"reading the cursor in {self._log.display_name}"):
            return self._latest()

    def _latest(self) -> CommittedCursor | None:
        begin, end = self._log.span()
        self.read_ends = {self._tp: end}
        if end == 0:
            return None
        with self._log.reader() as committed:
            reach = FIRST_BLOCK
            while True:
                start = max(begin, end - reach)
                values = (r for r in committed(start, end) if r.value is not None)
                if last := deque(values, maxlen=1):
                    record = last[0]
                    cursor = decode_cursor(record.value or b"")
                    return CommittedCursor(cursor, record.offset, record.timestamp_ms or 0)
                if start == begin:
                    if begin == 0:
                        # Nothing was ever committed. Compaction keeps a key's last record, so the
                        # partition holds only a relay's aborted first cursor.
                        return None
                    raise self._lost(end)
                reach *= 8

    def _lost(self, end: int) -> OperatorError:
        return OperatorError(
            f"{self._log.display_name} ends at offset {end} but has no cursor: the cursor is lost",
            "starting over would publish everything twice; restore the topic, or delete it and run "
            "`bridge cursors reanchor`, which publishes what the tag topics lack",
            code="cursor-lost",
        )


class StableCursorStore(KafkaCursorStore):
    """Reads cursors beside a relay that may be running or killed, without waiting for it.

    It reads up to the last stable offset, so its cursor may be outdated. Never publish from it.
    """

    def __init__(self, settings: KafkaSettings, topic: str, partition: int) -> None:
        super().__init__(settings, topic, partition)
        self._log = _StablePartition(settings, topic, partition)


class _StablePartition(StatePartition):
    def span(self, *, stable: bool = True) -> tuple[int, int]:
        return super().span(stable=stable)
