"""Latency from the database's commit to a read_committed consumer."""

import multiprocessing
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext
from statistics import quantiles
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaException

from benchmarks.harness.outbox import Workload, open_cursor, row_number
from benchmarks.harness.trial import Trial, Watchdog

__all__ = ["Commit", "Latency", "measure_latency", "own_process", "timed_commits"]

_TRANSACTION_ROWS = 10
_SETTLING_S = 1
"""Not measured: the publisher and the consumer open their connections."""


class Latency(NamedTuple):
    """Percentiles over all rows."""

    p50_ms: float
    p99_ms: float


class Commit(NamedTuple):
    """A transaction's rows, and its time after the writer's start."""

    at_s: float
    rows: range


def measure_latency(trial: Trial, rate: int, seconds: int) -> Latency:
    """Write `rate` rows per second, and check that each row arrives once."""
    numbers = range(trial.first_row, trial.first_row + rate * (_SETTLING_S + seconds))
    starts = range(0, len(numbers), _TRANSACTION_ROWS)
    commits = [Commit(at / rate, numbers[at : at + _TRANSACTION_ROWS]) for at in starts]
    return timed_commits(trial, commits, _SETTLING_S)


def timed_commits(
    trial: Trial,
    commits: Sequence[Commit],
    settling_s: float,
    meanwhile: Callable[[], AbstractContextManager[object]] = nullcontext,
) -> Latency:
    """Write and consume the rows within `meanwhile`; those before `settling_s` are not counted."""
    rows = commits[-1].rows.stop
    with own_process() as process, trial.topics.consumer() as consumer, meanwhile():
        writer = process.submit(_write, trial.url, trial.workload, commits)
        arrived = _consume(consumer, rows, Watchdog(trial.publisher), writer)
        committed = writer.result()
    trial.topics.record_offsets(rows)
    counted = (n for commit in commits if commit.at_s >= settling_s for n in commit.rows)
    delays = [1000 * (arrived[n] - committed[n]) for n in counted]
    percentiles = quantiles(delays, n=100, method="inclusive")
    return Latency(percentiles[49], percentiles[98])


@contextmanager
def own_process() -> Iterator[ProcessPoolExecutor]:
    """Start a process for a writer: a thread would compete for the consumer's interpreter lock."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        process.submit(row_number, b"0" * 20).result()  # it has imported the harness
        yield process


def _write(url: str, workload: Workload, commits: Sequence[Commit]) -> dict[int, float]:
    """Return when each row's commit was acknowledged; all processes share the monotonic clock."""
    committed: dict[int, float] = {}
    with open_cursor(url) as cursor:
        began = time.monotonic()
        for at_s, rows in commits:
            time.sleep(max(0.0, began + at_s - time.monotonic()))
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
