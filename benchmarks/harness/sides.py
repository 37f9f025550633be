"""The configurations of bridge that are compared with Debezium."""

from collections.abc import Mapping
from typing import NamedTuple

from benchmarks.harness.servers import MARIADB, POSTGRES

__all__ = ["DEBEZIUM", "SIDES", "Side"]

DEBEZIUM = "Debezium"


class Side(NamedTuple):
    """A configuration of bridge.

    Attributes:
        journal: keys of the journal's section.
    """

    product: str
    journal: Mapping[str, str]


SIDES = {
    "snapshot": Side(POSTGRES, {"ordering": "snapshot", "install": "outbox"}),
    "wal": Side(POSTGRES, {"ordering": "wal"}),
    "gaps": Side(MARIADB, {"ordering": "gaps", "install": "outbox"}),
    "binlog": Side(MARIADB, {"ordering": "binlog"}),
}
