"""Kafka's key hash, so that the relay computes each partition itself and passes it explicitly.

If the client chose, a key would move silently when the partition count changes. The function is
that of Kafka's Java client (``Utils.murmur2``), which other clients share.
"""

from struct import Struct

__all__ = ["murmur2", "partition_of"]

_MASK = 0xFFFFFFFF
_M = 0x5BD1E995
_SEED = 0x9747B28C
_WORDS = tuple(Struct(f"<{n}I") for n in range(129))  # unpackers for keys up to 512 bytes


def murmur2(data: bytes) -> int:
    """Return the unsigned 32-bit murmur2 hash of `data` with Kafka's seed."""
    length = len(data)
    words = length >> 2
    unpacker = _WORDS[words] if words < len(_WORDS) else Struct(f"<{words}I")
    h = _SEED ^ length
    for word in unpacker.unpack_from(data):
        k = (word * _M) & _MASK
        h = ((h * _M) & _MASK) ^ (((k ^ (k >> 24)) * _M) & _MASK)
    tail = data[words << 2 :]
    if tail:
        h = ((h ^ int.from_bytes(tail, "little")) * _M) & _MASK
    h = ((h ^ (h >> 13)) * _M) & _MASK
    return h ^ (h >> 15)


def partition_of(key: bytes, partitions: int) -> int:
    """Return the partition that Kafka's default partitioner chooses for `key`."""
    return (murmur2(key) & 0x7FFFFFFF) % partitions
