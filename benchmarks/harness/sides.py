"""The configurations of bridge that are compared with Debezium, and their targets."""

from collections.abc import Mapping
from typing import NamedTuple

from benchmarks.harness.servers import MARIADB, POSTGRES

__all__ = ["DEBEZIUM", "SIDES", "Side"]

DEBEZIUM = "Debezium"


class Side(NamedTuple):
    """A configuration of bridge.

    Attributes:
        journal: keys of the journal's section.
        targets: figure → ratio to Debezium; a minimum for `rows_per_s`, else a maximum.
    """

    product: str
    journal: Mapping[str, str]
    targets: Mapping[str, float]


SIDES = {
    "snapshot": Side(
        POSTGRES,
        {"ordering": "snapshot", "install": "outbox"},
        {"rows_per_s": 2, "cpu_us": 0.35, "peak_mb": 0.125, "p99_ms": 0.5},
    ),
    "wal": Side(
        POSTGRES,
        {"ordering": "wal"},
        {"rows_per_s": 1.2, "cpu_us": 0.6, "peak_mb": 0.125, "p99_ms": 0.6},
    ),
    "gaps": Side(MARIADB, {"ordering": "gaps", "install": "outbox"}, {"rows_per_s": 1.2}),
    "binlog": Side(MARIADB, {"ordering": "binlog"}, {"rows_per_s": 1}),
}
