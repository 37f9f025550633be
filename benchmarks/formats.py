"""``python -m benchmarks.formats``: the drain of varied rows and of each format, by publisher."""

import argparse
import json
import tempfile
from dataclasses import replace
from pathlib import Path

from benchmarks.drain import measure_relay
from benchmarks.harness.outbox import open_cursor
from benchmarks.harness.report import ratio_with_range, table
from benchmarks.setting import open_setting
from tests.services.apicurio import local_apicurio

__all__: list[str] = []

_BASE = "uniform rows, `raw`"
_FIELDS = {"order": "long", "customer": "string", "note": "string"}
"""The payload that `Setting.fill` writes."""


def main() -> None:
    """Drain each case with both publishers in turn, and print a Markdown table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.formats", description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000, help="backlog to drain")
    parser.add_argument("--rounds", type=int, default=3, help="drains of each case")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        open_setting(Path(folder)) as setting,
        local_apicurio() as registry,
    ):
        fields = [{"name": name, "type": kind} for name, kind in _FIELDS.items()]
        schema = {"type": "record", "name": "OrderPlaced", "fields": fields}
        Path(folder, "OrderPlaced.avsc").write_text(json.dumps(schema))
        varied = replace(setting, url=_second_database(setting.url))
        setting.fill(options.rows)
        varied.fill(options.rows, varied=True)
        cases = {
            _BASE: (setting, {}),
            "varied rows, `raw`": (varied, {}),
            "varied rows, `json`": (varied, {"format": "json"}),
            "varied rows, `avro`": (varied, {"format": "avro"}),
            "varied rows, typed Avro": (varied, {"format": "avro", "schemas": folder}),
        }

        def drain(name: str, publisher: str) -> float:
            journal, records = cases[name]
            kafka = {"bootstrap_servers": setting.bootstrap_servers, "publisher": publisher}
            config = journal.write_config(
                records=records, kafka=kafka, schema_registry={"url": registry.url}
            )
            return measure_relay(journal, options.rows, config).rate

        drain("varied rows, `avro`", "bulk")  # warms the broker and the registry
        rounds = [
            {(name, one): drain(name, one) for name in cases for one in ("bulk", "librdkafka")}
            for _ in range(options.rounds)
        ]
    bulk = {name: [rates[name, "bulk"] for rates in rounds] for name in cases}
    rows = (
        [
            name,
            ratio_with_range(bulk[name], bulk[_BASE]),
            ratio_with_range(bulk[name], [rates[name, "librdkafka"] for rates in rounds]),
        ]
        for name in cases
    )
    print(table(["rows/s with `bulk`", "ratio to the first", "ratio to `librdkafka`"], rows))


def _second_database(url: str) -> str:
    with open_cursor(url) as cursor:
        cursor.execute("CREATE DATABASE varied")
    return f"{url.rpartition('/')[0]}/varied"


if __name__ == "__main__":
    main()
