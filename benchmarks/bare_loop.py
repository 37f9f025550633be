"""``python -m benchmarks.bare_loop``: the relay beside a loop that only calls the two clients.

The loop shows how fast any relay on psycopg and confluent-kafka can be. It sends as many headers
in transactions of the same size, but has no order, no cursor and no checks.
"""

import argparse
import gc
import multiprocessing
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from multiprocessing.process import BaseProcess
from threading import Event

import psycopg
from confluent_kafka import Producer

from benchmarks.harness.backlog import Drain, measure_drain
from benchmarks.harness.outbox import TABLE, Workload
from benchmarks.harness.publishers import Deploy, Pipeline, Publisher, deploy_bridge
from benchmarks.harness.report import table
from benchmarks.harness.rounds import alternate, logged
from benchmarks.harness.servers import POSTGRES, Database, start_database, start_kafka
from benchmarks.harness.sides import SIDES
from benchmarks.harness.trial import open_trial
from bridge.kafka.client.settings import KafkaSettings
from bridge.relay.process.memory_tuning import disable_fastbins
from tests.services import KafkaBroker

__all__: list[str] = []

_WORKLOAD = Workload()
_PAGE_ROWS = 5_000
_BATCH_BYTES = 1_000_000
_SELECT = f"SELECT persistence_id, sequence_nr, convert_to(payload, 'UTF8'), timestamp FROM {TABLE}"
_SAME_HEADERS = (
    ("ce_specversion", "1.0"),
    ("ce_source", "/bench-00000000/orders"),
    ("ce_type", "bridge.event"),
    ("ce_time", "2026-01-01T00:00:00.000Z"),
    ("ce_tags", '["orders0"]'),
    ("content-type", "application/json"),
)


def main() -> None:
    """Measure, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.bare_loop", description=__doc__)
    parser.add_argument("--rows", type=int, default=300_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    relay = partial(deploy_bridge, SIDES["snapshot"].journal)
    with start_kafka(1) as kafka, start_database(POSTGRES) as database:
        measure = partial(_measure, database, kafka, options.rows)
        runs = {"bare loop": partial(measure, _deploy_loop), "snapshot": partial(measure, relay)}
        logged("warm-up", runs["bare loop"])
        found = alternate(runs, options.rounds)
    loop, bridge = found["bare loop"], found["snapshot"]
    rows = [[name, f"{one.rows_per_s:,.0f}", f"{one.cpu_us:.1f} µs"] for name, one in found.items()]
    ratios = (bridge.rows_per_s / loop.rows_per_s, bridge.cpu_us / loop.cpu_us)
    rows.append(["ratio", *(f"{ratio:.2f}" for ratio in ratios)])
    print(f"\n{table(['', 'rows/s', 'CPU per row'], rows)}")


def _measure(database: Database, kafka: KafkaBroker, rows: int, deploy: Deploy) -> Drain:
    with open_trial(database, kafka, deploy, _WORKLOAD) as trial:
        return measure_drain(trial, rows)


class _LoopProcess:
    """The first start publishes the trial's first row, the second all others."""

    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline = pipeline
        self._process: BaseProcess | None = None

    @property
    def pid(self) -> int:
        if self._process is None or self._process.pid is None:
            raise RuntimeError("the loop is not started")
        return self._process.pid

    def start(self) -> None:
        arguments = (self._pipeline, 0 if self._process is None else _WORKLOAD.topics)
        self._process = multiprocessing.get_context("spawn").Process(target=_loop, args=arguments)
        self._process.start()

    def stop(self) -> None:
        if self._process is not None:
            self._process.terminate()
            self._process.join()

    def check(self) -> None:
        if self._process is not None and not self._process.is_alive():
            raise RuntimeError(f"the loop exited with status {self._process.exitcode}")


@contextmanager
def _deploy_loop(pipeline: Pipeline) -> Iterator[Publisher]:
    loop = _LoopProcess(pipeline)
    try:
        yield loop
    finally:
        loop.stop()


def _loop(pipeline: Pipeline, skipped: int) -> None:
    """Publish the table in its physical order, fetching a page ahead; then wait to be stopped."""
    gc.disable()
    disable_fastbins()  # as the relay does
    settings = KafkaSettings(pipeline.bootstrap_servers, {})
    producer = Producer(settings.producer(uuid.uuid4().hex, _BATCH_BYTES))
    producer.init_transactions()
    topic, produce = f"{pipeline.name}.{_WORKLOAD.tags[0]}", producer.produce
    with (
        psycopg.connect(pipeline.url) as conn,
        conn.cursor("rows", binary=True) as cursor,
        ThreadPoolExecutor(1) as reader,
    ):
        cursor.execute(f"{_SELECT} OFFSET {skipped}")
        fetching = reader.submit(cursor.fetchmany, _PAGE_ROWS)
        while rows := fetching.result():
            fetching = reader.submit(cursor.fetchmany, _PAGE_ROWS)
            producer.begin_transaction()
            for key, number, payload, time_ms in rows:
                digits = str(number)
                headers = [
                    ("ce_id", f"{key}/{digits}"),
                    ("ce_subject", key),
                    ("ce_sequence", digits.zfill(20)),
                    ("ce_partitionkey", key),
                    *_SAME_HEADERS,
                ]
                partition = hash(key) % pipeline.partitions
                produce(topic, payload, key, partition, None, None, time_ms, headers)
            producer.commit_transaction()
    Event().wait()


if __name__ == "__main__":
    main()
