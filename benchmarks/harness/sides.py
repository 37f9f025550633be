"""The configurations of bridge that are compared with Debezium."""

from collections.abc import Mapping
from typing import NamedTuple

from benchmarks.harness.servers import MARIADB, POSTGRES

__all__ = ["CLEANING", "DEBEZIUM", "SIDES", "Side"]

DEBEZIUM = "Debezium"
CLEANING = "+clean-up"
"""Ends the name of a side that deletes its rows. The rest names the same side without that."""


class Side(NamedTuple):
    """A configuration of bridge.

    Attributes:
        journal: keys of the journal's section.
    """

    product: str
    journal: Mapping[str, object]


SIDES = {
    "snapshot": Side(POSTGRES, {"ordering": "snapshot", "install": "outbox"}),
    "wal": Side(POSTGRES, {"ordering": "wal"}),
    f"wal{CLEANING}": Side(POSTGRES, {"ordering": "wal", "delete_after_ms": 0}),
    "gaps": Side(MARIADB, {"ordering": "gaps", "install": "outbox"}),
    "binlog": Side(MARIADB, {"ordering": "binlog"}),
    f"binlog{CLEANING}": Side(MARIADB, {"ordering": "binlog", "delete_after_ms": 0}),
}
