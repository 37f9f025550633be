"""Backlog drain rate of the relay, including its start.

Each drain is a process of its own (``python -m benchmarks.drain``), so that its memory is its own.
"""

import json
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from benchmarks.setting import JOURNAL, Setting
from benchmarks.usage import peak_mb
from bridge.config import load_config
from bridge.logs import configure_logging
from bridge.relay.factory import assemble_relay
from bridge.relay.process.memory_tuning import tune_gc, tune_relay

__all__ = ["Measured", "measure_relay", "peak_mb"]


@dataclass(frozen=True)
class Measured:
    """One drain.

    Attributes:
        rate: rows per second, from connecting to the last commit.
        peak_mb: largest resident size of the process.
        cpu_s: CPU time of all its threads, over the same span as the rate.
    """

    rate: float
    peak_mb: float
    cpu_s: float


def measure_relay(setting: Setting, rows: int, config: Path | None = None) -> Measured:
    """Drain the journal through the relay.

    Args:
        config: a configuration whose app has published nothing yet; None creates one.
    """
    command = [sys.executable, "-m", "benchmarks.drain", str(config or setting.write_config())]
    done = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True)
    found = json.loads(done.stdout)
    return Measured(rows / found["seconds"], found["peak_mb"], found["cpu_s"])


def _main() -> None:
    configure_logging("warning")
    tune_relay()
    relay = assemble_relay(load_config(Path(sys.argv[1]), {}), JOURNAL, until_caught_up=True)
    tune_gc()
    began, began_cpu = time.perf_counter(), time.process_time()
    relay.run()
    seconds, cpu_s = time.perf_counter() - began, time.process_time() - began_cpu
    print(json.dumps({"seconds": seconds, "peak_mb": peak_mb(), "cpu_s": cpu_s}))


if __name__ == "__main__":
    _main()
