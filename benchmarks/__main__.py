"""``python -m benchmarks``: speed and cost beside Debezium, on a plain outbox table.

Prints Markdown tables to standard output, and each single measurement to standard error.
"""

import argparse
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from benchmarks.harness.backlog import measure_drain, measure_emptying
from benchmarks.harness.broker_warm_up import warm_up_brokers
from benchmarks.harness.chart import draw_chart
from benchmarks.harness.kept_rows import measure_kept_rows
from benchmarks.harness.latency import measure_latency
from benchmarks.harness.ordinary_use import measure_busy_use, measure_quiet_use
from benchmarks.harness.outbox import PlainOutbox, SingleRowOutbox, TimedOutbox, Workload
from benchmarks.harness.parts import PART_NAMES, PARTS, chosen_parts
from benchmarks.harness.publishers import Deploy, deploy_bridge, deploy_debezium, start_worker
from benchmarks.harness.report import (
    DATABASE_COST,
    OTHER_COST,
    SPEED,
    Comparison,
    checkouts_table,
    clean_up_table,
    figures_table,
    ratios_table,
)
from benchmarks.harness.rounds import each_round, logged
from benchmarks.harness.servers import (
    MARIADB,
    MYSQL,
    POSTGRES,
    Database,
    start_database,
    start_kafka,
)
from benchmarks.harness.sides import CLEANING, DEBEZIUM, OTHER, SIDES, with_nothing_due
from benchmarks.harness.trial import Trial, open_trial
from benchmarks.writers import commit_rates_table
from tests.services import KafkaBroker

__all__: list[str] = []

_Measure = Callable[[Trial], tuple[float, ...]]
_WARM_UP_RATE = 3_000
"""Rows per second in small transactions, which take other paths through the JVMs than a drain."""
_TIMED_PARTS = ("latency", "quiet", "busy", "replicated")

_WRITERS_ROUNDS = 25
_INSTALLS = {
    POSTGRES: {
        "trigger": {},
        "`wal`": {"ordering": "wal"},
    },
    MARIADB: {"trigger": {}, "`binlog`": {"ordering": "binlog"}},
}


def main() -> None:
    """Measure, and print the tables."""
    options = _parse_options()
    comparisons = list(_comparisons(options))
    for columns in (SPEED, DATABASE_COST, OTHER_COST):
        print(f"\n{figures_table(comparisons, columns)}")
        if "debezium" not in options.skip and columns is not OTHER_COST:
            print(f"\n{ratios_table(comparisons, columns)}")
    print(f"\n{clean_up_table(comparisons)}")
    if options.beside:
        print(f"\n{checkouts_table(comparisons)}")
    if options.chart:
        options.chart.write_text(draw_chart(comparisons), encoding="utf-8")
    installs = {name: one for name, one in _INSTALLS.items() if "writers" in _parts(name, options)}
    if installs:
        print(f"\n{commit_rates_table(installs, _WRITERS_ROUNDS, PlainOutbox())}")


def _comparisons(options: argparse.Namespace) -> Iterator[Comparison]:
    on_one_broker = {
        product: parts
        for product in (POSTGRES, MARIADB, MYSQL)
        if (parts := _parts(product, options) - {"replicated", "writers"})
    }
    if on_one_broker:
        with _warm_kafka(1, options) as kafka:
            for product, parts in on_one_broker.items():
                with _open_bench(product, kafka, options) as bench:
                    yield from _comparisons_on(bench, product, parts, options)
    if "replicated" in _parts(POSTGRES, options):
        latency = partial(measure_latency, rate=options.rate, seconds=options.seconds)
        with _warm_kafka(3, options) as kafka, _open_bench(POSTGRES, kafka, options) as bench:
            yield Comparison(POSTGRES, 3, bench.compare(PlainOutbox(), [latency]))


def _comparisons_on(
    bench: _Bench, product: str, parts: set[str], options: argparse.Namespace
) -> Iterator[Comparison]:
    drain = partial(measure_drain, rows=options.rows)
    latency = partial(measure_latency, rate=options.rate, seconds=options.seconds)
    headline: dict[str, _Measure] = {
        "drain": drain,
        "latency": latency,
        "quiet": partial(measure_quiet_use, seconds=options.ordinary_seconds),
        "busy": partial(measure_busy_use, seconds=options.ordinary_seconds),
    }
    if measures := [measure for part, measure in headline.items() if part in parts]:
        emptying = partial(measure_emptying, rows=options.rows)
        with_clean_up = [emptying if measure is drain else measure for measure in measures]
        yield Comparison(product, 1, bench.compare(PlainOutbox(), measures, with_clean_up))
    if "single" in parts:
        single = partial(measure_drain, rows=options.single_rows)
        if options.warm_ups:  # the code for each transaction has hardly run so far
            bench.warm_up(SingleRowOutbox(), single)
        figures = bench.compare(SingleRowOutbox(), [single], [single])
        yield Comparison(product, 1, figures, "one row in each transaction")
    if "numbered" in parts:
        yield Comparison(product, 1, bench.compare(Workload(), [drain]), "sequence numbers")
    if "not-due" in parts and (pair := _pair_with_nothing_due(bench)):
        both = [measure for measure in measures if measure in (drain, latency)]
        both.append(partial(measure_kept_rows, rows=options.rows))
        figures = replace(bench, sides=pair).compare(TimedOutbox(), both, both)
        yield Comparison(product, 1, figures, "no row due")


