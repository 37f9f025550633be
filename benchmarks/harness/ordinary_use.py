"""The cost of a publisher without a backlog: CPU time without events, and at 20 a second."""

import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from benchmarks.harness.latency import Commit, own_process, timed_commits
from benchmarks.harness.outbox import open_cursor
from benchmarks.harness.trial import Trial
from benchmarks.usage import cpu_seconds, thread_seconds

__all__ = ["measure_busy_use", "measure_quiet_use"]

_EVENTS_PER_S = 20
_SETTLING_S = 0.5
_LEAD_S = 12
"""Of events before the measurement. A clean-up works every 10 s, and needs rows that are due."""

_UPDATES_PER_S, _UPDATED_ROWS, _OTHER_ROWS = 100, 20, 10_000
"""The busy database's transactions on another table, the rows of each, and that table's size."""

_POSTGRES_SESSIONS = """SELECT pid FROM pg_stat_activity
WHERE datname = current_database() AND backend_type IN ('client backend', 'walsender')
  AND pid <> pg_backend_pid()"""
_MARIADB_SESSIONS = "SELECT tid FROM information_schema.processlist WHERE id <> CONNECTION_ID()"


class QuietUse(NamedTuple):
    """Percent of one core, and the median latency, at 20 events a second.

    `database` is the publisher's sessions, including the one that sends the log.
    """

    quiet_database: float
    quiet_relay: float
    quiet_broker: float
    quiet_p50_ms: float


class BusyUse(NamedTuple):
    """The same figures: `busy` adds updates of another table, and `idle` has no writes at all."""

    busy_database: float
    busy_relay: float
    busy_broker: float
    busy_p50_ms: float
    idle_database: float
    idle_relay: float
    idle_broker: float


def measure_quiet_use(trial: Trial, seconds: int) -> QuietUse:
    """Measure for so long, and check that each row arrives once."""
    figures: list[float] = []
    commits = _at_random_times(_settle(trial), seconds)
    latency = timed_commits(trial, commits, _SETTLING_S, partial(_metered, trial, figures))
    return QuietUse(*figures, latency.p50_ms)


def measure_busy_use(trial: Trial, seconds: int) -> BusyUse:
    """Measure each load for so long, and check that each row arrives once."""
    figures: list[float] = []
    metered = partial(_metered, trial, figures)

    @contextmanager
    def updating() -> Iterator[None]:
        with own_process() as process, metered():
            updates = process.submit(_update, trial.url, seconds)
            yield
            updates.result()

    _create_other_table(trial.url)
    busy = _at_random_times(_settle(trial), seconds)
    figures.append(timed_commits(trial, busy, _SETTLING_S, updating).p50_ms)
    with metered():
        time.sleep(seconds)
    return BusyUse(*figures)


def _settle(trial: Trial) -> int:
    """Let the publisher reach its steady state; return the number of the next row."""
    commits = _at_random_times(trial.first_row, _LEAD_S)
    timed_commits(trial, commits, 0)
    return commits[-1].rows.stop


def _at_random_times(first_row: int, seconds: int) -> list[Commit]:
    """Return one commit for each event. Every side gets the same times."""
    draw = random.Random(0)
    times = sorted(draw.uniform(0, seconds) for _ in range(_EVENTS_PER_S * seconds))
    return [Commit(at_s, range(n, n + 1)) for n, at_s in enumerate(times, start=first_row)]


def _create_other_table(url: str) -> None:
    rows = ",".join(f"({n}, 0, '{'x' * 100}')" for n in range(_OTHER_ROWS))
    with open_cursor(url) as cursor:
        cursor.execute("CREATE TABLE stock (id int PRIMARY KEY, amount int, note text)")
        cursor.execute(f"INSERT INTO stock VALUES {rows}")


def _update(url: str, seconds: int) -> None:
    with open_cursor(url) as cursor:
        began = time.monotonic()
        for number in range(_UPDATES_PER_S * seconds):
            time.sleep(max(0.0, began + number / _UPDATES_PER_S - time.monotonic()))
            first = number * _UPDATED_ROWS % _OTHER_ROWS
            chosen = f"id BETWEEN {first} AND {first + _UPDATED_ROWS - 1}"
            cursor.execute(f"UPDATE stock SET amount = amount + 1 WHERE {chosen}")


@contextmanager
def _metered(trial: Trial, figures: list[float]) -> Iterator[None]:
    """Append the shares of the database, the publisher and the brokers during the block."""
    with open_cursor(trial.url) as cursor:
        is_postgres = trial.url.startswith("postgresql")
        cursor.execute(_POSTGRES_SESSIONS if is_postgres else _MARIADB_SESSIONS)
        sessions = [pid for (pid,) in cursor.fetchall()]  # the writers have not connected yet

    def used() -> tuple[float, ...]:
        database, brokers = map(thread_seconds, sessions), map(cpu_seconds, trial.kafka.pids)
        return time.monotonic(), sum(database), cpu_seconds(trial.publisher.pid), sum(brokers)

    before = used()
    yield
    elapsed, *spent = (now - then for now, then in zip(used(), before, strict=True))
    figures += [100 * seconds / elapsed for seconds in spent]
