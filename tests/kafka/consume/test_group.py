"""The suites of relays' and projections' groups on a real broker."""

import asyncio
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.group_consumer import GroupConsumer
from bridge.kafka.consume.membership import GroupInspector, GroupMembership
from bridge.relay.shard.runtime import ThreadRuntime
from tests.contracts.consumer import ConsumerContract, ConsumerSubject
from tests.contracts.membership import SHARDS, GroupSubject, MembershipContract
from tests.integration.proxy import Proxy
from tests.kafka.test_contract import RealSubject
from tests.services import KafkaBroker
from tests.waiting import wait_until


class _RealGroup(GroupSubject):
    """Each member has its own way to the broker."""

    def __init__(self, servers: str, app: str, stack: ExitStack) -> None:
        super().__init__(ThreadRuntime())
        self._servers = servers
        self._name = app
        self._stack = stack
        self._group = GroupInspector(KafkaSettings(servers, {}), app)
        self._proxies: dict[str, Proxy] = {}
        KafkaTopics(KafkaSettings(servers, {}), TopicDefaults(1, 1)).create([app], SHARDS, {})

    def membership(self, owner: str, session_ms: int) -> GroupMembership:
        proxy = self._proxies[owner] = self._stack.enter_context(Proxy(self._servers))
        settings = KafkaSettings(proxy.address, {})
        return GroupMembership(settings, self._name, self._name, owner, session_ms)

    def owners(self) -> set[str] | None:
        members = self._group.members()
        return None if members is None else {member.owner for member in members}

    def cut_off(self, owner: str) -> None:
        self._proxies[owner].close()

    def until(self, predicate: Callable[[], object], what: str) -> None:
        wait_until(predicate, 60, what)


class TestKafkaGroup(MembershipContract):
    @pytest.fixture
    def group(self, kafka: KafkaBroker, app: str) -> Iterator[GroupSubject]:
        with ExitStack() as stack:
            yield _RealGroup(kafka.bootstrap_servers, app, stack)


class _RealConsumers(ConsumerSubject):
    def __init__(self, broker: KafkaBroker, app: str) -> None:
        super().__init__(RealSubject(broker, app))
        self._settings = KafkaSettings(broker.bootstrap_servers, {})

    def consumer(self) -> GroupConsumer:
        return GroupConsumer(self._settings, self.topic)

    def run(self, main: Coroutine[Any, Any, None]) -> None:
        asyncio.run(main)


class TestKafkaConsumer(ConsumerContract):
    @pytest.fixture
    def subject(self, kafka: KafkaBroker, app: str) -> ConsumerSubject:
        return _RealConsumers(kafka, app)
