"""Times a relay on a non-SQL store, in a process of its own, without its start-up."""

import json
import subprocess
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path

from benchmarks.setting import JOURNAL, TAG
from bridge.config import load_config
from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.positions import WatermarkPosition
from bridge.kafka.factory import kafka_topics, topic_names
from bridge.logs import configure_logging
from bridge.relay.factory import assemble_relay
from bridge.relay.process.memory_tuning import tune_gc, tune_relay
from bridge.relay.shard.observer import CommitReport, ShardObserver

__all__ = ["Timed", "time_relay"]


@dataclass(frozen=True)
class Timed:
    """One pass over the backlog.

    Attributes:
        cpu_seconds: of the client process, with all its threads.
        found_by: the kind of scan by which the relay found most events.
    """

    seconds: float
    cpu_seconds: float
    found_by: str = ""


def time_relay(config: Path, rows: int) -> Timed:
    """Time a relay from the commit that claims its shard to the commit of the last of `rows`.

    With no rows, the relay runs until it has caught up.
    """
    command = [sys.executable, "-m", "benchmarks.stores_drain", str(config), str(rows)]
    done = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True)
    return Timed(**json.loads(done.stdout))


class _TimedRelay(ShardObserver):
    def __init__(self, path: Path, rows: int) -> None:
        config = load_config(path, {})
        kafka_topics(config).ensure([topic_names(config, JOURNAL).of_tag(TAG) or TAG])
        self._relay = assemble_relay(config, JOURNAL, until_caught_up=True, observer=self)
        self._rows = rows
        self._published = 0
        self._began: tuple[float, float] | None = None
        self._timed = Timed(0, 0)

    def run(self) -> Timed:
        tune_gc()
        tune_relay()
        self._relay.run()
        if self._published != self._rows:
            raise RuntimeError(f"{self._published} rows were published instead of {self._rows}")
        return self._timed

    def committed(self, commit: CommitReport) -> None:
        now, now_cpu = time.perf_counter(), time.process_time()
        position = commit.after.position
        if self._began is None:
            self._began = now, now_cpu
        elif isinstance(position, WatermarkPosition) and self._published < self._rows:
            self._published = position.tally.found.total()
            found_by = max(FoundBy, key=position.tally.found.__getitem__)
            self._timed = Timed(now - self._began[0], now_cpu - self._began[1], found_by.value)
            if self._published == self._rows:
                self._relay.stop()


if __name__ == "__main__":
    configure_logging("error")
    print(json.dumps(asdict(_TimedRelay(Path(sys.argv[1]), int(sys.argv[2])).run())))
