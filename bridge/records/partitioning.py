"""The partitions of many keys, from librdkafka's hash functions where it has the partitioner's."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache
from operator import mod

import confluent_kafka

from bridge.core.model.partitioners import KEY_HASHES, KeyHash

__all__ = ["partitions_of"]

_CACHED_KEYS = 50_000

_IN_C: Mapping[KeyHash, Callable[[bytes, int], int]] = {
    KEY_HASHES["murmur2"]: confluent_kafka.murmur2,
    KEY_HASHES["fnv1a"]: confluent_kafka.fnv1a,
}
"""In Python, the hash of a new key costs as much as the rest of its record."""

_KAFKAJS = KEY_HASHES["kafkajs-legacy"]
_CACHED: Mapping[KeyHash, KeyHash] = {_KAFKAJS: lru_cache(_CACHED_KEYS)(_KAFKAJS)}


def partitions_of(key_hash: KeyHash, keys: Iterable[bytes], counts: Iterable[int]) -> Iterator[int]:
    """Return what `partition_by` would for each key and its partition count."""
    if partition_of := _IN_C.get(key_hash):
        return map(partition_of, keys, counts, strict=False)
    return map(mod, map(_CACHED.get(key_hash, key_hash), keys), counts, strict=False)
