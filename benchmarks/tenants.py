"""``python -m benchmarks.tenants``: a schema for each of many tenants, beside one outbox table."""

import argparse
from dataclasses import dataclass
from functools import partial

from benchmarks.harness.backlog import Drain, measure_drain
from benchmarks.harness.outbox import PlainOutbox, open_cursor
from benchmarks.harness.publishers import deploy_bridge
from benchmarks.harness.report import table
from benchmarks.harness.rounds import alternate
from benchmarks.harness.servers import POSTGRES, start_database, start_kafka
from benchmarks.harness.trial import open_trial

__all__: list[str] = []

_JOURNAL = {
    "ordering": "wal",
    "schema": "tenant_*",
    "columns": {"persistence_id": ["$schema", "aggregateid"]},
}


@dataclass(frozen=True)
class _Tenants(PlainOutbox):
    tenants: int = 200

    @property
    def tables(self) -> list[str]:
        return [f"tenant_{number}.{self.table}" for number in range(self.tenants)]

    def prepare(self, url: str) -> None:
        with open_cursor(url) as cursor:
            for number in range(self.tenants):
                cursor.execute(f"CREATE SCHEMA tenant_{number}")
        super().prepare(url)


def main() -> None:
    """Measure, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.tenants", description=__doc__)
    parser.add_argument("--rows", type=int, default=200_000, help="backlog to drain")
    parser.add_argument("--rounds", type=int, default=3, help="drains of each side")
    parser.add_argument("--tenants", type=int, default=200)
    options = parser.parse_args()
    with start_kafka(1) as kafka, start_database(POSTGRES) as database:

        def drain(journal: dict, workload: PlainOutbox) -> Drain:
            with open_trial(database, kafka, partial(deploy_bridge, journal), workload) as trial:
                return measure_drain(trial, options.rows)

        many = partial(drain, _JOURNAL, _Tenants(tenants=options.tenants))
        one = partial(drain, {"ordering": "wal"}, PlainOutbox())
        drains = alternate({"one table": one, f"{options.tenants} tenants": many}, options.rounds)
    base = drains["one table"].rows_per_s
    rows = [
        [side, f"{rate:,.0f}", f"{rate / base:.2f}", f"{cpu_us:.1f} µs", f"{peak_mb:.0f} MB"]
        for side, (rate, cpu_us, peak_mb) in drains.items()
    ]
    print(table(["", "rows/s", "ratio", "CPU per row", "memory"], rows))


if __name__ == "__main__":
    main()
