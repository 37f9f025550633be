"""ListOffsets requests: log start offset, last stable offset and high watermark.

A request names only partitions whose leader the client knows. For any other, librdkafka 2.16 starts
a search on the calling thread. If a metadata response arrives meanwhile, its main thread finishes
and frees the same search, and the process ends with SIGSEGV.
"""

from collections.abc import Collection, Iterable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from enum import Enum

from confluent_kafka import (
    IsolationLevel,
    KafkaError,
    KafkaException,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    ListOffsetsResultInfo,
    OffsetSpec,
    TopicDescription,
    TopicMetadata,
)

from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, await_result, fetch_metadata
from bridge.kafka.client.kept import KEPT_LIMIT_S, kept_clients
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.stale_metadata import existing_on_controller, retry_on_stale_metadata

__all__ = ["KafkaOffsets", "OffsetKind", "PartitionId"]

PartitionId = tuple[str, int]
"""Topic and partition."""

_Requests = list[Future[ListOffsetsResultInfo]]
_Results = dict[PartitionId, list[ListOffsetsResultInfo]]

_GONE = {KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._UNKNOWN_PARTITION}


class OffsetKind(Enum):
    """The offsets of a partition that can be requested."""

    BEGIN = (OffsetSpec.earliest(), IsolationLevel.READ_UNCOMMITTED)
    """The log start offset."""

    STABLE = (OffsetSpec.latest(), IsolationLevel.READ_COMMITTED)
    """The last stable offset: the start of the first open transaction, else the high watermark."""

    END = (OffsetSpec.latest(), IsolationLevel.READ_UNCOMMITTED)
    """The high watermark."""


class KafkaOffsets:
    """Lists offsets of partitions. Calls are thread-safe and raise KafkaException.

    Each returns, by partition, one result for each requested kind, in the same order.
    """

    def __init__(self, settings: KafkaSettings) -> None:
        self._settings = settings
        self._kept = kept_clients(settings)

    def of(self, tps: Collection[PartitionId], *kinds: OffsetKind) -> _Results:
        """List offsets of existing partitions, retrying while the brokers' metadata is stale."""
        return retry_on_stale_metadata(lambda: self._list_offsets(tps, kinds, gone=()))

    def at_once(self, tps: Collection[PartitionId], *kinds: OffsetKind) -> _Results:
        """List offsets without waiting for a leader; omit partitions that do not exist."""
        try:
            return self._list_offsets(tps, kinds, gone=_GONE)
        except KafkaException as e:
            # This code covers both "none has a leader" and "none exists".
            if e.args[0].code() == KafkaError._NOENT and self._are_gone({t for t, _ in tps}):
                return {}
            raise

    def _are_gone(self, topics: Collection[str]) -> bool:
        admin = create_client(self._settings.admin_class, self._settings.administrator())
        errors = (
            fetch_metadata(admin, self._settings, name, CALL_TIMEOUT_S).topics[name].error
            for name in topics
        )
        unknown = all(error is not None and error.code() in _GONE for error in errors)
        return unknown and not existing_on_controller(admin, topics)

    def _list_offsets(
        self, tps: Collection[PartitionId], kinds: Collection[OffsetKind], gone: Collection[int]
    ) -> _Results:
        if not tps:
            return {}
        if found := self._from_kept_client(tps, kinds):
            return found
        admin = create_client(self._settings.admin_class, self._settings.administrator())
        try:
            leaderless = _learn_leaders(admin, self._settings, tps)
            _raise_unless_gone(leaderless, gone, is_all=leaderless.keys() == set(tps))
            led = [tp for tp in tps if tp not in leaderless]
            found = _results(_requests(admin, led, kinds), gone, self._settings)
            self._kept.admin = admin
            return found
        finally:
            # A failed request and its error form a cycle that holds this frame until garbage is
            # collected. The client's threads and sockets must not wait for that.
            del admin

    def _from_kept_client(
        self, tps: Collection[PartitionId], kinds: Iterable[OffsetKind]
    ) -> _Results:
        """Return the offsets of all partitions, or else of none."""
        if (admin := self._kept.admin) is None:
            return {}
        found: _Results = {}
        try:
            with suppress(KafkaException):
                # DescribeTopics goes to a random broker, and the client keeps the newest leader.
                # A plain metadata request would go to the last broker used: the former leader.
                topics = TopicCollection(list({topic for topic, _ in tps}))
                described = admin.describe_topics(topics, request_timeout=KEPT_LIMIT_S)
                if _with_leaders(map(await_result, described.values())).issuperset(tps):
                    found = _results(_requests(admin, tps, kinds, KEPT_LIMIT_S), (), self._settings)
        finally:
            # It may keep waiting for a removed broker, or keep reporting a partition as unknown.
            if not found and self._kept.admin is admin:
                self._kept.admin = None
            del admin  # as above
        return found


