"""Find the open transactions that may hold an uncommitted id, from their locks on the sequence.

`nextval` takes a lock on the sequence until the transaction ends, and any role can read `pg_locks`.
So a transaction that does not write to the journal never delays it, however long it runs.
"""

from dataclasses import dataclass

from psycopg import Connection, sql
from psycopg.rows import TupleRow, class_row

from bridge.errors import UnavailableError
from bridge.journals.postgres.db.connection import database_errors
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_expressions import read_source, with_parameters

__all__ = ["Allocation", "SequenceHorizon", "allocation"]

_FILE = "gaps"


@dataclass(frozen=True)
class Allocation:
    """How a journal's ids are allocated.

    Attributes:
        cache: how many a session reserves at a time.
        increment: the step between two ids.
        elsewhere: the newest rows have ids that did not come from `nextval` at insert: the
            application reserves them in advance (hi/lo allocation), or generates them.
        below_one: a row has an id that is NULL or not positive, and would never be read.
    """

    cache: int
    increment: int
    elsewhere: bool
    below_one: bool

    @property
    def by_inserting_transaction(self) -> bool:
        """Whether the inserting transaction allocates each id; only then do locks show holders."""
        return self.cache == 1 and not self.elsewhere


def allocation(conn: Connection[TupleRow], table: JournalTable, sequence: int) -> Allocation:
    """Query how ids are allocated; `sequence` is the oid of the journal's sequence."""
    names = {
        "table": with_parameters(read_source(table)),
        "ordering": sql.Identifier(table.ordering_column),
    }
    statement = compose(_FILE, "allocation", **names).encode()
    with conn.cursor(row_factory=class_row(Allocation)) as cursor:
        found = cursor.execute(statement, {"sequence": sequence}).fetchone()
    if found is None:
        raise UnavailableError(
            f"sequence of {table.display_name} is gone",
            "run `bridge init`",
            code="database-unavailable",
        )
    return found


class SequenceHorizon:
    """The open transactions that hold an id of the sequence (an oid) when this is created."""

    def __init__(self, conn: Connection[TupleRow], sequence: int) -> None:
        self._conn = conn
        self._sequence = sequence
        self._left = set(self._holders())
        self._prepared_seen = False

    def has_passed(self) -> bool:
        """Query whether they have all ended.

        A transaction that is prepared in the meantime can continue under another name. So once the
        first set has ended, this also waits for those that are prepared by then.
        """
        holders = self._holders()
        self._left &= holders.keys()
        if not self._left and not self._prepared_seen:
            self._left = {name for name, prepared in holders.items() if prepared}
            self._prepared_seen = True
        return not self._left

    def _holders(self) -> dict[str, bool]:
        """Return the names of the transactions that hold an id, and whether each is prepared."""
        statement = load(_FILE)["holders"].encode()
        with database_errors("listing the transactions that hold an id"):
            return dict(self._conn.execute(statement, {"sequence": self._sequence}).fetchall())
