"""An in-memory Kafka for tests, with the failure modes of a real broker."""

from tests.doubles.kafka.adapters import (
    MemoryCursorStore,
    MemoryHeads,
    MemoryParkedStore,
    MemoryPublisher,
    MemorySiblings,
    MemoryTopics,
)

__all__ = [
    "MemoryCursorStore",
    "MemoryHeads",
    "MemoryParkedStore",
    "MemoryPublisher",
    "MemorySiblings",
    "MemoryTopics",
]
