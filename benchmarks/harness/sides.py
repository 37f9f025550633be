"""The configurations of bridge that are compared with Debezium."""

from collections.abc import Mapping
from typing import NamedTuple

from benchmarks.harness.servers import MARIADB, POSTGRES

__all__ = ["CLEANING", "DEBEZIUM", "OTHER", "SIDES", "Side", "with_nothing_due"]

DEBEZIUM = "Debezium"
CLEANING = "+clean-up"
"""Ends the name of a side that deletes its rows. The rest names the same side without that."""

OTHER = "other "
"""Begins the name of a side that runs another checkout. The rest names the same side with ours."""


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


def with_nothing_due(side: Side) -> Mapping[str, object]:
    """Return the side's keys for a `TimedOutbox`, whose rows a clean-up keeps for a day."""
    age = {"delete_after_ms": 86_400_000} if "delete_after_ms" in side.journal else {}
    return {
        **side.journal,
        "columns": {"timestamp": "created_at", "timestamp_format": "time"},
        **age,
    }
