"""``python -m benchmarks.json_column``: the cost of MySQL's binary JSON, beside a text column."""

import argparse
import json
import random
from dataclasses import dataclass
from functools import cache, partial

from benchmarks.harness.backlog import Drain, measure_drain
from benchmarks.harness.outbox import PlainOutbox, open_cursor
from benchmarks.harness.publishers import deploy_bridge
from benchmarks.harness.report import ratio_with_range, table
from benchmarks.harness.rounds import each_round, medians
from benchmarks.harness.servers import MYSQL, start_database, start_kafka
from benchmarks.harness.trial import open_trial

__all__: list[str] = []

_ITEMS = 50
"""They take 5 kB."""
_ORDERS = 1_000


@dataclass(frozen=True)
class _Orders(PlainOutbox):
    column_type: str = "json"

    def prepare(self, url: str) -> None:
        super().prepare(url)
        with open_cursor(url) as cursor:
            cursor.execute(f"ALTER TABLE {self.table} MODIFY payload {self.column_type}")

    def payload(self, number: int) -> str:
        return f'{{"row": "{number:09}", "items": {_items(number % _ORDERS)}}}'


@cache
def _items(seed: int) -> str:
    draw = random.Random(seed)
    items = [
        {
            "sku": f"SKU-{draw.randrange(10**6)}",
            "name": f"Product {'x' * draw.randrange(20)}",
            "price": draw.randrange(100_000) / 100,
            "quantity": draw.randrange(1, 20),
            "gift": draw.random() < 0.1,
        }
        for _ in range(_ITEMS)
    ]
    return json.dumps(items)


def main() -> None:
    """Drain the same documents from both types of column, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.json_column", description=__doc__)
    parser.add_argument("--rows", type=int, default=20_000, help="backlog to drain")
    parser.add_argument("--rounds", type=int, default=3, help="drains of each side")
    options = parser.parse_args()
    deploy = partial(deploy_bridge, {"ordering": "binlog"})
    with start_kafka(1) as kafka, start_database(MYSQL) as database:

        def drain(column_type: str) -> Drain:
            with open_trial(database, kafka, deploy, _Orders(column_type=column_type)) as trial:
                return measure_drain(trial, options.rows)

        drains = each_round({one: partial(drain, one) for one in ("text", "json")}, options.rounds)
    cpu_us = {side: [one.cpu_us for one in found] for side, found in drains.items()}
    rows = (
        [side, f"{medians(found).cpu_us:.0f} µs", ratio_with_range(cpu_us[side], cpu_us["text"])]
        for side, found in drains.items()
    )
    print(table(["column", "CPU per row", "ratio to `text`"], rows))


if __name__ == "__main__":
    main()
