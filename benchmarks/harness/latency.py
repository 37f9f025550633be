"""Latency from the database's commit to a read_committed consumer, at a steady rate."""

import multiprocessing
import time
from concurrent.futures import Future, ProcessPoolExecutor
from statistics import quantiles
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaException

from benchmarks.harness.outbox import Workload, open_cursor, row_number
from benchmarks.harness.trial import Trial, Watchdog

__all__ = ["Latency", "measure_latency"]

_TRANSACTION_ROWS = 10
_SETTLING_S = 1
"""Not measured: the publisher and the consumer open their connections."""


class Latency(NamedTuple):
    """Percentiles over all rows."""

    p50_ms: float
    p99_ms: float


def measure_latency(trial: Trial, rate: int, seconds: int) -> Latency:
    """Write `rate` rows per second, and check that each row arrives once."""
    numbers = range(trial.first_row, trial.first_row + rate * (_SETTLING_S + seconds))
    # In a thread, the writer would compete with the consumer for the interpreter lock.
    with (
        ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process,
        trial.topics.consumer() as consumer,
    ):
        writer = process.submit(_write, trial.url, trial.workload, numbers, rate)
        arrived = _consume(consumer, numbers.stop, Watchdog(trial.publisher), writer)
        committed = writer.result()
    trial.topics.record_offsets(numbers.stop)
    delays = [1000 * (arrived[n] - committed[n]) for n in numbers[rate * _SETTLING_S :]]
    percentiles = quantiles(delays, n=100, method="inclusive")
    return Latency(percentiles[49], percentiles[98])


def _write(url: str, workload: Workload, numbers: range, rate: int) -> dict[int, float]:
    """Return when each row's commit was acknowledged; all processes share the monotonic clock."""
    committed: dict[int, float] = {}
    with open_cursor(url) as cursor:
        began = time.monotonic()
        for start in range(0, len(numbers), _TRANSACTION_ROWS):
            rows = numbers[start : start + _TRANSACTION_ROWS]
            time.sleep(max(0.0, began + start / rate - time.monotonic()))
            cursor.execute(workload.insert(rows))
            committed.update(dict.fromkeys(rows, time.monotonic()))
    return committed


def _consume(
    consumer: Consumer, rows: int, watchdog: Watchdog, writer: Future[dict[int, float]]
) -> dict[int, float]:
    """Return when each row arrived. Unlike `consume`, `poll` does not wait to fill a batch."""
    arrived: dict[int, float] = {}
    while len(arrived) < rows:
        if (message := consumer.poll(1.0)) is None:
            if writer.done():
                writer.result()  # raises the writer's error
            watchdog.observe(len(arrived))
        elif message.error():
            raise KafkaException(message.error())
        else:
            arrived[row_number(message.value())] = time.monotonic()
    return arrived
