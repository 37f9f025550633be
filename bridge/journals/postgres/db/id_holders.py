"""Who may still hold an id of a journal: told by locks, by everybody's leave.

An id is taken from the journal's sequence, and that takes a lock on the sequence which is held to
the end of the transaction, as pg_locks shows to every role. So a transaction that has nothing to do
with the journal is not waited for, however long it runs.
"""

from dataclasses import dataclass

from psycopg import Connection, sql
from psycopg.rows import TupleRow, class_row

from bridge.errors import UnavailableError
from bridge.journals.postgres.db.session import database_errors
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_expressions import read_source, with_parameters

__all__ = ["Allocation", "SequenceHorizon", "allocation"]

_FILE = "gaps"


@dataclass(frozen=True)
class Allocation:
    """How the ids of a journal are handed out.

    Attributes:
        cache: how many a session takes at a time.
        increment: steps between two.
        elsewhere: the newest rows have ids that are not the sequence's: applications take them in
            advance (hi/lo allocation), or make them.
        below_one: some row has an id that is NULL or not positive, and would never be read.
    """

    cache: int
    increment: int
    elsewhere: bool
    below_one: bool

    @property
    def by_who_uses_them(self) -> bool:
        """Whether each id is taken in the transaction that uses it: only then a fence can tell."""
        return self.cache == 1 and not self.elsewhere


def allocation(conn: Connection[TupleRow], table: JournalTable, sequence: int) -> Allocation:
    """Ask how ids are handed out; `sequence`: oid of the journal's sequence."""
    names = {
        "table": with_parameters(read_source(table)),
        "ordering": sql.Identifier(table.ordering_column),
    }
    statement = compose(_FILE, "allocation", **names).encode()
    with conn.cursor(row_factory=class_row(Allocation)) as cursor:
        found = cursor.execute(statement, {"sequence": sequence}).fetchone()
    if found is None:
        raise UnavailableError(
            f"sequence of {table.shown} is gone", "run `bridge init`", code="database-unavailable"
        )
    return found


class SequenceHorizon:
    """The transactions that had taken an id, and had not ended, when it was taken.

    Args:
        sequence: oid of the sequence.
    """

    def __init__(self, conn: Connection[TupleRow], sequence: int) -> None:
        self._conn = conn
        self._sequence = sequence
        self._left = set(self._holders())
        self._prepared_seen = False

    def has_passed(self) -> bool:
        """See :class:`bridge.journals.gaps.database.TransactionHorizon`.

        A transaction that is prepared meanwhile may go on under another name. So once the first
        ones are gone, those that are prepared by then are waited for, too.
        """
        holders = self._holders()
        self._left &= holders.keys()
        if not self._left and not self._prepared_seen:
            self._left = {name for name, prepared in holders.items() if prepared}
            self._prepared_seen = True
        return not self._left

    def _holders(self) -> dict[str, bool]:
        """Names of the transactions that hold an id, and whether they are prepared."""
        statement = load(_FILE)["holders"].encode()
        with database_errors("asking who holds an id"):
            return dict(self._conn.execute(statement, {"sequence": self._sequence}).fetchall())
