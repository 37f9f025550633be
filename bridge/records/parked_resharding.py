"""Records that move parked state between the shards' partitions during resharding."""

from collections.abc import Iterable, Iterator

from bridge.core.model.sharding import Shard
from bridge.records.outbound import SEND_TIME, OutboundRecord
from bridge.records.parked_codec import (
    ParkedLedger,
    discarded_key,
    encode_lost,
    encode_request,
    entity_entries,
    lost_key,
    request_key,
)

__all__ = ["copies_for_shard", "tombstones_for_moved"]


def copies_for_shard(
    topic: str, shard: int, shards: int, ledgers: Iterable[ParkedLedger]
) -> Iterator[OutboundRecord]:
    """Yield copies of the entries in other partitions that now belong to `shard`.

    Args:
        shards: the new number of shards.
        ledgers: the state of each of the other partitions.
    """
    for ledger in ledgers:
        for key, pid, value in _entries(ledger):
            if Shard.of(pid, shards) == shard:
                yield OutboundRecord(topic, shard, key, value, SEND_TIME, [])


def tombstones_for_moved(
    topic: str, partition: int, shards: int, ledger: ParkedLedger
) -> Iterator[OutboundRecord]:
    """Yield tombstones for the entries in `partition` that now belong to another shard."""
    for key, pid, _ in _entries(ledger):
        if Shard.of(pid, shards) != partition:
            yield OutboundRecord(topic, partition, key, None, SEND_TIME, [])


def _entries(ledger: ParkedLedger) -> Iterator[tuple[bytes, str, bytes | None]]:
    """Yield the key, persistence id and value of each entry in the ledger."""
    for key, entity in ledger.entities.items():
        for stored_key, value in entity_entries(key, None, entity):
            yield stored_key, entity.persistence_id, value
    for key, request in ledger.requests.items():
        yield request_key(key), request.persistence_id, encode_request(request)
    for (pid, number), request in ledger.discarded.items():
        yield discarded_key(pid, number), pid, encode_request(request)
    for pid, numbers in ledger.lost.items():
        yield lost_key(pid), pid, encode_lost(numbers)
