"""``python -m benchmarks.service_port``: what the service port adds to drain time and memory.

Both sides are ``bridge relay`` processes that drain the same backlog, in alternating order.
With ``--together`` they run at the same time, so that a noisy machine disturbs both alike.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple
from urllib.request import ProxyHandler, build_opener

from confluent_kafka import Consumer, TopicPartition

from benchmarks.setting import TAG, Setting, open_setting
from benchmarks.usage import cpu_seconds, peak_mb
from bridge.config import load_config
from bridge.kafka.factory import kafka_settings, kafka_topics
from tests.services.ports import reserve_port

__all__: list[str] = []

_POLL_S = 0.05
_SCRAPE_S = 1.0
_LIMIT_S = 600.0
_PATHS = ("livez", "readyz", "metrics")


class _Drain(NamedTuple):
    """Times are from the first record in the topic to the last."""

    seconds: float
    cpu_s: float
    peak_mb: float


def main() -> None:
    """Measure, and print one table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.service_port", description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000, help="backlog to drain")
    parser.add_argument("--rounds", type=int, default=7, help="drains of each side")
    parser.add_argument("--together", action="store_true", help="run both sides at once")
    options = parser.parse_args()
    port = reserve_port().number
    off: list[_Drain] = []
    on: list[_Drain] = []
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        setting.fill(options.rows)
        _drain(setting, options.rows, None)  # warms up the broker
        for number in range(options.rounds):
            ports = (None, port) if number % 2 else (port, None)
            with ThreadPoolExecutor(2 if options.together else 1) as pool:
                drains = pool.map(partial(_drain, setting, options.rows), ports)
                for used, drain in zip(ports, drains, strict=True):
                    (on if used else off).append(drain)
    print(f"backlog of {options.rows:,} rows, medians of {options.rounds} rounds")
    print(f"  {'':10}{'drain s':>9}{'CPU s':>9}{'peak MB':>9}")
    for name, side in (("no port", off), ("port", on)):
        seconds, cpu_s, memory_mb = map(median, zip(*side, strict=True))
        print(f"  {name:10}{seconds:>9.2f}{cpu_s:>9.2f}{memory_mb:>9.0f}")
    pairs = list(zip(on, off, strict=True))
    ratios = sorted(a.seconds / b.seconds for a, b in pairs)
    print(f"  drain time: {median(ratios):.3f} times ({ratios[0]:.3f} to {ratios[-1]:.3f})")
    print(f"  CPU time: {median(a.cpu_s / b.cpu_s for a, b in pairs):.3f} times")
    print(f"  memory: {median(a.peak_mb - b.peak_mb for a, b in pairs):+.0f} MB")


def _drain(setting: Setting, rows: int, port: int | None) -> _Drain:
    path = setting.write_config()
    config = load_config(path, {})
    topic = f"{config.app}.{TAG}"
    kafka_topics(config).ensure([topic])
    partitions = [TopicPartition(topic, number) for number in range(config.topics.partitions)]
    watcher = Consumer(kafka_settings(config).reader())
    environment = os.environ | ({"BRIDGE_SERVICE__PORT": str(port)} if port else {})
    command = [sys.executable, "-m", "bridge", "-c", str(path), "--log-level", "error", "relay"]
    with subprocess.Popen(command, env=environment) as relay:
        try:
            began: tuple[float, float] | None = None
            scraped_s, deadline_s = 0.0, time.monotonic() + _LIMIT_S
            # Transaction markers count as offsets: both sides end a few hundred rows early.
            while (end := sum(watcher.get_watermark_offsets(p)[1] for p in partitions)) < rows:
                now_s = time.monotonic()
                if relay.poll() is not None or now_s > deadline_s:
                    raise RuntimeError("the relay has not drained the backlog")
                if end and began is None:
                    began = (now_s, cpu_seconds(relay.pid))
                if port and began and now_s - scraped_s >= _SCRAPE_S:
                    scraped_s = now_s
                    _get(port, *_PATHS)
                time.sleep(_POLL_S)
            if began is None:
                raise RuntimeError("the backlog is too small to be measured")
            seconds, cpu_s = time.monotonic() - began[0], cpu_seconds(relay.pid) - began[1]
            if port:
                _get(port, "status")  # loads the template engine
            return _Drain(seconds, cpu_s, peak_mb(relay.pid))
        finally:
            relay.terminate()
            watcher.close()


def _get(port: int, *paths: str) -> None:
    opener = build_opener(ProxyHandler({}))
    for path in paths:
        with opener.open(f"http://127.0.0.1:{port}/{path}", timeout=30) as response:
            response.read()


if __name__ == "__main__":
    main()