def _results(
    pending: dict[PartitionId, _Requests], gone: Collection[int], settings: KafkaSettings
) -> _Results:
    found = {}
    for tp, requests in pending.items():
        try:
            found[tp] = [_offset_of(request, settings) for request in requests]
        except KafkaException as e:
            if e.args[0].code() not in gone:
                raise _naming(tp, e.args[0]) from e
    return found


def _offset_of(
    request: Future[ListOffsetsResultInfo], settings: KafkaSettings
) -> ListOffsetsResultInfo:
    """Await an offset. For a silent leader librdkafka 2.16 returns offset -1001 and no error.

    Used as an end offset, it would make a partition with cursors, heads or records look empty.
    """
    result = await_result(request, settings=settings)
    if result.offset < 0:
        silent = KafkaError(KafkaError.LEADER_NOT_AVAILABLE, "its leader has not responded")
        raise KafkaException(silent)
    return result


def _requests(
    admin: AdminClient,
    tps: Collection[PartitionId],
    kinds: Iterable[OffsetKind],
    limit_s: float = CALL_TIMEOUT_S,
) -> dict[PartitionId, _Requests]:
    admin.poll(0)  # drains the client's log queue
    where = {tp: TopicPartition(*tp) for tp in tps}
    pending = [
        admin.list_offsets(
            dict.fromkeys(where.values(), spec),
            isolation_level=isolation,
            request_timeout=limit_s,
        )
        for spec, isolation in (kind.value for kind in kinds)
    ]
    return {tp: [requests[spec] for requests in pending] for tp, spec in where.items()}


def _learn_leaders(
    admin: AdminClient, settings: KafkaSettings, tps: Collection[PartitionId]
) -> dict[PartitionId, KafkaError]:
    """Fetch the metadata into the client; return the reason for each partition without a leader."""
    names = {topic for topic, _ in tps}
    topics: dict[str, TopicMetadata] = {}
    if len(names) > 1:
        topics |= fetch_metadata(admin, settings, None, CALL_TIMEOUT_S).topics
    # The list of all topics does not say whether another one is absent, or hidden by an ACL.
    for name in names - topics.keys():
        topics |= fetch_metadata(admin, settings, name, CALL_TIMEOUT_S).topics
    reasons = {tp: _why_leaderless(topics[tp[0]], tp[1]) for tp in tps}
    return {tp: reason for tp, reason in reasons.items() if reason is not None}


def _why_leaderless(topic: TopicMetadata, partition: int) -> KafkaError | None:
    if topic.error is not None:
        return topic.error
    if partition not in topic.partitions:
        return KafkaError(KafkaError._UNKNOWN_PARTITION)
    if topic.partitions[partition].leader < 0:
        return KafkaError(KafkaError.LEADER_NOT_AVAILABLE)
    return None


def _raise_unless_gone(
    leaderless: Mapping[PartitionId, KafkaError], gone: Collection[int], *, is_all: bool
) -> None:
    for tp, reason in leaderless.items():
        if is_all:
            raise _naming(tp, KafkaError(KafkaError._NOENT, f"No leaders found: {reason.str()}"))
        if reason.code() not in gone:
            raise _naming(tp, reason)


def _with_leaders(topics: Iterable[TopicDescription]) -> set[PartitionId]:
    return {
        (topic.name, partition.id)
        for topic in topics
        for partition in topic.partitions
        if partition.leader is not None
    }


def _naming(tp: PartitionId, error: KafkaError) -> KafkaException:
    topic, partition = tp
    return KafkaException(KafkaError(error.code(), f"{topic}[{partition}]: {error.str()}"))
