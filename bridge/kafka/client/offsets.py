"""Where partitions begin and end, as their leaders tell it."""

from collections.abc import Collection, Iterable
from concurrent.futures import Future
from enum import Enum

from confluent_kafka import IsolationLevel, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, ListOffsetsResultInfo, OffsetSpec

from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, await_result, fetch_metadata
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.stale_metadata import existing_on_controller, retry_on_stale_metadata

__all__ = ["KafkaOffsets", "OffsetKind", "PartitionId"]

PartitionId = tuple[str, int]
"""Topic and partition."""

_Requests = list[Future[ListOffsetsResultInfo]]
_Answers = dict[PartitionId, list[ListOffsetsResultInfo]]

_GONE = {KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._UNKNOWN_PARTITION}


class OffsetKind(Enum):
    """An offset of a partition that can be asked for."""

    BEGIN = (OffsetSpec.earliest(), IsolationLevel.READ_UNCOMMITTED)
    """The first one that is still there."""

    STABLE = (OffsetSpec.latest(), IsolationLevel.READ_COMMITTED)
    """Where the first open transaction begins; the end when none is open."""

    END = (OffsetSpec.latest(), IsolationLevel.READ_UNCOMMITTED)
    """Behind the last one; aborted and open transactions count."""


class KafkaOffsets:
    """Asks for edges of partitions; calls raise KafkaException and may come from any thread.

    Each gives, for each partition, the answers in the order of the edges.
    """

    def __init__(self, settings: KafkaSettings) -> None:
        self._settings = settings
        self._admin: AdminClient | None = None

    def of(self, places: Collection[PartitionId], *edges: OffsetKind) -> _Answers:
        """Of partitions that exist; brokers get some time to learn of them and of their leaders."""
        return retry_on_stale_metadata(lambda: self._ask(places, edges, gone=()))

    def at_once(self, places: Collection[PartitionId], *edges: OffsetKind) -> _Answers:
        """Without waiting for a leader; partitions that do not exist are left out."""
        try:
            return self._ask(places, edges, gone=_GONE)
        except KafkaException as e:
            # The client has one word for "none has a leader" and "none exists".
            if e.args[0].code() == KafkaError._NOENT and self._are_gone({t for t, _ in places}):
                return {}
            raise

    def _are_gone(self, topics: Collection[str]) -> bool:
        admin = create_client(AdminClient, self._settings.administrator())
        errors = (
            fetch_metadata(admin, self._settings, name, CALL_TIMEOUT_S).topics[name].error
            for name in topics
        )
        unknown = all(error is not None and error.code() in _GONE for error in errors)
        return unknown and not existing_on_controller(admin, topics)

    def _ask(
        self, places: Collection[PartitionId], edges: Iterable[OffsetKind], gone: Collection[int]
    ) -> _Answers:
        if not places:
            return {}
        admin = self._admin or create_client(AdminClient, self._settings.administrator())
        # One that fails is not asked again: it may wait for a broker long gone, or go on denying a
        # partition that it was once told does not exist.
        self._admin = None
        try:
            _learn_leaders(admin, self._settings, {topic for topic, _ in places})
            found = _answers(_requests(admin, places, edges), gone, self._settings)
            self._admin = admin
            return found
        finally:
            # A failed request and its error hold each other, and this frame, until garbage is
            # collected. The client's threads and sockets must not wait for that.
            del admin


def _answers(
    asked: dict[PartitionId, _Requests], gone: Collection[int], settings: KafkaSettings
) -> _Answers:
    found = {}
    for place, requests in asked.items():
        try:
            found[place] = [_offset_of(request, settings) for request in requests]
        except KafkaException as e:
            if e.args[0].code() not in gone:
                raise _naming(place, e.args[0]) from e
    return found


def _offset_of(
    request: Future[ListOffsetsResultInfo], settings: KafkaSettings
) -> ListOffsetsResultInfo:
    """When a leader does not answer, the client tells no error, but offset -1001 (librdkafka 2.16).

    Taken for an end, that would make an empty partition of one with cursors, heads or records.
    """
    answer = await_result(request, settings=settings)
    if answer.offset < 0:
        silent = KafkaError(KafkaError.LEADER_NOT_AVAILABLE, "its leader has not answered")
        raise KafkaException(silent)
    return answer


def _requests(
    admin: AdminClient, places: Collection[PartitionId], edges: Iterable[OffsetKind]
) -> dict[PartitionId, _Requests]:
    admin.poll(0)  # hands over the client's log lines, which would pile up
    where = {place: TopicPartition(*place) for place in places}
    asked = [
        admin.list_offsets(
            dict.fromkeys(where.values(), spec),
            isolation_level=isolation,
            request_timeout=CALL_TIMEOUT_S,
        )
        for spec, isolation in (edge.value for edge in edges)
    ]
    return {place: [requests[one] for requests in asked] for place, one in where.items()}


def _learn_leaders(admin: AdminClient, settings: KafkaSettings, topics: Collection[str]) -> None:
    """Let the client know who leads the partitions of topics, before their offsets are asked for.

    It would find out by itself, but now and then it misses the answer and asks again only after
    three seconds (one time in 25, librdkafka 2.16).
    """
    fetch_metadata(
        admin, settings, next(iter(topics)) if len(topics) == 1 else None, CALL_TIMEOUT_S
    )


def _naming(place: PartitionId, error: KafkaError) -> KafkaException:
    topic, partition = place
    return KafkaException(KafkaError(error.code(), f"{topic}[{partition}]: {error.str()}"))
