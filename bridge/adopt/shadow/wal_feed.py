"""Follow a table's inserts in PostgreSQL's WAL, through a temporary replication slot.

The server drops such a slot when its session ends, however that happens. The relay's own plug-in,
pgoutput, would need a publication, which a killed process would leave behind. So this uses
test_decoding, which comes with the server too.
"""

import re
import secrets
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

from bridge.adopt.discover.database import DatabaseSurvey, sampled_value
from bridge.adopt.discover.tables import SampledRow, TableFacts

__all__ = ["WalFeed"]

_CHANGES: Final = 5_000
"""Of all tables, in one read. The server rounds it up to the end of a transaction."""

# As in: "Full name"[character varying]:'O''Hara' age[integer]:null
_COLUMN: Final = re.compile(r"""("(?:[^"]|"")+"|[^[ ]+)\[(.+?)\]:('(?:[^']++|'')*+'|\S+)""")


class WalFeed:
    """A `RowFeed`."""

    limit: str | None = None

    def __init__(self, database: DatabaseSurvey, table: TableFacts) -> None:
        self._database = database
        self._table = table
        self._slot = f"bridge_watch_{secrets.token_hex(8)}"
        with ExitStack() as session:
            self._conn = session.enter_context(database.connected())
            database.query(self._conn, "create_temporary_slot", slot=self._slot)
            self._session = session.pop_all()

    def new_rows(self) -> Sequence[SampledRow]:
        names = {"schema": self._table.schema, "table": self._table.name, "slot": self._slot}
        while changes := self._database.query(self._conn, "inserts", changes=_CHANGES, **names):
            if inserts := [columns for (columns,) in changes if columns is not None]:
                return list(map(self._row, inserts))
            if len(changes) < _CHANGES:
                break
        return ()

    def close(self) -> None:
        self._session.close()

    def _row(self, columns: str) -> SampledRow:
        row: dict[str, str | bytes | None] = dict.fromkeys(self._table.columns)
        for quoted, type_name, literal in _COLUMN.findall(columns):
            name = _unquoted(quoted, '"')
            if name in row and literal != "null":
                kind = self._table.columns[name].kind
                row[name] = sampled_value(kind, self._value(kind, type_name, literal))
        return row

    def _value(self, kind: str, type_name: str, literal: str) -> str | bytes:
        """Return a value as a read of the table does."""
        text = _unquoted(literal.removeprefix("B"), "'")  # a bit string has that prefix
        if kind == "bytes":
            return bytes.fromhex(text.removeprefix("\\x"))
        if kind == "array":
            return str(self._database.query(self._conn, "array_as_json", array=text)[0][0])
        return text.rstrip(" ") if type_name == "character" else text


def _unquoted(text: str, quote: str) -> str:
    return text[1:-1].replace(2 * quote, quote) if text.startswith(quote) else text
