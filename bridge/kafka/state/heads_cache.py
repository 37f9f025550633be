"""A disposable SQLite cache of a shard's published heads."""

import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

__all__ = ["CachedOffset", "HeadsCache"]

_KEYS_PER_QUERY = 500
_LOCK_WAIT_S = 0.2

_TABLES = """
CREATE TABLE IF NOT EXISTS heads (entity BLOB PRIMARY KEY, head BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS read_up_to (
    partition INTEGER PRIMARY KEY,
    topic_id TEXT NOT NULL,
    next_offset INTEGER NOT NULL,
    leader_epoch INTEGER
);
"""


@dataclass(frozen=True, slots=True)
class CachedOffset:
    """How far a partition is cached: all records below `next_offset`.

    Attributes:
        leader_epoch: the leader epoch at the time; None if the broker does not report it.
    """

    topic_id: str
    next_offset: int
    leader_epoch: int | None


class HeadsCache:
    """Encoded heads by entity, and the offsets up to which they were read; uses little memory.

    Args:
        path: the cache file. A temporary file is used if this is None, or if the file is unusable
            or locked by another process.
    """

    def __init__(self, path: Path | None) -> None:
        self._connection = _opened(path)

    def read_up_to(self) -> dict[int, CachedOffset]:
        """Return the cached offset of each partition."""
        rows = self._connection.execute(
            "SELECT partition, topic_id, next_offset, leader_epoch FROM read_up_to"
        )
        return {partition: CachedOffset(*rest) for partition, *rest in rows}

    def clear(self) -> None:
        """Delete all heads and offsets."""
        with self._connection:
            self._connection.execute("DELETE FROM heads")
            self._connection.execute("DELETE FROM read_up_to")

    def store(
        self, partition: int, up_to: CachedOffset, heads: Iterable[tuple[bytes, bytes]]
    ) -> None:
        """Store a partition's new heads and its new offset atomically."""
        with self._connection:
            self._connection.executemany("INSERT OR REPLACE INTO heads VALUES (?, ?)", heads)
            self._connection.execute(
                "INSERT OR REPLACE INTO read_up_to VALUES (?, ?, ?, ?)",
                (partition, up_to.topic_id, up_to.next_offset, up_to.leader_epoch),
            )

    def get(self, entities: Sequence[bytes]) -> Mapping[bytes, bytes]:
        """Return the heads of those entities that have one."""
        found: dict[bytes, bytes] = {}
        for start in range(0, len(entities), _KEYS_PER_QUERY):
            some = entities[start : start + _KEYS_PER_QUERY]
            placeholders = ",".join("?" * len(some))
            query = f"SELECT entity, head FROM heads WHERE entity IN ({placeholders})"
            found.update(self._connection.execute(query, some))
        return found

    def close(self) -> None:
        """Close the file."""
        self._connection.close()


def _opened(path: Path | None) -> sqlite3.Connection:
    if path is not None:
        path.parent.mkdir(parents=True, exist_ok=True)
        for damaged in (False, True):
            if damaged:
                path.unlink(missing_ok=True)
            try:
                return _connected(str(path))
            except sqlite3.OperationalError:
                break  # locked by another relay, perhaps a frozen one
            except sqlite3.DatabaseError:
                continue
    return _connected("")


def _connected(file: str) -> sqlite3.Connection:
    connection = sqlite3.connect(file, timeout=_LOCK_WAIT_S, check_same_thread=False)
    try:
        connection.execute("PRAGMA locking_mode=EXCLUSIVE")
        connection.execute("PRAGMA journal_mode=WAL")
        # a power failure loses commits, never corrupts
        connection.execute("PRAGMA synchronous=NORMAL")
        connection.executescript(_TABLES)
        connection.execute("BEGIN IMMEDIATE")
        connection.commit()
    except sqlite3.Error:
        with suppress(sqlite3.Error):
            connection.close()
        raise
    return connection
