"""Follow the rows that are inserted into a table, without installing anything."""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Final, Protocol

from cachetools import LRUCache

from bridge.adopt.discover.database import DatabaseSurvey, sampled_value
from bridge.adopt.discover.tables import SampledRow, TableFacts
from bridge.adopt.shadow.wal_feed import WalFeed
from bridge.errors import BridgeError
from bridge.journals.registry import open_binlog_inserts
from bridge.layouts import Layout

__all__ = ["RowFeed", "open_feed"]

_REMEMBERED_ROWS: Final = 100_000


class RowFeed(Protocol):
    """Its methods raise `BridgeError`.

    Attributes:
        limit: why it may miss rows; None for a log, which shows each row as it was inserted.
    """

    limit: str | None

    def new_rows(self) -> Sequence[SampledRow]:
        """Return a bounded number of the rows since the last call, the oldest first."""

    def close(self) -> None: ...


@contextmanager
def open_feed(database: DatabaseSurvey, table: TableFacts, layout: Layout) -> Iterator[RowFeed]:
    """Follow the log from now on, if this role may; else read the table's newest rows."""
    why = [one.remedy for one in database.obstacles(table) if one.blocks == "log"]
    feed: RowFeed | None = None
    if not why and database.dialect != "sqlite":
        try:
            feed = (WalFeed if database.dialect == "postgresql" else _BinlogFeed)(database, table)
        except BridgeError as error:
            why = [error.what]
    with closing(feed or _TableFeed(database, table, layout, why)) as opened:
        yield opened


class _BinlogFeed:
    limit: str | None = None

    def __init__(self, database: DatabaseSurvey, table: TableFacts) -> None:
        self._kinds = {name: facts.kind for name, facts in table.columns.items()}
        self._inserts = open_binlog_inserts(database.url, table.name)

    def new_rows(self) -> Sequence[SampledRow]:
        return [
            {name: _printed(kind, row.get(name)) for name, kind in self._kinds.items()}
            for row in self._inserts.new_rows()
        ]

    def close(self) -> None:
        self._inserts.close()


def _printed(kind: str, value: int | bytes | None) -> str | bytes | None:
    """Return a value as a read of the table does."""
    if isinstance(value, bytes):
        is_binary = kind in ("bytes", "uuid")
        return sampled_value(kind, value if is_binary else value.decode(errors="replace"))
    return None if value is None else str(value)


class _TableFeed:
    def __init__(
        self, database: DatabaseSurvey, table: TableFacts, layout: Layout, remedies: Sequence[str]
    ) -> None:
        self.limit: str | None = "The table was read in intervals, so short-lived rows were missed."
        if remedies:
            self.limit += f" To follow the log: {'; '.join(remedies)}"
        self._database = database
        self._table = table
        self._layout = layout
        self._seen = LRUCache[int, bool](_REMEMBERED_ROWS)
        self.new_rows()

    def new_rows(self) -> Sequence[SampledRow]:
        found = []
        for row in reversed(self._database.newest_rows(self._table, self._layout)):
            key = hash(self._table.key_of(row))
            if key not in self._seen:
                found.append(row)
            self._seen[key] = True
        return found

    def close(self) -> None:
        """Each read has had its own connection."""