def _parts(product: str, options: argparse.Namespace) -> set[str]:
    if not _sides_of(product, options):
        return set()
    return chosen_parts(product, options.parts, options.skip)


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    add = parser.add_argument
    add("--only", nargs="+", choices=SIDES, default=list(SIDES), help="orderings of bridge")
    names = {"nargs": "+", "metavar": "PART[:DATABASE]"}
    add("--parts", **names, choices=PART_NAMES, default=list(PARTS), help=", ".join(PARTS))
    skippable = [*PART_NAMES, "debezium"]
    add("--skip", **names, choices=skippable, default=[], action="extend", help="or `debezium`")
    add("--rows", type=int, default=200_000, help="backlog to drain")
    add("--single-rows", type=int, default=100_000, help="the same, with a transaction each")
    add("--rounds", type=int, default=3, help="measurements of each side")
    add("--warm-ups", type=int, default=3, help="drains that are not measured")
    add("--broker-warm-up", type=int, default=60, help="seconds of small transactions")
    add("--rate", type=int, default=1_000, help="rows/s of a latency run")
    add("--seconds", type=int, default=6, help="length of a latency run")
    add("--ordinary-seconds", type=int, default=20, help="length of each load of ordinary use")
    add("--beside", type=Path, metavar="CHECKOUT", help="also measure that code on each side")
    add("--chart", type=Path, help="SVG file to write")
    return parser.parse_args()


@contextmanager
def _warm_kafka(brokers: int, options: argparse.Namespace) -> Iterator[KafkaBroker]:
    with start_kafka(brokers) as kafka:
        if options.warm_ups:
            warm_up_brokers(kafka, options.broker_warm_up)
        yield kafka


def _sides_of(product: str, options: argparse.Namespace) -> dict[str, Deploy]:
    family = MARIADB if product == MYSQL else product
    chosen = {name: SIDES[name] for name in options.only if SIDES[name].product == family}
    checkouts = {"": None, OTHER: options.beside} if options.beside else {"": None}
    return {
        prefix + name: partial(deploy_bridge, side.journal, checkout=checkout)
        for name, side in chosen.items()
        for prefix, checkout in checkouts.items()
    }


@dataclass(frozen=True)
class _Bench:
    """The sides on one database and one cluster."""

    database: Database
    kafka: KafkaBroker
    sides: Mapping[str, Deploy]
    rounds: int

    def run(self, side: str, workload: Workload, measure: _Measure) -> tuple[float, ...]:
        with open_trial(self.database, self.kafka, self.sides[side], workload) as trial:
            return measure(trial)

    def warm_up(self, workload: Workload, measure: _Measure) -> None:
        """Only the JVMs stay warm: each of bridge's measurements has a new process."""
        first = next(iter(self.sides))
        logged(f"warm-up, {first}", partial(self.run, first, workload, measure))

    def compare(
        self,
        workload: Workload,
        measures: Sequence[_Measure],
        with_clean_up: Sequence[_Measure] = (),
    ) -> Mapping[str, Mapping[str, Sequence[float]]]:
        """Return each side's figures in each round.

        Args:
            with_clean_up: the counterparts of `measures` for the sides that delete their rows.
        """
        of_side = {s: with_clean_up if s.endswith(CLEANING) else measures for s in self.sides}
        figures: dict[str, dict[str, Sequence[float]]] = {s: {} for s in of_side if of_side[s]}
        for at in range(len(measures)):
            runs = {side: partial(self.run, side, workload, of_side[side][at]) for side in figures}
            for side, results in each_round(runs, self.rounds).items():
                figures[side] |= zip(results[0]._fields, zip(*results, strict=True), strict=True)
        return figures


def _pair_with_nothing_due(bench: _Bench) -> dict[str, Deploy]:
    """Return the side with a clean-up, and the same side without it."""
    ours = [name for name in bench.sides if name in SIDES]
    names = [name for name in ours if name.removesuffix(CLEANING) + CLEANING in ours]
    return {name: partial(deploy_bridge, with_nothing_due(SIDES[name])) for name in names}


@contextmanager
def _open_bench(product: str, kafka: KafkaBroker, options: argparse.Namespace) -> Iterator[_Bench]:
    with ExitStack() as running:
        database = running.enter_context(start_database(product))
        sides = _sides_of(product, options)
        if "debezium" not in options.skip:
            worker = running.enter_context(start_worker(product, kafka.bootstrap_servers))
            sides = {DEBEZIUM: partial(deploy_debezium, worker, product), **sides}
        bench = _Bench(database, kafka, sides, options.rounds)
        rows = options.rows // len(kafka.pids)
        warm_ups: list[_Measure] = [partial(measure_drain, rows=rows)] * options.warm_ups
        if warm_ups and not _parts(product, options).isdisjoint(_TIMED_PARTS):
            seconds = 3 * options.seconds
            warm_ups.append(partial(measure_latency, rate=_WARM_UP_RATE, seconds=seconds))
        for measure in warm_ups:
            bench.warm_up(PlainOutbox(), measure)
        yield bench


if __name__ == "__main__":
    main()
