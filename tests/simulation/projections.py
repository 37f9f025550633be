"""Processes that run a projection of the product on the servers of a world."""

from collections import Counter

from bridge.errors import BridgeError
from bridge.projections import Projection
from bridge.projections.repairs import Repairs
from bridge.projections.stores.memory import MemoryStore
from bridge.projections.worker.claimer import PartitionClaimer
from bridge.projections.worker.loop import Worker
from bridge.records.subscription import Subscription
from bridge.records.topic_names import TopicNames
from tests.simulation.cluster import SimBroker
from tests.simulation.consuming import SimConsumer, SimLogs, SimTopics
from tests.simulation.coordinator import Coordinator
from tests.simulation.event_loop import SimLoop, run_coroutine
from tests.simulation.handlers import Handlers
from tests.simulation.network import BrokerLink, NetworkModel
from tests.simulation.oracle import SUBSCRIBED, topic_of
from tests.simulation.plan import Plan
from tests.simulation.processes import SimProcess
from tests.simulation.read_model import PROJECTION, StoreLink
from tests.simulation.read_model_oracle import ReadModelOracle
from tests.simulation.repairing import RepairProcess
from tests.simulation.second_lives import SecondLives

__all__ = ["ProjectionProcess", "Projections"]


class _UnisolatedStore(MemoryStore):
    """As at READ COMMITTED: a conflict would hide many a fault of the fence."""

    def _require_unchanged(self, *_: object) -> None:
        pass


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
    """Starts the workers of one projection, and the operators who repair it.

    Args:
        partitions: the partition count of each topic.

    Attributes:
        store: the read model's database.
    """

    def __init__(
        self,
        plan: Plan,
        handlers: Handlers,
        broker: SimBroker,
        group: Coordinator,
        oracle: ReadModelOracle,
        network: NetworkModel,
        partitions: int,
        lives: SecondLives,
        counts: Counter[str],
    ) -> None:
        self._plan = plan
        self._handlers = handlers
        self._scheduler = network.scheduler
        self._broker = broker
        self._group = group
        self._oracle = oracle
        self._network = network
        self._lanes = [[(topic_of(tag), p) for tag in SUBSCRIBED] for p in range(partitions)]
        self._lives = lives
        self._counts = counts
        self.store = _UnisolatedStore()
        self._started = 0
        names = TopicNames(app="shop", journal="orders", template="{app}.{tag}")
        self._subscription = Subscription(SUBSCRIBED, {"orders": names})

    def start(self) -> ProjectionProcess:
        """A new process, with nothing of an earlier one."""
        self._started += 1
        process = ProjectionProcess(f"projection-{self._started}")

        def main() -> None:
            process.run(SimLoop(self._scheduler, process), self._worker(process))

        process.fiber = self._scheduler.spawn(process, main)
        return process

    def start_operator(self) -> RepairProcess:
        """Start a process that retries dead letters and resets the projection."""
        self._started += 1
        process = RepairProcess(f"operator-{self._started}", self._network, self._counts)

        def main() -> None:
            repairs = Repairs(self._projection(process), process.name)
            topics = SimTopics(BrokerLink(self._broker, self._network, process))
            process.run(SimLoop(self._scheduler, process), repairs, self._subscription, topics)

        process.fiber = self._scheduler.spawn(process, main)
        return process

    def _projection(self, process: SimProcess) -> Projection:
        faults, in_batches = self._plan.faults, self._plan.handler == "batch"
        return Projection(
            PROJECTION,
            tags=SUBSCRIBED,
            handler=None if in_batches else self._handlers.apply,
            batch_handler=self._handlers.apply_batch if in_batches else None,
            store=StoreLink(self.store, self._oracle, self._network, process),
            attempts=2 if "bad_event" in faults else 5,
            batch_max_records=7,
            on_error="dead_letter" if self._plan.has_dead_letters else "stop",
            on_reset=self._handlers.clear,
        )

    def _worker(self, process: ProjectionProcess) -> Worker:
        link = BrokerLink(self._broker, self._network, process)
        projection = self._projection(process)
        topics, logs = SimTopics(link), SimLogs(link, self._broker)
        return Worker(
            projection,
            self._subscription,
            SimConsumer(self._group, self._lanes, link, process.name, self._lives.renumbered),
            topics,
            PartitionClaimer(projection, topics, logs),
        )
