"""Chaos on real servers: ``python -m tests.chaos --minutes 10`` (or ``make chaos MINUTES=10``)."""

import argparse
import random
import tempfile
import time
from pathlib import Path

from tests.chaos.faults import FAULTS
from tests.chaos.journals import JOURNALS, ChaosTarget
from tests.chaos.rolling import restart_in_turn
from tests.chaos.running import Report, run

_USUAL = ("bridge", "cleaned-wal-shaped", "mariadb-cleaned-binlog-marking")


def main() -> None:
    """Inject faults up to a time or a count, then run a rolling restart; print the reports."""
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10.0, help="how long to strike a journal")
    parser.add_argument("--faults", type=int, help="inject this many faults instead")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    parser.add_argument("--kind", action="append", choices=list(FAULTS), help="only these")
    parser.add_argument("--journal", nargs="+", choices=list(JOURNALS), default=_USUAL)
    parser.add_argument("--no-rolling", action="store_true", help="without the rolling restart")
    arguments = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="bridge-chaos-"))
    _say(f"seed {arguments.seed}; logs of all processes in {folder}")
    for journal in arguments.journal:
        _say(f"\njournal {journal}")
        (folder / journal).mkdir()
        _say(f"\n{_strike(folder / journal, JOURNALS[journal], arguments)}")
    if not arguments.no_rolling:
        (folder / "rolling").mkdir()
        _say(f"\n{restart_in_turn(folder / 'rolling')}")


def _strike(folder: Path, target: ChaosTarget, arguments: argparse.Namespace) -> Report:
    faults: int | None = arguments.faults
    end_s: float = time.monotonic() + arguments.minutes * 60

    def is_over(report: Report) -> bool:
        return time.monotonic() >= end_s if faults is None else report.faults >= faults

    return run(folder, arguments.seed, is_over, arguments.kind or (), _say, target)


def _say(text: str) -> None:
    print(text, flush=True)


if __name__ == "__main__":
    main()
