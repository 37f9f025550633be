"""Replace an oversized value by a placeholder for a parked copy, and fetch it from the table again.

A placeholder has the value's size and digest, so a replay publishes exactly what was logged.
"""

from collections.abc import Sequence
from hashlib import sha256

from psycopg import DataError, ProgrammingError, sql

from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.wal.slot import WalDatabase, read_columns
from bridge.journals.postgres.wal.stream.pgoutput import RelationMessage

__all__ = ["TableLookup", "placeholder", "withheld_size"]

_FILE = "oversized_values"
_START = b"\0"
"""No printed value has this byte."""


def placeholder(value: bytes | memoryview) -> bytes:
    """Return the placeholder of a printed value."""
    return b"%b%d %b" % (_START, len(value), sha256(value).hexdigest().encode())


def withheld_size(value: bytes | None) -> int | None:
    """Return the printed size of a placeholder's value; None for any other value."""
    return int(value[1:].split()[0]) if value and value.startswith(_START) else None


class TableLookup:
    """Looks up a logged row in its table.

    Args:
        types, values: of `read_columns`; some of the values are placeholders.
    """

    def __init__(
        self,
        database: WalDatabase,
        relation: RelationMessage,
        types: Sequence[str],
        values: Sequence[bytes | None],
    ) -> None:
        self._conn, table = database.conn, database.table
        self._columns = columns = read_columns(table)
        self._values = tuple(values)
        logged = (name.decode(errors="replace") for name in (relation.schema, relation.name))
        self._table = parameter_safe(*logged if table.is_pattern else (table.schema, table.table))
        self._id, self._has_id = None, sql.SQL("true")
        if table.layout.identity in columns:  # else it is a path; the digest alone is enough
            slot = columns.index(table.layout.identity)
            if values[slot] is not None and withheld_size(values[slot]) is None:
                column, type_ = parameter_safe(columns[slot]), sql.SQL(types[slot])
                self._id = values[slot]
                self._has_id = sql.SQL(compose(_FILE, "has_id", column=column, type=type_))

    def exists(self) -> bool:
        """Return whether the table has the value of each placeholder."""
        slots = (slot for slot, value in enumerate(self._values) if withheld_size(value))
        return all(self._find(slot, fetches=False) is not None for slot in slots)

    def value(self, slot: int) -> bytes | None:
        """Return the value of a placeholder; None if the table no longer has it."""
        return self._find(slot, fetches=True)

    def _find(self, slot: int, *, fetches: bool) -> bytes | None:
        printed = sql.SQL(compose(_FILE, "printed", column=parameter_safe(self._columns[slot])))
        statement = compose(_FILE, "find", printed=printed, table=self._table, has_id=self._has_id)
        digest = bytes.fromhex((self._values[slot] or b"").split()[1].decode())
        params = {"id": self._id, "digest": digest, "fetches": fetches}
        try:
            found = self._conn.execute(statement.encode(), params, binary=True).fetchone()
        except DataError, ProgrammingError:  # a table or column was changed, or may not be read
            return None
        return None if found is None else bytes(found[0])
