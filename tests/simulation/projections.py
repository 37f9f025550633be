"""Processes that run a projection of the product on the servers of a world."""

from bridge.envelope.subscription import Subscription
from bridge.envelope.topic_names import TopicNames
from bridge.errors import BridgeError
from bridge.projections import Projection
from bridge.projections.claimer import PartitionClaimer
from bridge.projections.stores.memory import MemoryStore
from bridge.projections.worker import Worker
from tests.simulation.cluster import SimBroker
from tests.simulation.consuming import SimConsumer, SimLogs, SimTopics
from tests.simulation.coordinator import Coordinator
from tests.simulation.event_loop import SimLoop, run_coroutine
from tests.simulation.network import BrokerLink, NetworkModel
from tests.simulation.oracle import SUBSCRIBED, Oracle, topic_of
from tests.simulation.processes import SimProcess
from tests.simulation.read_model import StoreLink
from tests.simulation.scheduler import Scheduler

__all__ = ["ProjectionProcess", "Projections"]


class ProjectionProcess(SimProcess):
    """One run of a projection worker."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self._running: tuple[SimLoop, Worker] | None = None

    def run(self, loop: SimLoop, worker: Worker) -> None:
        """Work until stopped or failed."""
        self._running = loop, worker
        if self.stopped_at_ms is not None:
            worker.stop()
        try:
            run_coroutine(loop, worker.run())
        except BridgeError as e:
            self.end = e

    def finish(self) -> None:
        if self._running is None:
            return  # it checks for a stop before it begins
        loop, worker = self._running
        if not loop.is_closed():
            loop.call_soon_threadsafe(worker.stop)


class Projections:
    """Starts the workers of one projection, which share the partitions of its topics.

    Args:
        partitions: the partition count of each topic.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        broker: SimBroker,
        group: Coordinator,
        oracle: Oracle,
        network: NetworkModel,
        partitions: int,
    ) -> None:
        self._scheduler = scheduler
        self._broker = broker
        self._group = group
        self._oracle = oracle
        self._network = network
        self._places = places(partitions)
        self._store = MemoryStore()
        self._started = 0

    def start(self) -> ProjectionProcess:
        """A new process, with nothing of an earlier one."""
        self._started += 1
        process = ProjectionProcess(f"projection-{self._started}")

        def main() -> None:
            process.run(SimLoop(self._scheduler, process), self._worker(process))

        process.fiber = self._scheduler.spawn(process, main)
        return process

    def _worker(self, process: ProjectionProcess) -> Worker:
        link = BrokerLink(self._broker, self._network, process)
        store = StoreLink(self._store, self._oracle, self._network, process)
        projection = Projection(
            "totals", tags=SUBSCRIBED, handler=store.apply, store=store, batch_max_records=7
        )
        names = TopicNames(app="shop", journal="orders", template="{app}.{tag}")
        topics, logs = SimTopics(link), SimLogs(link, self._broker)
        return Worker(
            projection,
            Subscription(SUBSCRIBED, {"orders": names}),
            SimConsumer(self._group, self._places, link, process.name),
            topics,
            PartitionClaimer(projection, topics, logs),
        )


def places(partitions: int) -> list[tuple[str, int]]:
    """Return the partitions to assign, in the coordinator's order."""
    return [(topic_of(tag), number) for tag in SUBSCRIBED for number in range(partitions)]
