"""``python -m benchmarks.verifying``: how long `bridge verify` takes, and how much memory.

The journal has ten events for each entity, all of them published. That takes far longer than to
verify them.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks.drain import measure_relay
from benchmarks.setting import JOURNAL, Setting, open_setting
from benchmarks.usage import peak_mb
from bridge.config import load_config
from bridge.ops.verify.run import verify

__all__: list[str] = []

_EVENTS_PER_ENTITY = 10


def _measure(setting: Setting, rows: int, samples: list[float]) -> None:
    setting.fill(rows, entities=max(1, rows // _EVENTS_PER_ENTITY))
    config = setting.write_config()
    measure_relay(setting, rows, config)
    print(f"{rows:,} rows, as many records")
    print(f"  {'share':>10}{'seconds':>10}{'rows/s':>12}{'peak MB':>10}")
    for sample in samples:
        command = [sys.executable, "-m", __spec__.name, "--child", str(config), str(sample)]
        found = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
        rate = found["rows"] / found["seconds"]
        seconds, peak = found["seconds"], found["peak_mb"]
        print(f"  {sample:>10.0%}{seconds:>10.0f}{rate:>12,.0f}{peak:>10.0f}")


def _child(config: Path, sample: float) -> None:
    began = time.perf_counter()
    report = verify(load_config(config, {}), JOURNAL, sample=sample)
    seconds = time.perf_counter() - began
    if not report.clean:
        raise SystemExit("journal and topics differ")
    print(json.dumps({"seconds": seconds, "rows": report.rows, "peak_mb": peak_mb()}))


def main() -> None:
    """Fill, publish, verify, print a table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.verifying", description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--child", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.child:
        _child(Path(options.child[0]), float(options.child[1]))
        return
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        _measure(setting, options.rows, [1.0, 0.01])


if __name__ == "__main__":
    main()
