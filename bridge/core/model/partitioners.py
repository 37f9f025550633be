"""The key hashes of Kafka's clients. A key's partition is its hash modulo the partition count."""

from collections.abc import Callable, Mapping
from typing import Final, Literal
from zlib import crc32

from bridge.core.model.murmur2 import murmur2

__all__ = ["KEY_HASHES", "KeyHash", "Partitioner", "java_hash", "partition_by"]

Partitioner = Literal["murmur2", "crc32", "fnv1a"]
KeyHash = Callable[[bytes], int]

_FNV_OFFSET: Final = 0x811C9DC5
_FNV_PRIME: Final = 0x01000193


def java_hash(key: bytes) -> int:
    """Return the hash of the Java client, kafka-python, aiokafka and KafkaJS 2."""
    return murmur2(key) & 0x7FFFFFFF


def _sarama_hash(key: bytes) -> int:
    """Return the magnitude of FNV-1a as a signed 32-bit number."""
    found = _FNV_OFFSET
    for byte in key:
        found = ((found ^ byte) * _FNV_PRIME) & 0xFFFFFFFF
    return min(found, 2**32 - found)


def partition_by(key_hash: KeyHash, key: bytes, partitions: int) -> int:
    """Return the partition of a key."""
    return key_hash(key) % partitions


KEY_HASHES: Final[Mapping[Partitioner, KeyHash]] = {
    "murmur2": java_hash,
    "crc32": crc32,  # librdkafka's default
    "fnv1a": _sarama_hash,
}
