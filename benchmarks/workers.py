"""``python -m benchmarks.workers``: what `concurrency` and `parallel` gain, and what turns cost."""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median

from benchmarks import worker_rates
from benchmarks.drain import measure_relay
from benchmarks.setting import TAG, open_setting
from benchmarks.worker_rates import ROWS_PER_PARTITION, slow_rate, write_back_rate
from bridge.config import load_config
from bridge.logs import configure_logging
from tests.projections.stores.databases import run_sql
from tests.services import resolve_mysql
from tests.upgrade.releases import RELEASES, extract

__all__: list[str] = []

_WORKERS = 3
_ROWS = 60_000
_NETWORK_S = 0.002


def main() -> None:
    """Publish a backlog, apply parts of it with pairs of settings in turn, and print ratios."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.workers", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=3, help="of each measurement")
    options = parser.parse_args()
    compare, seconds, release = partial(_compare, options.rounds), options.seconds, [*RELEASES][-1]
    configure_logging("error")
    with (
        tempfile.TemporaryDirectory() as folder,
        tempfile.TemporaryDirectory() as released,
        open_setting(Path(folder)) as setting,
        resolve_mysql("mariadb").start() as mariadb,
    ):
        extract(release, Path(released))
        path = setting.write_config(topics={"partitions": _WORKERS})
        setting.fill(_ROWS)
        measure_relay(setting, _ROWS, path)
        config = load_config(path, {})
        slow = partial(slow_rate, config, TAG, seconds, setting.url)
        compare("concurrency 32 / 1", partial(slow, 32), partial(slow, 1))
        for name, url in (("PostgreSQL", setting.url), ("MariaDB", mariadb.create_database())):
            run_sql(url, "CREATE TABLE totals (id integer PRIMARY KEY, n bigint NOT NULL)")
            ids = ", ".join(f"({n}, 0)" for n in range(ROWS_PER_PARTITION * _WORKERS))
            run_sql(url, f"INSERT INTO totals VALUES {ids}")
            for size in (500, 10):
                alone = partial(_in_a_process, path, TAG, seconds, url, size)
                compare(
                    f"{name}, one worker, batches of {size}: this code / {release}",
                    partial(alone, code=Path(__file__).parents[1]),
                    partial(alone, code=Path(released)),
                )
            rate = partial(write_back_rate, config, TAG, seconds, url, wait_s=_NETWORK_S)
            three = partial(rate, _WORKERS)
            compare(f"{name}: three workers / one", three, partial(rate, 1))
            compare(
                f"{name}, three workers: parallel / default", partial(three, parallel=True), three
            )


def _compare(rounds: int, label: str, one: Callable[[], float], other: Callable[[], float]) -> None:
    pairs = [(other(), one())[::-1] if n % 2 else (one(), other()) for n in range(rounds)]
    ratios = [a / b for a, b in pairs]
    rates = " / ".join(f"{median(side):,.0f}" for side in zip(*pairs, strict=True))
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"{label}: {median(ratios):.2f} ({spread}); {rates} events/s", flush=True)


def _in_a_process(*arguments: object, code: Path) -> float:
    command = [sys.executable, "-P", worker_rates.__file__, *map(str, arguments)]
    return float(subprocess.check_output(command, env=os.environ | {"PYTHONPATH": str(code)}))


if __name__ == "__main__":
    main()
