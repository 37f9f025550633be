"""``python -m benchmarks.clean_up``: whether clean-up keeps up, and what it costs the writers.

One connection writes 1,000 rows/s to an outbox table, beside a relay with clean-up or without. The
writer's rate is its commits per second of waiting for them.
"""

import argparse
import time
from collections.abc import Mapping
from functools import partial
from statistics import median
from typing import NamedTuple

from benchmarks.harness.outbox import PlainOutbox, open_cursor
from benchmarks.harness.publishers import deploy_bridge
from benchmarks.harness.report import table
from benchmarks.harness.rounds import rotated
from benchmarks.harness.servers import MARIADB, POSTGRES, Database, start_database, start_kafka
from benchmarks.harness.trial import open_trial
from tests.services import KafkaBroker

__all__: list[str] = []

_ROWS_PER_S = 1_000
_ROWS_PER_COMMIT = 5
_LOG = {POSTGRES: "wal", MARIADB: "binlog"}


class _Run(NamedTuple):
    commits_per_s: float
    written: int
    most_rows: int


def main() -> None:
    """Measure, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.clean_up", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=_LOG, default=list(_LOG))
    parser.add_argument("--seconds", type=int, default=60, help="of writing, in each run")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--trigger", action="store_true", help="instead of reading the log")
    options = parser.parse_args()
    rows = []
    with start_kafka(1) as kafka:
        for product in options.only:
            ordering = "auto" if options.trigger else _LOG[product]
            with start_database(product) as database:
                run = partial(_run, database, kafka, options.seconds)
                plain = {"ordering": ordering}
                sides = {"kept": plain, "deleted": plain | {"delete_after_ms": 0}}
                runs: dict[str, list[_Run]] = {name: [] for name in sides}
                for number in range(options.rounds):
                    for name in rotated(list(sides), number):
                        runs[name].append(run(sides[name]))
            rows.append([f"{product}, `{ordering}`", *_cells(runs["deleted"], runs["kept"])])
    print(table(["", "rows written", "most rows in the table", "writer's rate"], rows))


def _run(
    database: Database, kafka: KafkaBroker, seconds: int, journal: Mapping[str, object]
) -> _Run:
    workload, commits = PlainOutbox(), seconds * _ROWS_PER_S // _ROWS_PER_COMMIT
    with (
        open_trial(database, kafka, partial(deploy_bridge, journal), workload) as trial,
        open_cursor(trial.url) as cursor,
    ):
        began, busy_s, most_rows = time.monotonic(), 0.0, 0
        for commit in range(commits):
            first = trial.first_row + commit * _ROWS_PER_COMMIT
            statement = workload.insert(range(first, first + _ROWS_PER_COMMIT))
            time.sleep(max(0.0, began + seconds * commit / commits - time.monotonic()))
            sent = time.perf_counter()
            cursor.execute(statement)
            busy_s += time.perf_counter() - sent
            if "delete_after_ms" in journal and commit % (commits // seconds) == 0:
                cursor.execute("SELECT count(*) FROM outbox")
                most_rows = max(most_rows, cursor.fetchone()[0])
        trial.publisher.check()
    return _Run(commits / busy_s, commits * _ROWS_PER_COMMIT, most_rows)


def _cells(deleted: list[_Run], kept: list[_Run]) -> list[str]:
    ratios = [a.commits_per_s / b.commits_per_s for a, b in zip(deleted, kept, strict=True)]
    return [
        f"{deleted[0].written:,}",
        f"{max(run.most_rows for run in deleted):,}",
        f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})",
    ]


if __name__ == "__main__":
    main()
