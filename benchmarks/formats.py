"""``python -m benchmarks.formats``: the drain rate of each format, and its CPU time at 5 kB."""

import argparse
import json
import random
import tempfile
from dataclasses import replace
from pathlib import Path

from benchmarks.drain import measure_relay
from benchmarks.harness.outbox import PlainOutbox, open_cursor
from benchmarks.harness.report import ratio_with_range, table
from benchmarks.harness.servers import POSTGRES, outbox_database, start_database
from benchmarks.setting import JOURNAL, Setting, open_setting
from bridge.config import load_config
from bridge.journals.registry import open_installer
from tests.services.apicurio import local_apicurio

__all__: list[str] = []

_BASE = "uniform rows, `raw`"
_FIELDS = {"order": "long", "customer": "string", "note": "string"}
"""The payload that `Setting.fill` writes."""

_ORDER_LINES = 53
"""Make a payload of 5 kB."""

_LINE = {"sku": "string", "name": "string", "quantity": "int", "price": "double", "gift": "boolean"}
_ORDERS_PER_TRANSACTION = 100
_INSERT_ORDERS = """INSERT INTO outbox (id, aggregatetype, aggregateid, type, payload)
SELECT gen_random_uuid(), 'orders', gen_random_uuid(), 'LargeOrder', payload
FROM jsonb_array_elements(%s::jsonb) AS payload"""


def main() -> None:
    """Measure, and print Markdown tables."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.formats", description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000, help="small rows to drain, or 0")
    parser.add_argument("--large-rows", type=int, default=30_000, help="rows of 5 kB, or 0")
    parser.add_argument("--rounds", type=int, default=3, help="drains of each case")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        open_setting(Path(folder)) as setting,
        local_apicurio() as registry,
    ):
        lines = {"type": "array", "items": _record("Line", _LINE)}
        large = _record("LargeOrder", {"order": "long", "customer": "string", "lines": lines})
        for schema in (_record("OrderPlaced", _FIELDS), large):
            Path(folder, f"{schema['name']}.avsc").write_text(json.dumps(schema))
        if options.rows:
            print(_rates(setting, registry.url, options.rows, options.rounds), end="\n\n")
        if options.large_rows:
            print(_large_payloads(setting, registry.url, options.large_rows, options.rounds))


def _rates(setting: Setting, registry: str, rows: int, rounds: int) -> str:
    """Drain each case with both publishers in turn."""
    varied = replace(setting, url=_second_database(setting.url))
    setting.fill(rows)
    varied.fill(rows, varied=True)
    cases = {
        _BASE: (setting, {}),
        "varied rows, `raw`": (varied, {}),
        "varied rows, `json`": (varied, {"format": "json"}),
        "varied rows, `avro`": (varied, {"format": "avro"}),
        "varied rows, typed Avro": (varied, {"format": "avro", "schemas": str(setting.folder)}),
    }

    def drain(name: str, publisher: str) -> float:
        journal, records = cases[name]
        kafka = {"bootstrap_servers": setting.bootstrap_servers, "publisher": publisher}
        config = journal.write_config(
            records=records, kafka=kafka, schema_registry={"url": registry}
        )
        return measure_relay(journal, rows, config).rate

    drain("varied rows, `avro`", "bulk")  # warms the broker and the registry
    measured = [
        {(name, one): drain(name, one) for name in cases for one in ("bulk", "librdkafka")}
        for _ in range(rounds)
    ]
    bulk = {name: [rates[name, "bulk"] for rates in measured] for name in cases}
    lines = (
        [
            name,
            ratio_with_range(bulk[name], bulk[_BASE]),
            ratio_with_range(bulk[name], [rates[name, "librdkafka"] for rates in measured]),
        ]
        for name in cases
    )
    return table(["rows/s with `bulk`", "ratio to the first", "ratio to `librdkafka`"], lines)


def _large_payloads(setting: Setting, registry: str, rows: int, rounds: int) -> str:
    """Drain an outbox table from the WAL in each format, and compare the relay's CPU time."""
    expanded = {"expand_json": True, "value_converter": "json"}
    formats = {
        "`raw`": {},
        "`expand_json`": {"format": "debezium", "debezium": expanded},
        "typed Avro": {"format": "avro", "schemas": str(setting.folder)},
    }
    cpu_s: dict[str, list[float]] = {name: [] for name in formats}
    with start_database(POSTGRES) as server:
        for _ in range(rounds):
            with outbox_database(server) as url:
                PlainOutbox().prepare(url)
                journal = {"url": url, "layout": PlainOutbox.layout, "ordering": "wal"}
                configs = {
                    name: setting.write_config(
                        journal, records=records, schema_registry={"url": registry}
                    )
                    for name, records in formats.items()
                }
                for config in configs.values():
                    open_installer(load_config(config, {}), JOURNAL).install(None)
                _insert_orders(url, rows)
                drains = {name: measure_relay(setting, rows, configs[name]) for name in formats}
                # Nothing is left to read, so this measures a relay's start.
                start_s = measure_relay(setting, 0, configs["`raw`"]).cpu_s
                for name, drain in drains.items():
                    cpu_s[name].append(drain.cpu_s - start_s)
    lines = ([name, ratio_with_range(cpu_s[name], cpu_s["`raw`"])] for name in formats)
    return table(["CPU time for 5 kB payloads", "ratio to `raw`"], lines)


def _record(name: str, fields: dict[str, object]) -> dict[str, object]:
    listed = [{"name": field, "type": kind} for field, kind in fields.items()]
    return {"type": "record", "name": name, "fields": listed}


def _insert_orders(url: str, rows: int) -> None:
    draw = random.Random(0)
    orders = json.dumps([_order(draw) for _ in range(_ORDERS_PER_TRANSACTION)])
    with open_cursor(url) as cursor:
        for _ in range(0, rows, _ORDERS_PER_TRANSACTION):
            cursor.execute(_INSERT_ORDERS, [orders])


def _order(draw: random.Random) -> dict[str, object]:
    lines = [
        {
            "sku": f"SKU-{draw.randrange(10**6)}",
            "name": f"Article number {number}",
            "quantity": draw.randrange(1, 20),
            "price": draw.randrange(10**5) / 100,
            "gift": draw.random() < 0.1,
        }
        for number in range(_ORDER_LINES)
    ]
    return {"order": draw.randrange(10**9), "customer": draw.randbytes(16).hex(), "lines": lines}


def _second_database(url: str) -> str:
    with open_cursor(url) as cursor:
        cursor.execute("CREATE DATABASE varied")
    return f"{url.rpartition('/')[0]}/varied"


if __name__ == "__main__":
    main()
