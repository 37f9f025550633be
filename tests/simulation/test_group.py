"""The suites of relays' and projections' groups on the simulation's coordinator."""

from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from contextlib import closing
from random import Random
from typing import Any, cast

import pytest

from tests.contracts.consumer import ConsumerContract, ConsumerSubject
from tests.contracts.membership import SHARDS, GroupSubject, MembershipContract
from tests.doubles.kafka.broker import BrokerError
from tests.kafka.memory.test_adapters import MemorySubject
from tests.simulation.cluster import SimBroker
from tests.simulation.consuming import SimConsumer
from tests.simulation.coordinator import Coordinator
from tests.simulation.event_loop import SimLoop, run_coroutine
from tests.simulation.membership import SimMembership
from tests.simulation.network import BrokerLink, NetworkModel
from tests.simulation.plan import Plan, RandomStreams
from tests.simulation.scheduler import Process, Scheduler, SimRuntime

_LIMIT_MS = 60_000


class _SimGroup(GroupSubject):
    def __init__(self, coordinator: Coordinator, scheduler: Scheduler) -> None:
        super().__init__(SimRuntime(scheduler, Process("members")))
        self._coordinator = coordinator
        self._scheduler = scheduler
        self._cut_off: set[str] = set()

    def membership(self, owner: str, session_ms: int) -> SimMembership:
        def call(request: Callable[[], object]) -> object:
            self.runtime.pause(1)
            if owner in self._cut_off:
                raise BrokerError("_TIMED_OUT")
            return request()

        return SimMembership(self._coordinator, owner, call, self.runtime, session_ms)

    def owners(self) -> set[str] | None:
        members = self._coordinator.describe()
        return None if members is None else {owner for owner, _ in members}

    def cut_off(self, owner: str) -> None:
        self._cut_off.add(owner)

    def until(self, predicate: Callable[[], object], what: str) -> None:
        deadline_ms = self._scheduler.now_ms + _LIMIT_MS
        while not predicate():
            fiber = self._scheduler.step()
            assert fiber is not None, f"never: {what}"
            assert fiber.failure is None
            assert self._scheduler.now_ms < deadline_ms, f"not within a minute: {what}"


class _SimConsumers(ConsumerSubject):
    def __init__(self, coordinator: Coordinator, scheduler: Scheduler) -> None:
        kafka = MemorySubject()
        super().__init__(kafka)
        self._coordinator = coordinator
        self._scheduler = scheduler
        self._process = Process("consumers")
        plan = Plan.of_seed(0)
        network = NetworkModel(plan, RandomStreams(plan), scheduler, Counter())
        network.calm = True
        # The simulated broker only adds reports to the oracle, which a consumer does not need.
        kafka.broker.deposed = {}
        self._link = BrokerLink(cast("SimBroker", kafka.broker), network, self._process)

    def consumer(self) -> SimConsumer:
        lanes = [[place] for place in self.places]
        return SimConsumer(self._coordinator, lanes, self._link, "consumer")

    def run(self, main: Coroutine[Any, Any, None]) -> None:
        loop = SimLoop(self._scheduler, self._process)
        fiber = self._scheduler.spawn(self._process, lambda: run_coroutine(loop, main))
        while not fiber.done:
            self._scheduler.step()
        if fiber.failure is not None:
            raise fiber.failure


@pytest.fixture(params=range(5))
def world(request: pytest.FixtureRequest) -> Iterator[tuple[Coordinator, Scheduler]]:
    """For some seeds, which decide who runs first."""
    rng = Random(request.param)
    coordinator = Coordinator(SHARDS, rng, lambda: None)
    with closing(Scheduler(rng, coordinator.advance)) as scheduler:
        yield coordinator, scheduler


class TestSimulatedGroup(MembershipContract):
    @pytest.fixture
    def group(self, world: tuple[Coordinator, Scheduler]) -> GroupSubject:
        return _SimGroup(*world)


class TestSimulatedConsumer(ConsumerContract):
    @pytest.fixture
    def subject(self, world: tuple[Coordinator, Scheduler]) -> ConsumerSubject:
        return _SimConsumers(*world)
