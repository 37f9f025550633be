"""``python -m benchmarks.formats``: each record format's drain rate as a ratio to ``raw``."""

import argparse
import json
import tempfile
from pathlib import Path
from statistics import median

from benchmarks.drain import measure_relay
from benchmarks.setting import open_setting
from tests.services.apicurio import local_apicurio

__all__: list[str] = []

_FIELDS = {"order": "long", "customer": "string", "note": "string"}
"""The payload that `Setting.fill` writes."""


def main() -> None:
    """Drain the same backlog in each format in turn, and print the medians."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.formats", description=__doc__)
    parser.add_argument("--rows", type=int, default=300_000, help="backlog to drain")
    parser.add_argument("--rounds", type=int, default=5, help="drains of each format")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        open_setting(Path(folder)) as setting,
        local_apicurio() as registry,
    ):
        fields = [{"name": name, "type": kind} for name, kind in _FIELDS.items()]
        schema = {"type": "record", "name": "OrderPlaced", "fields": fields}
        Path(folder, "OrderPlaced.avsc").write_text(json.dumps(schema))
        formats = {
            "raw": {},
            "json": {"format": "json"},
            "avro": {"format": "avro"},
            "typed avro": {"format": "avro", "schemas": folder},
        }
        setting.fill(options.rows)

        def drain(name: str) -> float:
            sections = {"records": formats[name], "schema_registry": {"url": registry.url}}
            return measure_relay(setting, options.rows, setting.write_config(**sections)).rate

        drain("avro")  # warms the broker and the registry
        rounds = [{name: drain(name) for name in formats} for _ in range(options.rounds)]
    print(f"backlog of {options.rows:,} rows, medians of {options.rounds} rounds")
    print(f"  {'':12}{'rows/s':>10}{'ratio':>8}  range")
    for name in formats:
        ratios = [rates[name] / rates["raw"] for rates in rounds]
        rate, spread = median(r[name] for r in rounds), f"{min(ratios):.2f} to {max(ratios):.2f}"
        print(f"  {name:12}{rate:>10,.0f}{median(ratios):>8.2f}  {spread}")


if __name__ == "__main__":
    main()
