"""The key hashes of Kafka's clients. A key's partition is its hash modulo the partition count."""

from collections.abc import Callable, Mapping
from typing import Final, Literal
from zlib import crc32

from bridge.core.model.murmur2 import murmur2

__all__ = ["KEY_HASHES", "KeyHash", "Partitioner", "java_hash", "partition_by"]

Partitioner = Literal["murmur2", "crc32", "fnv1a", "kafkajs-legacy"]
KeyHash = Callable[[bytes], int]

_FNV_OFFSET: Final = 0x811C9DC5
_FNV_PRIME: Final = 0x01000193
_MURMUR_SEED: Final = 0x9747B28C
_MURMUR_FACTOR: Final = float(0x5BD1E995)
_32_BITS: Final = 0xFFFFFFFF


def java_hash(key: bytes) -> int:
    """Return the hash of the Java client, kafka-python, aiokafka and KafkaJS 2."""
    return murmur2(key) & 0x7FFFFFFF


def _sarama_hash(key: bytes) -> int:
    """Return the magnitude of FNV-1a as a signed 32-bit number."""
    found = _FNV_OFFSET
    for byte in key:
        found = ((found ^ byte) * _FNV_PRIME) & _32_BITS
    return min(found, 2**32 - found)


def _kafkajs_legacy_hash(key: bytes) -> int:
    """Return murmur2 as KafkaJS 1 has computed it.

    Its products are floating-point numbers, which lose their low bits. And it mixes an incomplete
    last word twice: as a word, and as the rest.
    """
    found = _MURMUR_SEED ^ len(key)
    for start in range(0, len(key), 4):
        word = _rounded_product(int.from_bytes(key[start : start + 4], "little"))
        word = _rounded_product(word ^ word >> 24)
        found = _rounded_product(found) ^ word

    if rest := key[len(key) & ~3 :]:
        found = _rounded_product(found ^ int.from_bytes(rest, "little"))
    found = _rounded_product(found ^ found >> 13)
    return (found ^ found >> 15) & 0x7FFFFFFF


def _rounded_product(bits: int) -> int:
    signed = bits - 2**32 if bits >> 31 else bits
    return int(signed * _MURMUR_FACTOR) & _32_BITS


def partition_by(key_hash: KeyHash, key: bytes, partitions: int) -> int:
    """Return the partition of a key."""
    return key_hash(key) % partitions


KEY_HASHES: Final[Mapping[Partitioner, KeyHash]] = {
    "murmur2": java_hash,
    "crc32": crc32,  # librdkafka's default
    "fnv1a": _sarama_hash,
    "kafkajs-legacy": _kafkajs_legacy_hash,
}
