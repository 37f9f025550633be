"""Warn when a projection updates a table that another projection writes to.

Each projection has its own turn. If two of them read a row and write it back, one update is lost.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from sqlalchemy import URL, event
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.drivers.written_tables import is_own, written_tables
from bridge.logs import get_logger
from bridge.projections.stores.dialects.base import StoreDialect

__all__ = ["SharedTables"]

_log = get_logger("bridge.projection")

_OVERWRITES: Final = re.compile(r"\b(?:UPDATE|REPLACE)\b", re.IGNORECASE)


@dataclass(slots=True)
class _Use:
    projections: set[str] = field(default_factory=set)
    is_updated: bool = False
    is_reported: bool = False


_uses: Final = defaultdict[tuple[object, str, str], _Use](_Use)
"""By database, schema and table, for all stores of this process."""


class SharedTables:
    """Watches the handlers of one store."""

    def __init__(self, url: URL, dialect: StoreDialect, isolation_level: str | None) -> None:
        self._vendor = url.get_backend_name().replace("mariadb", "mysql")
        self._dialect = dialect
        # A `DjangoStore` has no such URL. It learns of other projections from its database.
        self._database = (url.host, url.port, url.database) if url.database else object()
        self._safe_level = "REPEATABLE READ" if self._vendor == "postgresql" else "SERIALIZABLE"
        is_isolated = isolation_level in (self._safe_level, "SERIALIZABLE")
        self._is_safe = is_isolated or self._vendor == "sqlite"  # it has one writer at a time

    @contextmanager
    def watching(self, tx: AsyncConnection, projection: str) -> Iterator[None]:
        """Enclose the calls of a handler."""

        def note(_connection: object, _cursor: object, sql: str, *_: object) -> None:
            for table in written_tables(sql, self._vendor):
                if not is_own(table):
                    self._note(table, projection, updates=bool(_OVERWRITES.search(sql)))

        listener = (tx.sync_connection, "before_cursor_execute", note)
        event.listen(*listener)
        try:
            yield
        finally:
            event.remove(*listener)

    def add_writers(self, writers: Iterable[tuple[str, str]]) -> None:
        """Take pairs of a table and a projection, which may run in another process."""
        for table, projection in writers:
            self._note(table, projection, updates=False)

    def _note(self, table: str, projection: str, *, updates: bool) -> None:
        use = _uses[self._database, self._dialect.schema, table]
        use.projections.add(projection)
        use.is_updated |= updates and not self._is_safe
        if use.is_updated and len(use.projections) > 1 and not use.is_reported:
            use.is_reported = True
            hint = (
                "if they read the same rows and write them back, as `save()` does, give each one's "
                f"store isolation_level={self._safe_level!r}, or merge them into one projection"
            )
            _log.warning(
                "table_shared", table=table, projections=sorted(use.projections), hint=hint
            )
