"""Drains a backlog, and measures from the first committed transaction to the last."""

import time
from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import NamedTuple

from benchmarks.harness.outbox import open_cursor
from benchmarks.harness.trial import Trial, Watchdog
from benchmarks.usage import cpu_seconds, peak_mb

__all__ = [
    "Drain",
    "Sample",
    "drain_of",
    "measure_drain",
    "measure_emptying",
    "measure_whole_drain",
]

_COUNT_S = 0.5
_SAMPLE_S = 0.025
_SAMPLE_S_PER_PARTITION = 0.0005
"""With many partitions a sample costs more, so there are fewer."""
_QUIET_S = 0.5
"""Transaction markers take offsets too, so the offsets reach the row count before the end."""


class Drain(NamedTuple):
    """The figures of a drain.

    Attributes:
        cpu_us: the publisher's CPU time per row; the database and the brokers are not included.
        peak_mb: the peak resident memory of the publisher's process.
    """

    rows_per_s: float
    cpu_us: float
    peak_mb: float


class Emptying(NamedTuple):
    """The figures of a `Drain`, and the rate from its start until the clean-up has no row left."""

    rows_per_s: float
    cpu_us: float
    peak_mb: float
    deleted_per_s: float


class Sample(NamedTuple):
    """The clock, the publisher's CPU time and each partition's last stable offset."""

    time_s: float
    cpu_s: float
    offsets: Sequence[int]


def measure_drain(trial: Trial, rows: int) -> Drain:
    """Stop the publisher, write a backlog, restart it, and check that each row arrives once."""
    return _checked_drain(trial, rows, _sample_drain(trial, rows))


def measure_emptying(trial: Trial, rows: int) -> Emptying:
    """Do the same with a clean-up, and wait until the table is empty."""
    samples, watchdog = _sample_drain(trial, rows), Watchdog(trial.publisher)
    left = rows
    with open_cursor(trial.url) as cursor:
        while left:
            time.sleep(_COUNT_S)
            cursor.execute(f"SELECT count(*) FROM {trial.workload.table}")
            watchdog.observe(left := cursor.fetchone()[0])
    seconds = time.monotonic() - samples[1].time_s
    return Emptying(*_checked_drain(trial, rows, samples), rows / seconds)


def measure_whole_drain(trial: Trial, rows: int, is_reading: Callable[[], bool]) -> Drain:
    """Measure a drain from the publisher's first read.

    By its first record, a relay has read and encoded further pages. `measure_drain` leaves that
    work out, which favours a short backlog over a long one.
    """
    first: list[tuple[float, float]] = []

    def note_first_read() -> None:
        if not first and is_reading():
            first.append((time.monotonic(), cpu_seconds(trial.publisher.pid)))

    samples = _sample_drain(trial, rows, note_first_read)
    [(began_s, cpu_s)], last = first, samples[-1]
    memory_mb = _checked_drain(trial, rows, samples).peak_mb
    return Drain(rows / (last.time_s - began_s), 1e6 * (last.cpu_s - cpu_s) / rows, memory_mb)


def _checked_drain(trial: Trial, rows: int, samples: Sequence[Sample]) -> Drain:
    records = trial.topics.record_offsets(trial.first_row + rows)
    return drain_of(samples, records, peak_mb(trial.publisher.pid))


def _sample_drain(
    trial: Trial, rows: int, meanwhile: Callable[[], None] = lambda: None
) -> list[Sample]:
    trial.publisher.stop()
    trial.workload.write_backlog(trial.url, range(trial.first_row, trial.first_row + rows))
    period_s = max(_SAMPLE_S, _SAMPLE_S_PER_PARTITION * len(trial.topics.partitions))
    samples = [Sample(time.monotonic(), 0.0, trial.topics.stable_offsets())]
    least_sum = sum(samples[0].offsets) + rows
    trial.publisher.start()
    watchdog = Watchdog(trial.publisher)
    while sum(samples[-1].offsets) < least_sum or time.monotonic() < samples[-1].time_s + _QUIET_S:
        time.sleep(period_s)
        meanwhile()
        offsets = trial.topics.stable_offsets()
        if offsets != samples[-1].offsets:
            samples.append(Sample(time.monotonic(), cpu_seconds(trial.publisher.pid), offsets))
        watchdog.observe(len(samples))
    return samples


def drain_of(
    samples: Sequence[Sample], records: Sequence[Sequence[int]], memory_mb: float
) -> Drain:
    """Compare the first sample that shows new records with the first that shows all.

    Args:
        samples: the first is from before the publisher's start.
        records: the offsets of each partition's records.
    """
    visible = [sum(map(bisect_left, records, sample.offsets, strict=True)) for sample in samples]
    first, last = bisect_left(visible, visible[0] + 1), visible.index(visible[-1])
    if first >= last:
        raise RuntimeError("the backlog was published between two samples; use more rows")
    rows = visible[last] - visible[first]
    seconds = samples[last].time_s - samples[first].time_s
    cpu_s = samples[last].cpu_s - samples[first].cpu_s
    return Drain(rows / seconds, 1e6 * cpu_s / rows, memory_mb)
