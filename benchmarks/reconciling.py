"""``python -m benchmarks.reconciling``: `verify`, a re-anchor and `replay` beside a drain.

Each command is a process of its own, measured from after its imports to its end. The figure is its
CPU time, as a ratio to that of the relay's drain of the same rows in the same round.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable
from contextlib import redirect_stdout
from importlib import import_module
from io import StringIO
from pathlib import Path
from pkgutil import walk_packages
from statistics import median
from typing import NamedTuple

import psycopg
from tabulate import tabulate

import bridge.ops
from benchmarks.harness.outbox import PlainOutbox
from benchmarks.setting import Setting, open_setting
from benchmarks.usage import peak_mb
from bridge.cli.entry_point import run

__all__: list[str] = []

_EVENTS_PER_KEY = 10
_WARM_UP_ROWS = 100_000

_FILL_OUTBOX = """
INSERT INTO outbox
SELECT gen_random_uuid(), 'orders', 'order-' || n %% %(keys)s, 'OrderPlaced',
       json_build_object('order', n, 'customer', md5(n::text), 'note', repeat('x', 120))
FROM generate_series(%(first)s::int, %(last)s::int) AS n
"""
_DROP_SLOTS = """
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
WHERE database = current_database()
"""
_TRANSACTION_ROWS = 1_000

_COMMANDS = {
    "drain": ["relay", "--until-caught-up"],
    "verify": ["verify"],
    "re-anchor": ["cursors", "reanchor", "--yes"],
    "replay": ["replay", "--to"],
}


class _Cost(NamedTuple):
    cpu_s: float
    seconds: float
    peak_mb: float


def _event_store(setting: Setting, rows: int) -> Path:
    setting.fill(rows, entities=rows // _EVENTS_PER_KEY)
    return setting.write_config()


def _outbox_table(setting: Setting, rows: int) -> Path:
    with psycopg.connect(setting.url, autocommit=True) as conn:
        conn.execute(_DROP_SLOTS)
        conn.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        PlainOutbox().prepare(setting.url)
        journal = {"url": setting.url, "layout": PlainOutbox.layout, "ordering": "wal"}
        config = setting.write_config(journal | {"accept_risks": ["unlimited-slot"]})
        _cost(config, ["init"])
        for first in range(0, rows, _TRANSACTION_ROWS):
            last = min(rows, first + _TRANSACTION_ROWS) - 1
            conn.execute(
                _FILL_OUTBOX, {"keys": rows // _EVENTS_PER_KEY, "first": first, "last": last}
            )
        conn.execute("VACUUM ANALYZE outbox")
    return config


_JOURNALS: dict[str, Callable[[Setting, int], Path]] = {
    "events": _event_store,
    "outbox": _outbox_table,
}


def _cost(config: Path, arguments: list[str]) -> _Cost:
    if arguments[-1] == "--to":
        arguments = [*arguments, f"replay-{uuid.uuid4().hex[:8]}"]
    command = [sys.executable, "-m", __spec__.name, "--child", str(config), *arguments]
    return _Cost(*json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout))


def _child(config: str, arguments: list[str]) -> None:
    for module in walk_packages(bridge.ops.__path__, "bridge.ops."):
        import_module(module.name)
    began_cpu_s, began_s = time.process_time(), time.perf_counter()
    with redirect_stdout(StringIO()) as printed:
        exit_code = run(["-c", config, "--log-level", "warning", *arguments])
    if exit_code:
        raise SystemExit(f"{arguments} has exited with code {exit_code}:\n{printed.getvalue()}")
    print(json.dumps([time.process_time() - began_cpu_s, time.perf_counter() - began_s, peak_mb()]))


def _measure(setting: Setting, journal: str, rows: int, rounds: int) -> list[list[object]]:
    """Return a line for each command, with the medians of the rounds."""
    measured = []
    for _ in range(rounds):
        config = _JOURNALS[journal](setting, rows)
        measured.append({name: _cost(config, command) for name, command in _COMMANDS.items()})
    return [
        [
            journal,
            rows,
            name,
            median(costs[name].cpu_s / costs["drain"].cpu_s for costs in measured),
            median(costs[name].seconds for costs in measured),
            median(costs[name].peak_mb for costs in measured),
        ]
        for name in _COMMANDS
    ]


def main() -> None:
    """Fill, drain, run the three commands, and print a table."""
    if sys.argv[1:2] == ["--child"]:
        _child(sys.argv[2], sys.argv[3:])
        return
    parser = argparse.ArgumentParser(prog="python -m benchmarks.reconciling", description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--journals", nargs="+", choices=_JOURNALS, default=list(_JOURNALS))
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        _cost(_event_store(setting, _WARM_UP_ROWS), _COMMANDS["drain"])
        lines = [
            line
            for journal in options.journals
            for rows in options.rows
            for line in _measure(setting, journal, rows, options.rounds)
        ]
    titles = ("journal", "rows", "command", "CPU to the drain's", "seconds", "peak MB")
    print(tabulate(lines, titles, floatfmt=".1f", intfmt=","))


if __name__ == "__main__":
    main()
