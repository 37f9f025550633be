"""Sort on disk, in a temporary SQLite database, because journals do not fit into memory."""

import sqlite3
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, Self

from bridge.errors import UnavailableError

__all__ = ["TempDatabase"]

CACHE_KIB = 16_384
"""Memory for the page cache, and for each sort before it spills to disk."""

# Larger pages need fewer system calls, once the tables exceed the cache.
_PRAGMAS = """
PRAGMA page_size = 16384;
PRAGMA journal_mode = OFF;
PRAGMA synchronous = OFF;
PRAGMA locking_mode = EXCLUSIVE;
PRAGMA temp_store = FILE;
"""


class TempDatabase:
    """A temporary SQLite database, used by one thread at a time.

    Args:
        tables: the statements that create its tables.

    Raises:
        UnavailableError: temporary files cannot be written.
    """

    def __init__(self, tables: str) -> None:
        # With an empty name SQLite uses a private file that disappears even after a crash.
        self._db = sqlite3.connect(
            "", isolation_level=None, cached_statements=16, check_same_thread=False
        )
        self._db.executescript(f"{_PRAGMAS} PRAGMA cache_size = -{CACHE_KIB}; {tables}")
        self._db.execute("BEGIN")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close and delete the database."""
        self._db.close()

    def _rows(self, statement: str, values: tuple[object, ...] = ()) -> list[tuple[Any, ...]]:
        """Return all rows of a statement with a small result."""
        try:
            return self._db.execute(statement, values).fetchall()
        except sqlite3.OperationalError as e:
            raise self._full(e) from e

    def _insert(self, statement: str, rows: Iterable[tuple[object, ...]]) -> None:
        try:
            self._db.executemany(statement, rows)
        except sqlite3.OperationalError as e:
            raise self._full(e) from e

    def _select(self, statement: str, values: tuple[object, ...] = ()) -> Iterator[tuple[Any, ...]]:
        try:
            # `yield from` would close the cursor of an unfinished generator, which fails once the
            # database is closed. A chain has no such method.
            yield from chain(self._db.execute(statement, values))
        except sqlite3.OperationalError as e:
            raise self._full(e) from e

    def _full(self, error: sqlite3.OperationalError) -> UnavailableError:
        return UnavailableError(
            f"cannot write temporary files: {error}",
            "free disk space, or point TMPDIR to a disk with about 300 bytes per record and row",
            code="local-disk",
        )
