"""Request the release of parked entities and wait for the relay's response."""

import getpass
import os
import secrets
import socket
import time
from collections.abc import Iterable, Mapping

from bridge.config import Config
from bridge.core.model.parking import ParkedEntity, ReleaseRequest
from bridge.core.model.sharding import Shard
from bridge.envelope.parked_codec import ParkedLedger
from bridge.errors import ConfigError
from bridge.kafka.admin.topics import parked_topic_name
from bridge.kafka.factory import kafka_settings, kafka_topics, parked_store, read_parked
from bridge.kafka.state.parked import request_release
from bridge.retry import attempts

__all__ = ["ReleaseResults", "ReleaseTargets", "find_parked", "release"]

_PAUSE_S = 0.25

ReleaseTargets = Mapping[str, int | None]
"""Persistence id → sequence number of the event to discard first, or None."""

ReleaseResults = Mapping[str, str | None]
"""Persistence id → why it is still parked, or None if it was released."""


def find_parked(config: Config, journal: str, persistence_id: str) -> ParkedEntity:
    """Return the parked entity with this id.

    Raises:
        ConfigError: the entity is not parked.
    """
    ledger = read_parked(config, journal, kafka_topics(config))
    entity = ledger.entities.get(persistence_id)
    if entity is None:
        raise ConfigError(
            f"journal {journal}: entity {persistence_id!r} is not parked", "see `bridge dlq list`"
        )
    return entity


def release(
    config: Config, journal: str, targets: ReleaseTargets, note: str, wait_s: float
) -> ReleaseResults:
    """Request the release of entities, and wait up to `wait_s` for the results.

    Raises:
        BridgeError: the brokers cannot be reached.
    """
    topic = parked_topic_name(config.app, journal)
    requests = {pid: _request(pid, discard, note) for pid, discard in targets.items()}
    shards = config.relay.shards
    by_shard: dict[int, list[ReleaseRequest]] = {}
    for pid, request in requests.items():
        by_shard.setdefault(Shard.of(pid, shards), []).append(request)
    for shard, shard_requests in by_shard.items():
        request_release(kafka_settings(config), topic, shard, shard_requests)
    stores = [parked_store(config, journal, shard) for shard in by_shard]
    for _ in attempts(wait_s, _PAUSE_S):
        ledger = ParkedLedger()
        for store in stores:
            ledger.add(store.follow())
        waiting = _pending(requests.values(), ledger.requests)
        if not waiting:
            break
    late = "no relay has responded yet; the request stays pending until a relay runs"
    return {pid: late if pid in waiting else _reason(ledger.entities.get(pid)) for pid in requests}


def _pending(requests: Iterable[ReleaseRequest], open_: Mapping[str, ReleaseRequest]) -> set[str]:
    return {
        request.persistence_id
        for request in requests
        if (found := open_.get(request.persistence_id)) is not None
        and found.request_id == request.request_id
    }


def _reason(entity: ParkedEntity | None) -> str | None:
    return None if entity is None else entity.reason


def _request(persistence_id: str, discard: int | None, note: str) -> ReleaseRequest:
    return ReleaseRequest(
        persistence_id=persistence_id,
        request_id=secrets.token_hex(8),
        discard=discard,
        by=f"{_user()}@{socket.gethostname()}",
        note=note,
        requested_at_ms=time.time_ns() // 1_000_000,
    )


def _user() -> str:
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # in a container, the uid may have no name
        return f"uid {os.getuid()}"
