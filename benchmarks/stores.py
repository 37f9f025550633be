"""``python -m benchmarks.stores``: the relay on non-SQL stores, beside a bare scan by the driver.

One relay for each round catches up with an empty journal. Then a backlog is written, and in each
round the driver scans it and a relay drains it. Neither side's start-up is timed.
"""

import argparse
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from benchmarks.setting import Setting
from benchmarks.stores_backlog import backlog, fill, with_default_partitions
from benchmarks.stores_drain import Timed, time_relay
from benchmarks.stores_scan import time_scan
from bridge.logs import configure_logging
from tests.hostile.store_writers import now_ms
from tests.hostile.stores import STORES, Store
from tests.services import resolve_kafka

__all__: list[str] = []

_DEFAULT_STORES = (
    "cassandra-bridge",
    "cassandra-actor-ts",
    "mongodb-bridge",
    "mongodb-alone-actor-ts",
)
_SLOW_SHARE = 200
_UNPACED = {
    "eventual_consistency_delay_ms": 100,
    "backtrack_period_ms": 1_000,
    "reconcile_period_ms": 1_000,
    "sweep_percent": 100,
}
_COLUMNS = (
    "store",
    "found by",
    "scan, rows/s",
    "relay, rows/s",
    "relay to scan",
    "scan, CPU µs per row",
    "relay, CPU µs per row",
)


def main() -> None:
    """Measure each store, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.stores", description=__doc__)
    parser.add_argument("--rows", type=int, default=50_000, help="backlog; less on emulators")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--store", action="append", choices=list(STORES), help="only these")
    parser.add_argument("--interleaved", action="store_true", help="mix the entities' events")
    parser.add_argument("--late", action="store_true", help="backdate each entity's last event")
    options = parser.parse_args()
    configure_logging("error")
    print(_line(_COLUMNS), "|---" * len(_COLUMNS) + "|", sep="\n")
    with tempfile.TemporaryDirectory() as folder, resolve_kafka().start() as kafka:
        for name in options.store or _DEFAULT_STORES:
            with STORES[name]() as empty:
                store = with_default_partitions(empty)
                setting = Setting(Path(folder), store.url, kafka.bootstrap_servers)
                print(_line([name, *_compare(store, setting, options)]), flush=True)


def _compare(store: Store, setting: Setting, options: argparse.Namespace) -> list[str]:
    rows = options.rows // (_SLOW_SHARE if store.slow else 1)
    configs = [setting.write_config(store.journal(_UNPACED)) for _ in range(options.rounds)]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda config: time_relay(config, 0), configs))
    fill(store, backlog(rows, now_ms(), interleaved=options.interleaved, late=options.late))
    time_scan(store, rows)  # warms the server up
    rounds = [(time_scan(store, rows), time_relay(config, rows)) for config in configs]
    return _cells([scan for scan, _ in rounds if scan], [relay for _, relay in rounds], rows)


def _cells(scans: Sequence[Timed], relays: Sequence[Timed], rows: int) -> list[str]:
    """Return the medians. A ratio compares the two sides of one round."""

    def rate(runs: Sequence[Timed]) -> str:
        return f"{round(rows / median(run.seconds for run in runs), -1):,.0f}" if runs else ""

    def cpu_us(runs: Sequence[Timed]) -> str:
        return f"{median(run.cpu_seconds for run in runs) / rows * 1e6:.0f}" if runs else ""

    ratios = [scan.seconds / relay.seconds for scan, relay in zip(scans, relays, strict=False)]
    ratio = f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})" if ratios else ""
    return [relays[0].found_by, rate(scans), rate(relays), ratio, cpu_us(scans), cpu_us(relays)]


def _line(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"


if __name__ == "__main__":
    main()
