"""All entities of a journal with their highest numbers, token range by token range."""

from collections.abc import Sequence

from cassandra.cluster import Session

from bridge.core.watermark.requests import EntitiesListed
from bridge.errors import SetupError
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import SET_PARTITION_SIZE, CassandraTable
from bridge.writer.cassandra_driver import bound

__all__ = ["list_entities"]

_LISTED = 1_000
_AT_ONCE = 64
_BEFORE_ALL = -(2**63)
"""No partition has this token."""


def list_entities(session: Session, table: CassandraTable, after: str) -> EntitiesListed:
    """The next entities in the order of their tokens.

    Args:
        after: a token; empty: from the beginning.

    Raises:
        SetupError: an event is in a partition where it would not be looked for.
    """
    values = (int(after) if after else _BEFORE_ALL, _LISTED)
    with cassandra_errors("listing entities"):
        rows = session.execute(bound(session, table.statement("entities"), values)).all()
        end = ""
        if len(rows) == _LISTED:
            # Two keys may have one token: the last one is read whole with the next page.
            rows = [row for row in rows if row[2] != rows[-1][2]]
            end = str(rows[-1][2])
        found = [(pid, number or 0) for pid, number, _ in rows]
        return EntitiesListed(_highest(session, table, found) if table.is_akka else found, end)


def _highest(
    session: Session, table: CassandraTable, partitions: Sequence[tuple[str, int]]
) -> list[tuple[str, int]]:
    """Where no table has an entity's last number, each of its partitions is asked for its own."""
    highest: dict[str, int] = {}
    select = table.statement("last")
    for start in range(0, len(partitions), _AT_ONCE):
        some = partitions[start : start + _AT_ONCE]
        asked = [session.execute_async(bound(session, select, key)) for key in some]
        for (pid, partition), answer in zip(some, asked, strict=True):
            for (number,) in answer.result():
                if problem := table.misplaced(number, partition):
                    raise SetupError(
                        f"Cassandra: entity {pid!r}: {problem}",
                        SET_PARTITION_SIZE,
                        code="journal-unfit",
                    )
                highest[pid] = max(number, highest.get(pid, 0))
    return list(highest.items())
