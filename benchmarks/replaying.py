"""``python -m benchmarks.replaying``: `bridge replay` beside the relay's drain of the same rows.

Each is a process of its own, timed from after its imports to its end.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from contextlib import redirect_stdout
from importlib import import_module
from io import StringIO
from pathlib import Path

from benchmarks.drain import Measured, measure_relay
from benchmarks.setting import JOURNAL, Setting, open_setting
from benchmarks.usage import peak_mb
from bridge.cli.entry_point import run
from bridge.config import load_config
from bridge.journals.registry import open_installer

__all__: list[str] = []

_WARM_UP_ROWS = 100_000


def _measure(setting: Setting, rows: int, ordering: str) -> tuple[Measured, Measured]:
    config = setting.write_config({"url": setting.url, "layout": "bridge", "ordering": ordering})
    open_installer(load_config(config, {}), JOURNAL).install(None)
    drain = measure_relay(setting, rows, config)
    command = [sys.executable, "-m", __spec__.name, "--child", str(config)]
    found = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    if found["sent"] != rows:
        raise SystemExit(f"the replay has sent {found['sent']} of {rows} events")
    return drain, Measured(rows / found["seconds"], found["peak_mb"])


def _child(config: Path) -> None:
    import_module("bridge.ops.replay.command")
    began = time.perf_counter()
    with redirect_stdout(StringIO()) as printed:
        run(["-c", str(config), "--log-level", "warning", "replay", "--to", config.stem, "--json"])
    measured = {"seconds": time.perf_counter() - began, "peak_mb": peak_mb()}
    print(json.dumps(json.loads(printed.getvalue()) | measured))


def main() -> None:
    """Fill, drain, replay, and print a line for each round."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.replaying", description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[100_000, 1_000_000])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--ordering", choices=["snapshot", "wal"], default="snapshot")
    parser.add_argument("--child", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.child:
        _child(options.child)
        return
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        setting.fill(_WARM_UP_ROWS)
        measure_relay(setting, _WARM_UP_ROWS)
        titles = ("events", "drain/s", "replay/s", "ratio", "drain MB", "replay MB")
        print("".join(f"{title:>11}" for title in titles))
        for rows in options.rows:
            setting.fill(rows)
            for _ in range(options.rounds):
                drain, replay = _measure(setting, rows, options.ordering)
                print(
                    f"{rows:>11,}{drain.rate:>11,.0f}{replay.rate:>11,.0f}"
                    f"{replay.rate / drain.rate:>11.2f}{drain.peak_mb:>11.0f}"
                    f"{replay.peak_mb:>11.0f}",
                    flush=True,
                )


if __name__ == "__main__":
    main()
