"""Chaos on real servers: ``python -m tests.chaos --minutes 10`` (or ``make chaos MINUTES=10``)."""

import argparse
import random
import tempfile
import time
from pathlib import Path

from tests.chaos.faults import FAULTS
from tests.chaos.journals import JOURNALS
from tests.chaos.rolling import restart_in_turn
from tests.chaos.running import Report, run


def main() -> None:
    """Inject faults up to a time or a count, then run a rolling restart; print both reports."""
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10.0, help="how long to strike")
    parser.add_argument("--faults", type=int, help="inject this many faults instead")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    parser.add_argument("--kind", action="append", choices=list(FAULTS), help="only these")
    parser.add_argument("--journal", choices=list(JOURNALS), default="bridge")
    parser.add_argument("--no-rolling", action="store_true", help="without the rolling restart")
    arguments = parser.parse_args()
    print(f"seed {arguments.seed}", flush=True)
    faults: int | None = arguments.faults
    end_s: float = time.monotonic() + arguments.minutes * 60

    def is_over(report: Report) -> bool:
        return time.monotonic() >= end_s if faults is None else report.faults >= faults

    folder = Path(tempfile.mkdtemp(prefix="bridge-chaos-"))
    print(f"logs of all processes in {folder}", flush=True)
    (folder / "faults").mkdir()
    kinds = arguments.kind or ()
    report = run(
        folder / "faults",
        arguments.seed,
        is_over,
        kinds,
        lambda line: print(line, flush=True),
        JOURNALS[arguments.journal],
    )
    print(f"\n{report}", flush=True)
    if not arguments.no_rolling:
        (folder / "rolling").mkdir()
        print(f"\n{restart_in_turn(folder / 'rolling')}", flush=True)


if __name__ == "__main__":
    main()
