"""Request the release of parked entities and wait for the relay's response."""

import secrets
from collections.abc import Iterable, Mapping

from bridge.admin.context import JournalContext
from bridge.admin.identity import operator_name
from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.core.model.parking import ParkedEntity, ParkingKey, ReleaseRequest
from bridge.core.model.sharding import Shard
from bridge.errors import ConfigError
from bridge.kafka.admin.topics import parked_topic_name
from bridge.kafka.factory import parked_store
from bridge.kafka.state.parked import request_release
from bridge.records.parked_codec import ParkedLedger
from bridge.retry import attempts

__all__ = ["ReleaseResults", "find_parked", "release"]

_PAUSE_S = 0.25

ReleaseTargets = Mapping[ParkedEntity, int | None]
"""Entity → sequence number of the event to discard first, or None."""

ReleaseResults = Mapping[ParkedEntity, str | None]
"""Entity → why it is still parked, or None if it was released."""


def find_parked(
    config: Config, journal: str, persistence_id: str, aggregate_type: str | None = None
) -> list[ParkedEntity]:
    """Return the parked entities with this id, of all aggregate types unless one is given.

    Raises:
        ConfigError: the entity is not parked.
    """
    context = JournalContext(config, journal)
    ledger = context.ledger()
    found = sorted(ledger.entities_of(persistence_id), key=lambda entity: entity.first)
    chosen = [entity for entity in found if aggregate_type in (None, entity.aggregate_type)]
    if not chosen:
        how = f" by the type {aggregate_type!r}" if found else ""
        raise ConfigError(
            f"journal {journal}: entity {persistence_id!r} is not parked{how}",
            "see `bridge dlq list`",
        )
    return chosen


def release(
    config: Config, journal: str, targets: ReleaseTargets, note: str, wait_s: float
) -> ReleaseResults:
    """Request the release of entities, and wait up to `wait_s` for the results.

    Raises:
        BridgeError: the brokers cannot be reached.
    """
    context = JournalContext(config, journal)
    topic = parked_topic_name(config.app, journal)
    requests = {entity: _request(entity, discard, note) for entity, discard in targets.items()}
    shards = config.relay.shards
    by_shard: dict[int, list[ReleaseRequest]] = {}
    for request in requests.values():
        by_shard.setdefault(Shard.of(request.persistence_id, shards), []).append(request)
    for shard, shard_requests in by_shard.items():
        request_release(context.brokers.settings, topic, shard, shard_requests)
    stores = [parked_store(config, journal, shard) for shard in by_shard]
    for _ in attempts(wait_s, _PAUSE_S):
        ledger = ParkedLedger()
        for store in stores:
            ledger.add(store.follow())
        waiting = _pending(requests.values(), ledger.requests)
        if not waiting:
            break
    late = "no relay has responded yet; the request stays pending until a relay runs"
    return {
        entity: late if entity.key in waiting else _reason(ledger, entity) for entity in targets
    }


def _pending(
    requests: Iterable[ReleaseRequest], open_: Mapping[ParkingKey, ReleaseRequest]
) -> set[ParkingKey]:
    return {
        request.key
        for request in requests
        if (found := open_.get(request.key)) is not None and found.request_id == request.request_id
    }


def _reason(ledger: ParkedLedger, entity: ParkedEntity) -> str | None:
    # Meanwhile the whole id may have been parked.
    found = ledger.entities.get(entity.key) or ledger.entities.get(entity.persistence_id)
    return None if found is None else found.reason


def _request(entity: ParkedEntity, discard: int | None, note: str) -> ReleaseRequest:
    return ReleaseRequest(
        persistence_id=entity.persistence_id,
        aggregate_type=entity.aggregate_type,
        request_id=secrets.token_hex(8),
        discard=discard,
        by=operator_name(),
        note=note,
        requested_at_ms=wall_clock_ms(),
    )
