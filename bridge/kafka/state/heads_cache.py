"""A file with the published heads of a shard: quick to look up, and worth nothing if it is lost."""

import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

__all__ = ["CachedOffset", "HeadsCache"]

_ASKED_AT_ONCE = 500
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
    """What a cache stands for in one partition: all records below an offset.

    Attributes:
        leader_epoch: of the leader that had them; None: the broker does not say.
    """

    topic_id: str
    next_offset: int
    leader_epoch: int | None


class HeadsCache:
    """Heads as bytes, by entity, with the offsets up to which they were read.

    Memory stays small whatever their number.

    Args:
        path: None: a file of its own, gone when it is closed. So it is when the file is damaged
            beyond use or another process holds it.
    """

    def __init__(self, path: Path | None) -> None:
        self._connection = _opened(path)

    def read_up_to(self) -> dict[int, CachedOffset]:
        """By partition, what the cache stands for."""
        rows = self._connection.execute(
            "SELECT partition, topic_id, next_offset, leader_epoch FROM read_up_to"
        )
        return {partition: CachedOffset(*rest) for partition, *rest in rows}

    def clear(self) -> None:
        """Forget everything."""
        with self._connection:
            self._connection.execute("DELETE FROM heads")
            self._connection.execute("DELETE FROM read_up_to")

    def store(
        self, partition: int, up_to: CachedOffset, heads: Iterable[tuple[bytes, bytes]]
    ) -> None:
        """Take further heads of a partition, and what the cache stands for with them, as one."""
        with self._connection:
            self._connection.executemany("INSERT OR REPLACE INTO heads VALUES (?, ?)", heads)
            self._connection.execute(
                "INSERT OR REPLACE INTO read_up_to VALUES (?, ?, ?, ?)",
                (partition, up_to.topic_id, up_to.next_offset, up_to.leader_epoch),
            )

    def get(self, entities: Sequence[bytes]) -> Mapping[bytes, bytes]:
        """The heads of these entities, as far as there are any."""
        found: dict[bytes, bytes] = {}
        for start in range(0, len(entities), _ASKED_AT_ONCE):
            some = entities[start : start + _ASKED_AT_ONCE]
            marks = ",".join("?" * len(some))
            query = f"SELECT entity, head FROM heads WHERE entity IN ({marks})"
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
                break  # another relay has it: a frozen one, perhaps
            except sqlite3.DatabaseError:
                continue
    return _connected("")


def _connected(file: str) -> sqlite3.Connection:
    connection = sqlite3.connect(file, timeout=_LOCK_WAIT_S, check_same_thread=False)
    try:
        connection.execute("PRAGMA locking_mode=EXCLUSIVE")
        connection.execute("PRAGMA journal_mode=WAL")
        connection.execute("PRAGMA synchronous=NORMAL")  # old after a power failure, never torn
        connection.executescript(_TABLES)
        connection.execute("BEGIN IMMEDIATE")
        connection.commit()
    except sqlite3.Error:
        with suppress(sqlite3.Error):
            connection.close()
        raise
    return connection
