"""``python -m benchmarks.shapes``: the drain of shaped records, beside that of format `raw`."""

import argparse
import tempfile
from functools import partial
from pathlib import Path

from benchmarks.drain import Measured, measure_relay
from benchmarks.harness.outbox import open_cursor
from benchmarks.harness.report import ratio_with_range, table
from benchmarks.harness.rounds import rotated
from benchmarks.setting import JOURNAL, Setting, open_setting
from bridge.config import load_config
from bridge.journals.registry import open_installer

__all__: list[str] = []

_TABLE = """CREATE TABLE outbox (id bigserial PRIMARY KEY, order_id text NOT NULL,
  event_type text NOT NULL, payload json NOT NULL, tenant text NOT NULL,
  correlation_id text NOT NULL, created_at timestamptz NOT NULL)"""
_FILL = """INSERT INTO outbox (order_id, event_type, payload, tenant, correlation_id, created_at)
SELECT 'order-' || n %% 20000, 'OrderPlaced',
       json_build_object('order', n, 'customer', md5(n::text), 'note', repeat('x', 120)),
       'tenant-' || n %% 10, md5((-n)::text), now() - (%(rows)s - n) * interval '7 ms'
FROM generate_series(%(first)s::int, %(last)s::int) AS n"""
_TRANSACTION_ROWS = 1_000
_COLUMNS = {
    "id": "id",
    "persistence_id": "order_id",
    "event_type": "event_type",
    "payload": "payload",
    "timestamp": "created_at",
    "tags": "orders",
}
_ENVELOPE = {
    "value": {
        "eventId": {"from": "id", "as": "number"},
        "type": "event_type",
        "occurredAt": {"from": "created_at", "as": "iso"},
        "source": {"constant": "shop"},
        "data": "payload",
    },
    "headers": {"X-Tenant": "tenant", "X-Correlation-ID": "correlation_id"},
}
_JOURNALS = {
    "raw": {"columns": {**_COLUMNS, "headers": ["tenant", "correlation_id"]}},
    "shaped": {"columns": _COLUMNS, "records": _ENVELOPE},
}
"""Both sides publish the same two columns as headers."""

_READERS = {"`wal`": {"ordering": "wal"}, "the trigger": {"install": "outbox"}}


def main() -> None:
    """Drain both sides in turn with each reader, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.shapes", description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000, help="backlog to drain")
    parser.add_argument("--rounds", type=int, default=3, help="drains of each case")
    options = parser.parse_args()
    lines = []
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        drain = partial(_drain, setting, options.rows)
        drain(_READERS["`wal`"], "raw")  # warms the broker
        for name, reader in _READERS.items():
            found: dict[str, list[Measured]] = {side: [] for side in _JOURNALS}
            for number in range(options.rounds):
                for side in rotated(list(_JOURNALS), number):
                    found[side].append(drain(reader, side))
            lines.append([name, *_ratios(found["shaped"], found["raw"])])
    print(table(["shaped to `raw`", "rows/s", "peak memory"], lines))


def _drain(setting: Setting, rows: int, reader: dict[str, str], side: str) -> Measured:
    """Install on a new table, write the backlog, and drain it."""
    journal = {"url": setting.url, "layout": "custom", "table": "outbox"}
    config = setting.write_config({**journal, **reader, **_JOURNALS[side]})
    installer = open_installer(load_config(config, {}), JOURNAL)
    with open_cursor(setting.url) as cursor:
        cursor.execute(_TABLE)
        installer.install(None)
        for first in range(0, rows, _TRANSACTION_ROWS):
            last = min(first + _TRANSACTION_ROWS, rows) - 1
            cursor.execute(_FILL, {"rows": rows, "first": first, "last": last})
        cursor.execute("VACUUM ANALYZE")
        measured = measure_relay(setting, rows, config)
        installer.uninstall(None, drop_events=True)
        cursor.execute("DROP TABLE outbox")
    return measured


def _ratios(shaped: list[Measured], raw: list[Measured]) -> list[str]:
    rates = ratio_with_range([one.rate for one in shaped], [one.rate for one in raw])
    memory = ratio_with_range([one.peak_mb for one in shaped], [one.peak_mb for one in raw])
    return [rates, memory]


if __name__ == "__main__":
    main()
