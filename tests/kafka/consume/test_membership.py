"""A relay's handling of outdated assignments and of an unresponsive group coordinator."""

import sys
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from types import SimpleNamespace
from typing import Any

import pytest
from confluent_kafka import ConsumerGroupState, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

from bridge.errors import UnavailableError
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume import membership
from bridge.kafka.consume.membership import GroupInspector, GroupMembership
from tests.integration.administration import Administrator
from tests.integration.proxy import Api, Proxy
from tests.services import KafkaBroker
from tests.waiting import wait_until

_CURSORS = "shop--orders--cursors"


class _LateClient:
    """A client with an outdated assignment: it rejects every response to a rebalance."""

    def __init__(self, _properties: object) -> None:
        self.callbacks: dict[str, Callable[[Any, list[TopicPartition]], None]] = {}
        self.refuses = self.closed = False
        self.next: list[str] = []

    def subscribe(self, _topics: list[str], **callbacks: Any) -> None:
        self.callbacks = callbacks

    def poll(self, _wait_s: float) -> None:
        for name in self.next:
            self.callbacks[name](self, [TopicPartition(_CURSORS, 0)])
        self.next = []

    def close(self) -> None:
        self.closed = True

    def incremental_assign(self, _partitions: object) -> None:
        if self.refuses:
            raise KafkaException(KafkaError(KafkaError._STATE))

    incremental_unassign = pause = incremental_assign


def test_an_outdated_assignment_is_not_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    clients: list[_LateClient] = []

    def make(_kind: object, properties: object) -> _LateClient:
        clients.append(_LateClient(properties))
        return clients[-1]

    monkeypatch.setattr(membership, "create_client", make)
    member = GroupMembership(KafkaSettings("localhost:1", {}), "group", _CURSORS, "me", 6_000)
    given_up: list[frozenset[int]] = []
    member.join(lambda shards: given_up.append(frozenset(shards)))
    (client,) = clients
    client.next = ["on_assign"]
    member.poll(0)
    assert member.assigned == {0}
    client.refuses, client.next = True, ["on_lost", "on_assign"]
    member.poll(0)
    assert given_up == [{0}]
    assert member.assigned == frozenset()


def test_a_coordinator_that_has_moved_is_looked_for_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client keeps querying the broker that it knows, as long as that broker is up."""
    moved: Future[object] = Future()
    moved.set_exception(KafkaException(KafkaError(KafkaError.NOT_COORDINATOR)))
    found: Future[object] = Future()
    found.set_result(SimpleNamespace(state=ConsumerGroupState.EMPTY, members=[]))
    answers = [{"group": moved}, {"group": found}]

    def make(_kind: object, _properties: object) -> SimpleNamespace:
        always = answers.pop(0)
        return SimpleNamespace(poll=lambda _: 0, describe_consumer_groups=lambda *_, **__: always)

    monkeypatch.setattr(membership, "create_client", make)
    group = GroupInspector(KafkaSettings("localhost:1", {}), "group")
    assert [group.members(), group.members()] == [None, []]


def test_a_client_that_found_no_coordinator_is_dropped(
    kafka: KafkaBroker, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would abort the process, and a relay keeps its last error with all its references."""
    clients: list[weakref.ref[AdminClient]] = []

    def noted(_kind: object, properties: dict[str, Any]) -> AdminClient:
        client = AdminClient(properties)
        clients.append(weakref.ref(client))
        return client

    with Proxy(kafka.bootstrap_servers) as proxy:
        group = GroupInspector(KafkaSettings(proxy.address, {}), app)
        proxy.lose_answers(Api.FIND_COORDINATOR, sys.maxsize)
        monkeypatch.setattr(membership, "create_client", noted)
        monkeypatch.setattr(membership, "CALL_TIMEOUT_S", 1.0)
        with pytest.raises(UnavailableError) as kept:
            group.members()
        assert "no response in time" in kept.value.what, "the client's own time has not run out"
        assert [client() for client in clients] == [None]
        monkeypatch.undo()
        proxy.lose_answers(Api.FIND_COORDINATOR, 0)
        wait_until(lambda: group.members() == [], 60, "another client is answered")


class _Coordinator:
    """An admin client whose group is empty. Like the real one, it is falsy."""

    def __len__(self) -> int:
        return 0

    def poll(self, _wait_s: float) -> None: ...

    def describe_consumer_groups(self, *_: object, **__: object) -> dict[str, Future[object]]:
        found: Future[object] = Future()
        found.set_result(SimpleNamespace(state=ConsumerGroupState.EMPTY, members=[]))
        return {"group": found}


@pytest.fixture
def clients(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The clients that were created, in order."""
    created: list[Any] = []

    def make(kind: object, properties: object) -> object:
        created.append(_Coordinator() if kind is AdminClient else _LateClient(properties))
        return created[-1]

    monkeypatch.setattr(membership, "create_client", make)
    return created


def test_queries_share_a_client_until_it_denies_a_shard(clients: list[Any]) -> None:
    group = GroupInspector(KafkaSettings("localhost:1", {}), "group")
    assert [group.members(), group.members(), group.holds("me", 0)] == [[], [], False]
    assert len(clients) == 1
    group.members()
    assert len(clients) == 2


@pytest.mark.parametrize("notices", [False, True])
def test_a_member_that_keeps_a_denied_shard_joins_again(
    clients: list[Any], monkeypatch: pytest.MonkeyPatch, notices: bool
) -> None:
    """Its heartbeats go to a former coordinator, which accepts them."""
    monkeypatch.setattr(membership, "_DISOWNED_S", 0)
    member = GroupMembership(KafkaSettings("localhost:1", {}), "group", _CURSORS, "me", 6_000)
    given_up: list[frozenset[int]] = []
    member.join(lambda shards: given_up.append(frozenset(shards)))
    (former,) = clients
    former.next = ["on_assign"]
    member.poll(0)
    assert not member.holds(0)
    if notices:
        former.callbacks["on_lost"](former, [TopicPartition(_CURSORS, 0)])
    member.poll(0)
    assert (given_up, member.assigned) == ([{0}], frozenset())
    consumers = [one for one in clients if isinstance(one, _LateClient)]
    assert len(consumers) == (1 if notices else 2)

    consumers[-1].next = ["on_assign"]
    member.poll(0)
    if not notices:
        wait_until(lambda: former.closed, 60, "the former client leaves")
        former.callbacks["on_revoke"](former, [TopicPartition(_CURSORS, 0)])
    assert (given_up, member.assigned) == ([{0}], {0})


def test_a_member_gets_its_shard_back_after_joining_again(
    kafka: KafkaBroker, app: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    Administrator(kafka.bootstrap_servers).create_topic(app, {})
    settings, given_up = KafkaSettings(kafka.bootstrap_servers, {}), list[object]()
    with closing(GroupMembership(settings, app, app, "me", 30_000)) as member:

        def is_assigned() -> bool:
            member.poll(50)
            return member.assigned == {0}

        member.join(given_up.append)
        wait_until(is_assigned, 60, "the shard")
        with monkeypatch.context() as patch:
            patch.setattr(membership, "_DISOWNED_S", 0)
            patch.setattr(GroupInspector, "holds", lambda *_: False)
            member.holds(0)
        wait_until(is_assigned, 60, "the shard again")
        assert (given_up, member.holds(0)) == ([{0}], True)
