"""``python -m benchmarks.writers``: the application's commit rate with each install, and with none.

One connection commits as fast as it can. No relay runs, so only the cost in the writer's own
transaction counts. The installs take turns, so that other load on the machine affects all alike.
"""

import argparse
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.harness.outbox import Workload, create_table, open_cursor
from benchmarks.harness.publishers import Pipeline, deploy_bridge
from benchmarks.harness.report import ratio_with_quartiles, table
from benchmarks.harness.rounds import rotated
from benchmarks.harness.servers import MARIADB, POSTGRES, start_database

__all__ = ["commit_rates_table"]

_SQLITE = "SQLite"
_NONE = "none"
_OUTBOX = {"install": "outbox"}
_Installs = Mapping[str, Mapping[str, str]]
_INSTALLS: Mapping[str, _Installs] = {
    POSTGRES: {
        "`outbox`": _OUTBOX,
        "`columns`": {"install": "columns"},
        "`wal`": {"ordering": "wal"},
    },
    MARIADB: {"`outbox`": _OUTBOX, "`binlog`": {"ordering": "binlog"}},
    _SQLITE: {"`outbox`": _OUTBOX},
}
_WITHOUT_LOG = {POSTGRES: {"wal_level": "replica"}, MARIADB: {"skip-log-bin": "1"}}
_ROWS_PER_COMMIT = (1, 100)
_TURN_S = 0.2
_UNUSED_BROKER = "kafka.invalid:9092"
"""`bridge init` does not connect to Kafka."""


class _Writer:
    def __init__(self, cursor: Any, workload: Workload) -> None:
        self._workload = workload
        self._cursor = cursor
        self._next_row = 0

    def commits_per_s(self, rows: int) -> float:
        """Write for one turn; the time to build the statements does not count."""
        commits, busy_s = 0, 0.0
        while busy_s < _TURN_S:
            statement = self._workload.insert(range(self._next_row, self._next_row + rows))
            self._next_row += rows
            began = time.perf_counter()
            self._cursor.execute(statement)
            busy_s += time.perf_counter() - began
            commits += 1
        return commits / busy_s


def main() -> None:
    """Measure, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.writers", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=_INSTALLS, default=list(_INSTALLS))
    parser.add_argument("--rounds", type=int, default=25, help=f"turns of {_TURN_S} s, at least 2")
    options = parser.parse_args()
    chosen = {product: _INSTALLS[product] for product in options.only}
    print(commit_rates_table(chosen, options.rounds, Workload()))


def commit_rates_table(installs: Mapping[str, _Installs], rounds: int, workload: Workload) -> str:
    """Measure the journals' keys of each product and install, and return a Markdown table."""
    rows = [row for one in installs for row in _measure(one, installs[one], rounds, workload)]
    headings = ["database", "install"]
    for size in _ROWS_PER_COMMIT:
        headings += [f"commits/s of {size} row{'s' if size > 1 else ''}", "ratio to none"]
    return table(headings, rows)


def _measure(product: str, installs: _Installs, rounds: int, workload: Workload) -> list[list[str]]:
    with _writers(product, installs, workload) as writers:
        names = list(writers)
        cells = {name: [product, name] for name in names}
        for size in _ROWS_PER_COMMIT:
            rates: dict[str, list[float]] = {name: [] for name in names}
            for number in range(rounds):
                for name in rotated(names, number):
                    rates[name].append(writers[name].commits_per_s(size))
            for name in names:
                ratio = "1" if name == _NONE else ratio_with_quartiles(rates[name], rates[_NONE])
                cells[name] += [f"{median(rates[name]):,.0f}", ratio]
    return list(cells.values())


@contextmanager
def _writers(product: str, installs: _Installs, workload: Workload) -> Iterator[dict[str, _Writer]]:
    """Yield a writer for each install. Only the installs that read a log get a server with one."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if product != _SQLITE:
            plain = stack.enter_context(start_database(product, _WITHOUT_LOG[product]))
            logging = stack.enter_context(start_database(product))
        writers: dict[str, _Writer] = {}
        for name, journal in {_NONE: {}, **installs}.items():
            if product == _SQLITE:
                url = f"sqlite:///{folder}/{len(writers)}.db"
            else:
                url = (logging if "ordering" in journal else plain).create_database("bench")
            create_table(url)
            workload.prepare(url)
            if name != _NONE:
                pipeline = Pipeline("bench", url, _UNUSED_BROKER, workload)
                stack.enter_context(deploy_bridge(journal, pipeline))
            writers[name] = _Writer(stack.enter_context(open_cursor(url)), workload)
        yield writers


if __name__ == "__main__":
    main()
