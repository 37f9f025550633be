"""``python -m benchmarks.outbox_table``: Debezium's own outbox table, read from the WAL.

It compares the drain with Debezium's, the writers' commit rate with that of a table without bridge,
and a schema for each of many tenants with one table.
"""

import argparse
import uuid
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from benchmarks.harness.backlog import Drain, measure_drain
from benchmarks.harness.outbox import Workload, open_cursor, payload_of
from benchmarks.harness.publishers import Deploy, deploy_bridge, deploy_debezium, start_worker
from benchmarks.harness.report import table
from benchmarks.harness.rounds import alternate, logged
from benchmarks.harness.servers import POSTGRES, start_database, start_kafka
from benchmarks.harness.sides import DEBEZIUM
from benchmarks.harness.trial import open_trial
from benchmarks.writers import commit_rates_table

__all__: list[str] = []

_CREATE = """CREATE TABLE {schema}.outbox (id uuid PRIMARY KEY, aggregatetype varchar(255) NOT NULL,
  aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)"""
_WAL = {"layout": "debezium-outbox", "ordering": "wal"}
_BY_TENANT = {
    **_WAL,
    "schema": "tenant_*",
    "columns": {"persistence_id": ["$schema", "aggregateid"]},
}
_ROUTER = {
    "table.include.list": "public.outbox",
    "transforms.outbox.table.field.event.id": "id",
    "transforms.outbox.table.field.event.key": "aggregateid",
    "transforms.outbox.route.by.field": "aggregatetype",
}


@dataclass(frozen=True)
class _Outbox(Workload):
    """Rows of Debezium's table. With tenants, each statement writes to another one's."""

    tenants: int = 0

    def prepare(self, url: str) -> None:
        with open_cursor(url) as cursor:
            for number in range(self.tenants):
                cursor.execute(f"CREATE SCHEMA tenant_{number}")
                cursor.execute(_CREATE.format(schema=f"tenant_{number}"))
            cursor.execute(_CREATE.format(schema="public"))

    def insert(self, numbers: Iterable[int]) -> str:
        rows = (
            f"('{uuid.uuid4()}','{self.tags[0]}','order-{n % self.entities}','Placed',"
            f"'{payload_of(n)}')"
            for n in numbers
        )
        schema = f"tenant_{uuid.uuid4().int % self.tenants}" if self.tenants else "public"
        return f"INSERT INTO {schema}.outbox VALUES {','.join(rows)}"


def main() -> None:
    """Measure, and print Markdown tables."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.outbox_table", description=__doc__)
    parser.add_argument("--rows", type=int, default=300_000, help="backlog to drain")
    parser.add_argument("--rounds", type=int, default=3, help="drains of each side")
    parser.add_argument("--warm-ups", type=int, default=2, help="of Debezium; 0 leaves it out")
    parser.add_argument("--tenants", type=int, default=200)
    parser.add_argument("--turns", type=int, default=50, help="of each writer; 0 leaves them out")
    options = parser.parse_args()
    print(_drains_table(_drains(options)))
    if options.turns:
        installs = {"`outbox`": {"layout": "debezium-outbox"}, "`wal`": _WAL}
        print(f"\n{commit_rates_table({POSTGRES: installs}, options.turns, _Outbox())}")


def _drains(options: argparse.Namespace) -> Mapping[str, Drain]:
    with ExitStack() as running:
        kafka = running.enter_context(start_kafka(1))
        database = running.enter_context(start_database(POSTGRES))

        def drain(deploy: Deploy, workload: Workload) -> Drain:
            with open_trial(database, kafka, deploy, workload) as trial:
                return measure_drain(trial, options.rows)

        sides = {}
        if options.warm_ups:
            worker = running.enter_context(start_worker(POSTGRES, kafka.bootstrap_servers))
            connector = partial(deploy_debezium, worker, options=_ROUTER)
            sides[DEBEZIUM] = partial(drain, connector, _Outbox())
        for _ in range(options.warm_ups):
            logged("warm-up", sides[DEBEZIUM])
        sides["bridge, `wal`"] = partial(drain, partial(deploy_bridge, _WAL), _Outbox())
        sides[f"bridge, {options.tenants} tenants"] = partial(
            drain, partial(deploy_bridge, _BY_TENANT), _Outbox(tenants=options.tenants)
        )
        return alternate(sides, options.rounds)


def _drains_table(drains: Mapping[str, Drain]) -> str:
    base = next(iter(drains.values())).rows_per_s
    rows = [
        [side, f"{rate:,.0f}", f"{rate / base:.2f}", f"{cpu_us:.1f} µs", f"{peak_mb:.0f} MB"]
        for side, (rate, cpu_us, peak_mb) in drains.items()
    ]
    return table(["", "rows/s", "ratio", "CPU per row", "memory"], rows)


if __name__ == "__main__":
    main()
