"""``python -m benchmarks.takeover ROUNDS``: from a relay's SIGTERM to its successor's first row.

Two relays of a journal into which 100 rows a second are written; one of them is always stopped, and
started again as the next one to stand by.
"""

import argparse
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import cast

from confluent_kafka import Consumer, TopicPartition

from benchmarks.setting import JOURNAL, TAG, Setting, open_setting
from bridge.config import Config, load_config
from bridge.kafka.factory import kafka_topics, topic_names
from bridge.records.transactions import transaction_of
from tests.hostile.relays import Bridge, Relay
from tests.waiting import wait_until

__all__: list[str] = []

_RATE = 100
_LIMIT_S = 120.0
_WARM_UP_S = 3.0
"""By then a standby relay has opened its connections."""


class _Reader:
    """Reads the topic and identifies each record's producer by its number."""

    def __init__(self, config: Config, topic: str) -> None:
        self._consumer = Consumer(
            {
                "bootstrap.servers": config.kafka.bootstrap_servers,
                "group.id": "takeover",
                "isolation.level": "read_committed",
                "fetch.queue.backoff.ms": 0,
            }
        )
        places = [TopicPartition(topic, p, 0) for p in range(config.topics.partitions)]
        self._consumer.assign(places)
        self._producer = 0

    def await_next(self) -> float:
        """Wait for the first record of a later producer, and return its arrival time."""
        deadline = time.monotonic() + _LIMIT_S
        while time.monotonic() < deadline:
            for message in self._consumer.consume(500, timeout=0.005):
                headers = cast("list[tuple[str, bytes]]", message.headers() or [])
                id_ = transaction_of((name, value.decode()) for name, value in headers)
                if id_ is not None and id_.producer > self._producer:
                    self._producer = id_.producer
                    return time.monotonic()
        raise SystemExit(f"no relay has taken over within {_LIMIT_S:.0f} s")


@contextmanager
def _writing(setting: Setting) -> Iterator[None]:
    command = [sys.executable, "-m", "benchmarks.ticking", setting.url, str(_RATE), "86400"]
    writer = subprocess.Popen(command)
    try:
        yield
    finally:
        writer.kill()
        writer.wait()


def _started(path: Path, number: int) -> Relay:
    return Relay(Bridge(path, path.with_name(f"relay-{number}.log")))


def _measure(setting: Setting, rounds: int) -> list[float]:
    setting.fill(1)
    path = setting.write_config()
    config = load_config(path, {})
    topic = topic_names(config, JOURNAL).of_tag(TAG) or TAG
    kafka_topics(config).ensure([topic])
    reader, taken = _Reader(config, topic), []
    with _writing(setting), ExitStack() as running:
        leader = running.enter_context(_started(path, 0))
        reader.await_next()
        for number in range(1, rounds + 1):
            successor = running.enter_context(_started(path, number))
            _await_readiness(successor)
            began = time.monotonic()
            leader.send(signal.SIGTERM)
            taken.append(reader.await_next() - began)
            leader.wait(_LIMIT_S)
            leader = successor
    return taken


def _await_readiness(relay: Relay) -> None:
    wait_until(lambda: "stands_by" in relay.printed(), _LIMIT_S, "a relay that stands by")
    time.sleep(_WARM_UP_S)


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.takeover", description=__doc__)
    parser.add_argument("rounds", type=int)
    rounds = parser.parse_args().rounds
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        taken = _measure(setting, rounds)
    print("each:", ", ".join(f"{seconds:.2f}" for seconds in taken), "s")
    print(f"median {statistics.median(taken):.2f} s, longest {max(taken):.2f} s")


if __name__ == "__main__":
    main()
