"""``python -m benchmarks.compare OTHER``: trigger cost and drain time beside another checkout.

Writers take turns in short rounds and both relays drain at once, so that whatever else the machine
does falls on both sides.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from uuid import uuid4

from benchmarks.harness.outbox import LAYOUT, Workload, create_table, open_cursor
from benchmarks.harness.report import ratio_with_quartiles
from benchmarks.setting import Setting, open_setting
from tests.services import resolve_mysql, resolve_postgres

__all__: list[str] = []

_HERE = Path(__file__).parents[1]
_BATCH = 500


def main() -> None:
    """Measure, and print one line for each figure."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.compare", description=__doc__)
    parser.add_argument("other", type=Path, help="folder of the checkout to compare with")
    parser.add_argument("--rows", type=int, default=300_000, help="backlog of layout bridge")
    parser.add_argument("--batches", type=int, default=200, help=f"inserts of {_BATCH} rows")
    parser.add_argument("--rounds", type=int, default=3, help="drains of each side")
    options = parser.parse_args()
    sides = (_HERE, options.other)
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        setting.fill(options.rows)
        journal = {"url": setting.url, "layout": "bridge"}
        _drains("PostgreSQL, layout bridge", setting, sides, [journal] * 2, options.rounds)
        for name, create in _databases(Path(folder)):
            journals = [
                {"url": create(), "layout": LAYOUT, "outbox_retention_ms": -1} for _ in range(2)
            ]
            _inserts(name, setting, sides, journals, options.batches)
            _drains(f"{name}, outbox", setting, sides, journals, options.rounds)


def _databases(folder: Path) -> Iterator[tuple[str, Callable[[], str]]]:
    """Yield each database's name and a function that creates an empty one."""
    with resolve_postgres().start() as postgres:
        yield "PostgreSQL", postgres.create_database
    with resolve_mysql("mariadb").start({}) as mariadb:
        yield "MariaDB", mariadb.create_database
    yield "SQLite", lambda: f"sqlite:///{folder}/{uuid4().hex}.db"


def _inserts(
    name: str, setting: Setting, sides: tuple[Path, Path], journals: list[dict], batches: int
) -> None:
    """Insert into two tables in turns: with our trigger, and with the other's."""
    with ExitStack() as stack:
        cursors = [stack.enter_context(open_cursor(journal["url"])) for journal in journals]
        for side, journal in zip(sides, journals, strict=True):
            create_table(journal["url"])
            _bridge(side, setting.write_config(journal), "init")
        seconds: list[list[float]] = [[], []]
        for number in range(batches):
            statement = Workload(_BATCH).insert(range(number * _BATCH, (number + 1) * _BATCH))
            for turn in range(number, number + 2):
                began = time.perf_counter()
                cursors[turn % 2].execute(statement)
                seconds[turn % 2].append(time.perf_counter() - began)
    print(f"{name}: insert time {ratio_with_quartiles(*seconds)}")


def _drains(
    name: str, setting: Setting, sides: tuple[Path, Path], journals: list[dict], rounds: int
) -> None:
    def drain(side: Path, journal: dict) -> tuple[float, float]:
        return _bridge(side, setting.write_config(journal), "relay", "--until-caught-up")

    with ThreadPoolExecutor(2) as pool:
        pairs = [list(pool.map(drain, sides, journals)) for _ in range(rounds)]
    (wall, cpu), (other_wall, other_cpu) = (
        zip(*side, strict=True) for side in zip(*pairs, strict=True)
    )
    print(f"{name}: drain time {ratio_with_quartiles(wall, other_wall)}")
    print(f"{name}: CPU time {ratio_with_quartiles(cpu, other_cpu)}")


def _bridge(checkout: Path, config: Path, *command: str) -> tuple[float, float]:
    """Run a command of a checkout; return its seconds by the clock and on the processor."""
    arguments = [sys.executable, "-m", "bridge", "-c", str(config), "--log-level", "error"]
    began = time.perf_counter()
    with subprocess.Popen([*arguments, *command], cwd=checkout, stdout=subprocess.DEVNULL) as run:
        _, status, usage = os.wait4(run.pid, 0)
    if status:
        raise RuntimeError(f"`bridge {' '.join(command)}` of {checkout} has failed")
    return time.perf_counter() - began, usage.ru_utime + usage.ru_stime


if __name__ == "__main__":
    main()
