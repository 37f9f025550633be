"""``python -m benchmarks.scaling``: the cost of more shards, rows, entities and topics.

Each case differs from the base case in one respect, and is printed as a ratio to it.
"""

import argparse
from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from benchmarks.harness.backlog import measure_whole_drain
from benchmarks.harness.outbox import PlainOutbox, Workload
from benchmarks.harness.publishers import Pipeline, Publisher, deploy_bridge
from benchmarks.harness.report import table
from benchmarks.harness.rounds import alternate, logged
from benchmarks.harness.servers import Database, start_database, start_kafka
from benchmarks.harness.sides import CLEANING, SIDES
from benchmarks.harness.traffic import metering
from benchmarks.harness.trial import open_trial
from tests.services import KafkaBroker

__all__: list[str] = []

_BASE = "base"
_START_BYTES = 200_000
"""More than a relay fetches before its first rows."""
_TOPICS = 3
_PARTITIONS = 4
"""Each number of shards divides it."""


class _Case(NamedTuple):
    rows: int
    workload: Workload
    shards: int = 1


class _Cost(NamedTuple):
    seconds: float
    cpu_s: float
    peak_mb: float
    fetched_mb: float


def main() -> None:
    """Measure, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.scaling", description=__doc__)
    add = parser.add_argument
    add("--ordering", choices=SIDES, default="snapshot")
    add("--only", nargs="+", choices=("shards", "backlog", "entities", "topics"), default=[""])
    add("--rows", type=int, default=80_000, help="backlog of the base case")
    add("--rounds", type=int, default=3, help="drains of each case")
    options = parser.parse_args()
    kind = PlainOutbox if options.ordering.endswith(CLEANING) else Workload
    cases = {
        name: case
        for name, case in _cases(options.rows, kind).items()
        if name == _BASE or any(word in name for word in options.only)
    }
    side = SIDES[options.ordering]
    with start_kafka(1) as kafka, start_database(side.product) as database:
        runs = {
            name: partial(_measure, database, kafka, side.journal, case)
            for name, case in cases.items()
        }
        logged("warm-up", runs[_BASE])
        costs = alternate(runs, options.rounds)
    headings = [f"`{options.ordering}`", "time", "CPU time", "memory", "fetched from the database"]
    print(f"\n{table(headings, (_row(name, cost, costs[_BASE]) for name, cost in costs.items()))}")


def _cases(rows: int, kind: type[Workload]) -> dict[str, _Case]:
    base = kind(entities=rows // 10, topics=_TOPICS, partitions=_PARTITIONS)
    return {
        _BASE: _Case(rows, base),
        "2 shards": _Case(rows, base, shards=2),
        "4 shards": _Case(rows, base, shards=4),
        "10 times the backlog": _Case(10 * rows, base),
        "10 times the entities": _Case(rows, replace(base, entities=rows)),
        "10 times the topics": _Case(rows, replace(base, topics=10 * _TOPICS)),
    }


def _measure(
    database: Database, kafka: KafkaBroker, journal: Mapping[str, object], case: _Case
) -> _Cost:
    with metering(database.port) as meter:

        def deploy(pipeline: Pipeline) -> AbstractContextManager[Publisher]:
            metered = replace(pipeline, url=meter.url_of(pipeline.url))
            return deploy_bridge(journal, metered, case.shards)

        with open_trial(database, kafka, deploy, case.workload) as trial:
            before = meter.received
            drain = measure_whole_drain(
                trial, case.rows, lambda: meter.received > before + _START_BYTES
            )
            fetched_mb = (meter.received - before) / 2**20
    seconds, cpu_s = case.rows / drain.rows_per_s, case.rows * drain.cpu_us / 1e6
    return _Cost(seconds, cpu_s, drain.peak_mb, fetched_mb)


def _row(name: str, cost: _Cost, base: _Cost) -> list[str]:
    if name == _BASE:
        seconds, cpu_s, peak_mb, fetched_mb = cost
        return [
            name,
            f"{seconds:.2f} s",
            f"{cpu_s:.2f} s",
            f"{peak_mb:.0f} MB",
            f"{fetched_mb:.0f} MB",
        ]
    return [name, *(f"{value / other:.2f}" for value, other in zip(cost, base, strict=True))]


if __name__ == "__main__":
    main()
