"""``python -m benchmarks.projections``: a projection's CPU per event beside hand-written loops."""

import argparse
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

import psycopg

from benchmarks.consumers import CONSUMERS, TABLE
from benchmarks.drain import measure_relay
from benchmarks.setting import Setting, open_setting

__all__: list[str] = []

_RATIOS = (
    ("batch_handler", "executemany"),
    ("handler", "execute"),
    ("handler-on-driver", "execute"),
    ("batch_handler", "sqlalchemy-executemany"),
    ("handler", "sqlalchemy-execute"),
    ("plain-handler", "sqlalchemy-synchronous"),
)


def main() -> None:
    """Publish a backlog, apply it with each consumer in turn, and print a table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.projections", description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000, help="events for the CPU times")
    parser.add_argument("--rounds", type=int, default=3, help="rounds of all consumers; 0: none")
    parser.add_argument(
        "--memory-rows", type=int, default=1_000_000, help="events for the memory run; 0: none"
    )
    parser.add_argument("--only", nargs="+", choices=CONSUMERS, default=list(CONSUMERS))
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        if options.rounds:
            _cpu(setting, options.rows, options.rounds, options.only)
        if options.memory_rows:
            _memory(setting, options.memory_rows)


def _cpu(setting: Setting, rows: int, rounds: int, names: list[str]) -> None:
    config = _published(setting, rows, entities=20_000)
    samples: dict[str, list[float]] = {name: [] for name in names}
    for _ in range(rounds):
        for name, found in samples.items():
            found.append(_consume(setting, config, name, rows)[0] / rows * 1e6)
    print(f"CPU per event in µs, {rows:,} events, median and range of {rounds} rounds")
    for name, found in samples.items():
        print(f"  {name:24}{median(found):7.1f}  ({min(found):.1f} to {max(found):.1f})")
    for name, baseline in _RATIOS:
        if name not in samples or baseline not in samples:
            continue
        ratios = [a / b for a, b in zip(samples[name], samples[baseline], strict=True)]
        print(
            f"  {name} / {baseline}: {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        )


def _memory(setting: Setting, rows: int) -> None:
    entities = rows // 5  # so that state kept per entity would show
    _, peaks_mb = _consume(setting, _published(setting, rows, entities), "batch_handler", rows)
    print(f"peak memory in MB after each tenth of {rows:,} events of {entities:,} entities")
    print("  " + "  ".join(f"{mb:.0f}" for mb in peaks_mb))


def _published(setting: Setting, rows: int, entities: int) -> Path:
    config = setting.write_config()
    setting.fill(rows, entities)
    measure_relay(setting, rows, config)
    return config


def _consume(setting: Setting, config: Path, name: str, rows: int) -> tuple[float, list[float]]:
    """Build an empty read model in a new process; return its CPU seconds and peaks of memory."""
    with psycopg.connect(setting.url, autocommit=True) as connection:
        connection.execute("DROP SCHEMA IF EXISTS model CASCADE; CREATE SCHEMA model")
        connection.execute(TABLE)
        command = [
            sys.executable,
            "-m",
            "benchmarks.consumers",
            name,
            config,
            setting.url,
            str(rows),
        ]
        done = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True)
        applied = connection.execute("SELECT sum(events) FROM model.orders").fetchone()
    if applied != (rows,):
        raise SystemExit(f"{name} has applied {applied} of {rows} events")
    found = json.loads(done.stdout)
    return found["cpu_s"], found["peaks_mb"]


if __name__ == "__main__":
    main()
