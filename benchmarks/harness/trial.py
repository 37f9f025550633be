"""The set-up of one measurement: a new database, new topics, and a running publisher."""

import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from benchmarks.harness.outbox import Workload, fill
from benchmarks.harness.publishers import Deploy, Pipeline, Publisher
from benchmarks.harness.servers import Database, outbox_database
from benchmarks.harness.topics import Topics
from tests.services import KafkaBroker

__all__ = ["Trial", "Watchdog", "open_trial"]

_CHECK_AFTER_S = 15.0
_LIMIT_S = 45.0
_POLL_S = 0.05


@dataclass(frozen=True)
class Trial:
    """A publisher that has published the first rows, so that its initial snapshot is done.

    Attributes:
        first_row: the number of the next row to write.
    """

    url: str
    workload: Workload
    topics: Topics
    publisher: Publisher
    first_row: int
    kafka: KafkaBroker


class Watchdog:
    """Detects a publisher without progress. It sends no requests to one that makes progress."""

    def __init__(self, publisher: Publisher) -> None:
        self._publisher = publisher
        self._progress = -1
        self._progress_s = time.monotonic()

    def observe(self, progress: int) -> None:
        """Raise an error if `progress` has long been the same."""
        if progress != self._progress:
            self._progress, self._progress_s = progress, time.monotonic()
        stalled_s = time.monotonic() - self._progress_s
        if stalled_s > _CHECK_AFTER_S:
            self._publisher.check()
        if stalled_s > _LIMIT_S:
            raise RuntimeError(f"no record was published for {_LIMIT_S:.0f} s")


@contextmanager
def open_trial(
    database: Database, kafka: KafkaBroker, deploy: Deploy, workload: Workload
) -> Iterator[Trial]:
    """Set up a trial, and remove its database and topics afterwards."""
    name = f"bench-{uuid.uuid4().hex[:8]}"
    names = [f"{name}.{tag}" for tag in workload.tags]
    topics = Topics(kafka.bootstrap_servers, names, workload.partitions)
    with outbox_database(database) as url:
        workload.prepare(url)
        fill(url, workload, range(workload.topics))
        with deploy(Pipeline(name, url, kafka.bootstrap_servers, workload)) as publisher:
            publisher.start()
            watchdog = Watchdog(publisher)
            while (published := sum(map(bool, topics.stable_offsets()))) < workload.topics:
                watchdog.observe(published)
                time.sleep(_POLL_S)
            yield Trial(url, workload, topics, publisher, workload.topics, kafka)
    kafka.delete_topics(name)
