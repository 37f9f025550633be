"""``python -m benchmarks.counting``: the relative cost to writers of taking ids from a counter.

`pgbench` writes, so that the clients' own work does not hide the waiting.
"""

import argparse
import re
import subprocess
from pathlib import Path
from statistics import median

from bridge.journals.generic.installer import GenericInstaller
from bridge.journals.generic.tables import BridgeTables
from tests.services import resolve_postgres
from tests.services.postgres import find_postgres_binaries

__all__: list[str] = []

_EVENT = """INSERT INTO bridge_events ({ordering}persistence_id, sequence_nr, event_type,
  content_type, payload, tags, metadata, timestamp_ms)
VALUES ({last}:client_id, :number, 'Done', 'application/json', repeat('x', 200)::bytea,
  ARRAY['orders'], '{{}}', 1700000000000);"""
_APPEND = {
    False: _EVENT.format(ordering="", last=""),
    True: "UPDATE bridge_counter SET last = last + 1 RETURNING last \\gset\n"
    + _EVENT.format(ordering="ordering, ", last=":last, "),
}


def main() -> None:
    """Measure both ways with growing numbers of writers, one after the other; print a table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.counting", description=__doc__)
    parser.add_argument("--seconds", type=int, default=5, help="length of each measurement")
    parser.add_argument("--rounds", type=int, default=3, help="the median of so many is taken")
    options = parser.parse_args()
    folder = find_postgres_binaries()
    if folder is None or not (folder / "pgbench").exists():
        parser.error("pgbench is needed, which comes with PostgreSQL")
    print(f"{'writers':>8}{'ids of the database':>22}{'of the counter':>18}{'ratio':>8}")
    with resolve_postgres(disposable=True).start() as server:
        for writers in (1, 8, 32):
            rates: dict[bool, list[float]] = {False: [], True: []}
            for counted in [False, True] * options.rounds:
                url = server.create_database()
                tables = BridgeTables(None, counted=counted)
                GenericInstaller("shop", "orders", url, tables).install(None)
                command: list[str | Path] = [
                    folder / "pgbench",
                    "-n",
                    "-T",
                    str(options.seconds),
                    "-f",
                    "-",
                ]
                rates[counted].append(_commits(command, url, writers, counted=counted))
            free, held = median(rates[False]), median(rates[True])
            print(f"{writers:>8}{free:>20,.0f}/s{held:>16,.0f}/s{free / held:>8.1f}")


def _commits(command: list[str | Path], url: str, writers: int, *, counted: bool) -> float:
    """Commits of one event each, per second."""
    script = "\n".join(
        ["\\set number random(1, 9000000000000000000)", "BEGIN;", _APPEND[counted], "COMMIT;"]
    )
    done = subprocess.run(
        [*command, "-c", str(writers), "-j", str(min(writers, 4)), url],
        input=script,
        capture_output=True,
        text=True,
        check=True,
    )
    found = re.search(r"tps = ([\d.]+)", done.stdout)
    if found is None:
        raise ValueError(done.stdout)
    return float(found[1])


if __name__ == "__main__":
    main()
