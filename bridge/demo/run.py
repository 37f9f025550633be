"""Set up, run and clean up one demo."""

import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from bridge.config import Config
from bridge.core.model.rows import RowKey
from bridge.demo.cleanup import remove_topics_on_exit, warn_if_not_removed
from bridge.demo.counts import count_deliveries, fold
from bridge.demo.databases import DemoDatabase, open_database
from bridge.demo.mock_cluster import MockCluster
from bridge.demo.readmodel import ReadModel
from bridge.demo.relay_and_projection import BridgePipeline
from bridge.demo.result import DemoProgress, DemoResult, ReaderResult
from bridge.demo.scenario import TAG, Deposit
from bridge.demo.timestamp_reader import TimestampReader
from bridge.demo.writers import Writers
from bridge.journals.registry import open_installer
from bridge.kafka.client.brokers import brokers_of
from bridge.reconcile.verification.run import verify

__all__ = ["DemoOptions", "run_demo"]

JOURNAL = "journal"

_POLL_S = 0.2
_STALLED_S = 60.0
"""After this long without progress, undelivered events count as lost."""


@dataclass(frozen=True, slots=True)
class DemoOptions:
    """The options of a demo run.

    Attributes:
        run: a unique name, used as the topic prefix and the schema name.
        events: how many events to append.
        limit_s: how long to append at most.
        fair: take timestamps while other writers are locked out.
        journal: a database URL; None uses a temporary SQLite file.
        kafka: bootstrap servers; None uses librdkafka's built-in test cluster.
    """

    run: str
    events: int
    limit_s: float
    fair: bool
    journal: str | None
    kafka: str | None


def run_demo(options: DemoOptions, show: Callable[[DemoProgress], None]) -> DemoResult:
    """Append events, read them both ways, and compare the results.

    Args:
        show: called with the progress several times a second.

    Raises:
        BridgeError: a server is unreachable or misconfigured.
    """
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bridge-demo-")))
        own = f"sqlite:///{folder / 'journal.db'}"
        database = open_database(options.journal or own, options.run)
        if options.kafka is None:
            cluster = MockCluster()
            config = _config(options.run, database, cluster.bootstrap_servers)
            brokers = cluster.brokers(config)
        else:
            config = _config(options.run, database, options.kafka)
            brokers = brokers_of(config)
            stack.enter_context(remove_topics_on_exit(brokers, options.run))
        stack.enter_context(_created(database))
        open_installer(config, JOURNAL).install(None)
        brokers.topics.ensure([f"{options.run}.{TAG}"])
        model = ReadModel(folder / "readmodel.db")
        stack.callback(model.close)
        bridge = BridgePipeline(config, JOURNAL, brokers, model)
        stack.callback(bridge.stop)
        reader = TimestampReader(database)
        stack.callback(reader.finish)
        writers = Writers(database, options.events, options.limit_s, fair=options.fair)
        stack.callback(writers.stop)
        run = _Run(writers, reader, bridge, model, show)
        seconds = run.write()
        run.catch_up()
        return run.result(_everything(database), verify(config, JOURNAL, brokers).clean, seconds)


def _config(run: str, database: DemoDatabase, servers: str) -> Config:
    return Config.model_validate(
        {
            "app": run,
            "kafka": {"bootstrap_servers": servers},
            "journals": {JOURNAL: dict(database.config)},
        }
    )


@contextmanager
def _created(database: DemoDatabase) -> Iterator[None]:
    try:
        database.create()
        yield
    finally:
        with warn_if_not_removed(database.leftovers):
            database.remove()


def _everything(database: DemoDatabase) -> list[Deposit]:
    with closing(database.connect()) as session:
        return session.everything()


@dataclass
class _Run:
    writers: Writers
    reader: TimestampReader
    bridge: BridgePipeline
    model: ReadModel
    show: Callable[[DemoProgress], None]
    began: float = field(default_factory=time.monotonic)

    def write(self) -> float:
        """Wait for the writers, and return how many seconds they took."""
        while not self.writers.done:
            self._poll()
            time.sleep(_POLL_S)
        seconds = time.monotonic() - self.began
        self.reader.finish()
        return seconds

    def catch_up(self) -> None:
        """Wait until bridge has delivered everything or has stalled."""
        due, last = len(self.writers.committed), -1
        deadline = time.monotonic() + _STALLED_S
        while (applied := self._poll().applied) < due and time.monotonic() < deadline:
            if applied > last:
                last, deadline = applied, time.monotonic() + _STALLED_S
            time.sleep(_POLL_S)
        self.bridge.finish()
        self._poll()

    def result(self, journal: list[Deposit], verified: bool, seconds: float) -> DemoResult:
        """Compare both readers with the journal."""
        keys = [deposit.key for deposit in journal]
        usual = ReaderResult(
            count_deliveries(keys, [d.key for d in self.reader.arrivals]),
            fold(self.reader.arrivals),
        )
        balances, arrivals = self.model.read()
        lost = set[RowKey](keys) - {d.key for d in self.reader.arrivals}
        return DemoResult(
            appended=len(journal),
            seconds=seconds,
            truth=fold(journal),
            usual=usual,
            bridge=ReaderResult(count_deliveries(keys, arrivals), balances),
            verified=verified,
            example=self.reader.example(self.writers.committed, lost),
        )

    def _poll(self) -> DemoProgress:
        self.reader.check()
        self.bridge.check()
        committed = list(self.writers.committed)
        progress = DemoProgress(
            seconds=time.monotonic() - self.began,
            appended=len(committed),
            usual=len(self.reader.arrivals),
            skipped=len(self.reader.skipped(committed)),
            applied=self.model.applied(),
        )
        self.show(progress)
        return progress
