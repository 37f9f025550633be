"""List all entities of a journal with their highest sequence numbers, by token range."""

from collections.abc import Sequence

from cassandra.cluster import Session

from bridge.core.watermark.requests import EntitiesListed
from bridge.errors import SetupError
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import SET_PARTITION_SIZE, CassandraTable
from bridge.writer.cassandra.driver import bound

__all__ = ["list_entities"]

_LISTED = 1_000
_AT_ONCE = 64
_BEFORE_ALL = -(2**63)
"""No partition has this token."""


def list_entities(session: Session, table: CassandraTable, after: str) -> EntitiesListed:
    """Return the next entities in token order.

    Args:
        after: a token; empty to start at the beginning.

    Raises:
        SetupError: an event is in a partition that the relay would not read.
    """
    values = (int(after) if after else _BEFORE_ALL, _LISTED)
    with cassandra_errors("listing entities"):
        rows = session.execute(bound(session, table.statement("entities"), values)).all()
        end = ""
        if len(rows) == _LISTED:
            # Two keys may share a token, so the last token is read whole with the next page.
            rows = [row for row in rows if row[2] != rows[-1][2]]
            end = str(rows[-1][2])
        found = [(pid, number or 0) for pid, number, _ in rows]
        return EntitiesListed(_highest(session, table, found) if table.is_akka else found, end)


def _highest(
    session: Session, table: CassandraTable, partitions: Sequence[tuple[str, int]]
) -> list[tuple[str, int]]:
    """Query each partition's last sequence number, for layouts that store none for the entity."""
    highest: dict[str, int] = {}
    select = table.statement("last")
    for start in range(0, len(partitions), _AT_ONCE):
        some = partitions[start : start + _AT_ONCE]
        pending = [session.execute_async(bound(session, select, key)) for key in some]
        for (pid, partition), response in zip(some, pending, strict=True):
            for (number,) in response.result():
                if problem := table.misplaced(number, partition):
                    raise SetupError(
                        f"Cassandra: entity {pid!r}: {problem}",
                        SET_PARTITION_SIZE,
                        code="journal-unfit",
                    )
                highest[pid] = max(number, highest.get(pid, 0))
    return list(highest.items())
