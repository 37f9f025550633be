"""Processes that run the relay of the product on the servers of a world."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count

from bridge.errors import BridgeError
from bridge.kafka.admin.topic_settings import COMPACTED_TOPIC_CONFIG, TAG_TOPIC_CONFIG
from bridge.relay.process.clean_up.cleaner import CleanUpSettings, TableCleaner
from bridge.relay.process.instance import (
    InstanceSettings,
    Membership,
    RelayInstance,
    StandaloneMembership,
)
from tests.simulation.clean_up import SimOutboxTable, proof_of
from tests.simulation.cluster import CURSORS, HEADS, PARKED, SimBroker, SimDatabase
from tests.simulation.coordinator import Coordinator
from tests.simulation.membership import SimMembership
from tests.simulation.network import BrokerLink, NetworkModel
from tests.simulation.oracle import Oracle
from tests.simulation.plan import UNNUMBERED, Plan
from tests.simulation.processes import SimProcess
from tests.simulation.scheduler import Scheduler, SimRuntime
from tests.simulation.shards import BY_LOG, LETTERS, SimShards

__all__ = ["PARTITIONS", "RelayProcess", "Relays"]

PARTITIONS = {1: 2, 2: 2, 3: 3, 4: 4}
"""Of each topic, by the number of shards."""

_POLL_MS = 400.0


class RelayProcess(SimProcess):
    """One run of a relay process."""

    instance: RelayInstance

    @property
    def errors(self) -> Sequence[BaseException | None]:
        return [*self.instance.failures.values(), self.end]

    def finish(self) -> None:
        self.instance.stop()


class Relays:
    """Starts relays. In a group they share the shards; otherwise each new one takes over.

    Attributes:
        grouped: whether a group assigns the shards.
    """

    def __init__(
        self,
        plan: Plan,
        scheduler: Scheduler,
        broker: SimBroker,
        coordinator: Coordinator,
        database: SimDatabase,
        network: NetworkModel,
        oracle: Oracle,
        counts: Counter[str],
    ) -> None:
        self.grouped = plan.shards > 0
        self._shards = max(1, plan.shards)
        self._late = "inversion" in plan.faults
        self._ordering = plan.ordering
        self._compacted = plan.compacted
        self._deletes = plan.deletes
        self._cleans_up, self._marks = plan.cleans_up, plan.seed % 2 == 1
        self._oracle = oracle
        self._scheduler = scheduler
        self._broker = broker
        self._coordinator = coordinator
        self._database = database
        self._network = network
        self._counts = counts
        self._processes: list[RelayProcess] = []
        self._tokens = count(1)
        self._partitions = PARTITIONS[self._shards]
        for name in (CURSORS, PARKED):
            broker.create_topic(name, self._shards, COMPACTED_TOPIC_CONFIG)
        broker.create_topic(HEADS, self._partitions, COMPACTED_TOPIC_CONFIG)
        broker.create_topic(LETTERS, self._partitions, TAG_TOPIC_CONFIG)
        self._facts = {name: topic.facts for name, topic in broker.topics().items()}

    def start(self) -> RelayProcess:
        """A new process, with nothing of an earlier one."""
        process = RelayProcess(f"relay-{len(self._processes) + 1}")
        self._processes.append(process)
        process.instance = self._instance(process)
        self._counts["relay_starts"] += 1

        def main() -> None:
            try:
                process.instance.run()
            except BridgeError as e:
                process.end = e

        process.fiber = self._scheduler.spawn(process, main)
        return process

    def kill_all(self) -> None:
        """Like ``kill -9``."""
        for process in self._processes:
            self._scheduler.kill(process)

    def _instance(self, process: RelayProcess) -> RelayInstance:
        runtime = SimRuntime(self._scheduler, process)
        held: SimMembership | None = None
        if self.grouped:
            call: Callable[[Callable[[], object]], object] = partial(self._network.reach, process)
            held = SimMembership(self._coordinator, process.name, call, runtime)
        membership: Membership = held or StandaloneMembership(1, lambda: None, runtime)
        link = BrokerLink(self._broker, self._network, process)
        table = self._table() if self._cleans_up else None
        shards = SimShards(
            process.name,
            self._database,
            link,
            self._network,
            runtime,
            self._facts,
            self._partitions,
            self._shards,
            held,
            self._late,
            self._tokens,
            self._ordering,
            self._compacted,
            self._deletes,
            table,
        )
        settings = InstanceSettings("orders", self._shards, alone=held is None, poll_ms=_POLL_MS)
        cleaner = None
        if table is not None:
            cleaner = TableCleaner(
                lambda: table,
                partial(proof_of, link, self._shards),
                runtime,
                CleanUpSettings(has_queue=True, marks=self._marks),
            )
        return RelayInstance(settings, membership, shards, runtime, cleaner)

    def _table(self) -> SimOutboxTable:
        log = BY_LOG[UNNUMBERED[self._ordering]]
        return SimOutboxTable(self._database, self._network, self._oracle, log.after)
