"""Requests are retried on brokers whose metadata lags the controller's."""

import gc
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from types import SimpleNamespace
from typing import Any, cast

import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from bridge.errors import UnavailableError
from bridge.kafka.admin.log_ranges import LogRangeReader, read_offset_ranges
from bridge.kafka.admin.topic_settings import TAG_TOPIC_CONFIG, TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client import stale_metadata
from bridge.kafka.client.kept import kept_clients
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.stale_metadata import existing_on_controller, retry_on_stale_metadata
from bridge.kafka.state.state_partition import StatePartition
from tests.services import KafkaBroker

_ASKERS: dict[str, Callable[[KafkaSettings, str], tuple[int, int]]] = {
    "relay": lambda settings, topic: StatePartition(settings, topic, 1).span(),
    "projection": lambda settings, topic: LogRangeReader(settings).ranges([(topic, 1)])[topic, 1][
        :2
    ],
    "verify": lambda settings, topic: read_offset_ranges(settings, {topic: 2})[topic, 1],
}


def _answered_after(error: str) -> int:
    refusals = [KafkaException(KafkaError(getattr(KafkaError, error)))]

    def ask() -> int:
        if refusals:
            raise refusals.pop()
        return 7

    return retry_on_stale_metadata(ask)


@pytest.fixture
def settings(kafka: KafkaBroker) -> KafkaSettings:
    return KafkaSettings(kafka.bootstrap_servers, {})


@pytest.fixture
def topics(settings: KafkaSettings) -> KafkaTopics:
    return KafkaTopics(settings, TopicDefaults(1, 1))


@pytest.mark.parametrize(
    "error", ["UNKNOWN_TOPIC_OR_PART", "NOT_LEADER_FOR_PARTITION", "UNKNOWN_LEADER_EPOCH"]
)
def test_the_leader_of_a_new_partition_gets_time_to_learn_of_it(error: str) -> None:
    assert _answered_after(error) == 7


def test_a_refusal_is_final() -> None:
    with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
        _answered_after("TOPIC_AUTHORIZATION_FAILED")


@pytest.mark.parametrize(
    "error", ["_TIMED_OUT_QUEUE", "_DESTROY_BROKER", "UNKNOWN", "BROKER_NOT_AVAILABLE"]
)
def test_a_silent_controller_does_not_make_a_topic_look_deleted(error: str) -> None:
    request: Future[None] = Future()
    request.set_exception(KafkaException(KafkaError(getattr(KafkaError, error))))
    admin = SimpleNamespace(create_topics=lambda *_, **__: {"orders": request})
    with pytest.raises(UnavailableError, match="querying the controller"):
        existing_on_controller(cast("AdminClient", admin), ["orders"])


@pytest.mark.parametrize("denied", ["topic", "partition"])
@pytest.mark.parametrize("asker", _ASKERS)
def test_a_topic_is_found_once_the_broker_knows_it(
    asker: str,
    denied: str,
    settings: KafkaSettings,
    topics: KafkaTopics,
    app: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Creating the topic after the first request looks to the client like a lagging broker."""

    def catch_up(_pause_s: float) -> None:
        monkeypatch.undo()
        if denied == "topic":
            topics.create([app], 2, TAG_TOPIC_CONFIG)
        else:
            topics.grow(app, 2)

    if denied == "partition":
        topics.create([app], 1, TAG_TOPIC_CONFIG)
    monkeypatch.setattr("tenacity.nap.time", SimpleNamespace(sleep=catch_up))
    assert _ASKERS[asker](settings, app) == (0, 0)


def test_without_waiting_only_existing_partitions_are_returned(
    settings: KafkaSettings, topics: KafkaTopics, app: str
) -> None:
    topics.create([app], 1, TAG_TOPIC_CONFIG)
    places = [(app, 0), (app, 1), (f"{app}-not", 0)]
    assert list(KafkaOffsets(settings).at_once(places, OffsetKind.END)) == [(app, 0)]
    assert KafkaOffsets(settings).at_once(places[2:], OffsetKind.END) == {}


@pytest.mark.parametrize("is_kept", [False, True])
def test_offsets_are_requested_only_for_partitions_with_a_leader(
    settings, topics, app, monkeypatch, is_kept
):
    """The client's own search for a leader can crash the process."""
    requested = set()

    class Noting(AdminClient):
        def list_offsets(self, partitions, **options):
            requested.update((at.topic, at.partition) for at in partitions)
            return super().list_offsets(partitions, **options)

    topics.create([app], 1, TAG_TOPIC_CONFIG)
    monkeypatch.setattr(KafkaSettings, "admin_class", Noting)
    offsets = KafkaOffsets(settings)
    kept_clients(settings).admin = None
    if is_kept:
        offsets.of([(app, 0)], OffsetKind.END)
    for absent in [(app, 1), (f"{app}-not", 0)]:
        assert list(offsets.at_once([(app, 0), absent], OffsetKind.END)) == [(app, 0)]
    assert requested == {(app, 0)}


def test_a_partition_that_never_appears_is_named(
    settings: KafkaSettings, topics: KafkaTopics, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    topics.create([app], 1, TAG_TOPIC_CONFIG)
    monkeypatch.setattr(stale_metadata, "_LIMIT_S", 0)
    with pytest.raises(KafkaException, match=rf"{app}\[1\]"):
        KafkaOffsets(settings).of([(app, 0), (app, 1)], OffsetKind.END)


def test_failed_clients_are_freed_at_once(
    settings: KafkaSettings, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each has threads and sockets, and a relay rarely collects garbage."""
    clients: list[weakref.ref[AdminClient]] = []

    def noted(properties: dict[str, Any]) -> AdminClient:
        client = AdminClient(properties)
        clients.append(weakref.ref(client))
        return client

    monkeypatch.setattr(KafkaSettings, "admin_class", staticmethod(noted))
    monkeypatch.setattr(stale_metadata, "_LIMIT_S", 0)
    gc.disable()
    try:
        with pytest.raises(KafkaException):
            KafkaOffsets(settings).of([(app, 0)], OffsetKind.END)
        assert [client() for client in clients] == [None]
    finally:
        gc.enable()
