"""The operations on `bridge_events` that appending and reading need from a caller's connection."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Protocol

from bridge.writer.encoding import EventFields, EventRow
from bridge.writer.one_statement import Outcome

__all__ = ["HAS_SNAPSHOT_ISOLATION", "WITHOUT_SNAPSHOT_ISOLATION", "EventTable"]

HAS_SNAPSHOT_ISOLATION = "SHOW VARIABLES LIKE 'innodb_snapshot_isolation'"
WITHOUT_SNAPSHOT_ISOLATION = "SET STATEMENT innodb_snapshot_isolation = OFF FOR "
"""Precedes the counter's UPDATE on MariaDB. With that setting, the default from 11.6.2, it would
roll back the caller's transaction whenever another writer has committed since its first read.
"""


class EventTable(Protocol):
    """`bridge_events` and `bridge_counter`, in the caller's transaction. No method commits."""

    def join_transaction(self) -> None:
        """Ensure that the next statements are part of a transaction. Raises ConfigError.

        On SQLite this takes the write lock, which makes the head final. Python's sqlite3 also
        begins a transaction only at a writing statement; without one, a savepoint would be
        outermost, and its release a commit.
        """

    def append_at_once(
        self, persistence_id: str, expected: int | None, events: Sequence[EventFields]
    ) -> Outcome:
        """Run the statement of `one_statement`; on other databases than PostgreSQL, do nothing."""

    def head(self, persistence_id: str) -> int:
        """Return an entity's last sequence number, or 0."""

    def rows(self, persistence_id: str, after: int) -> list[EventRow]:
        """Return an entity's rows with a sequence number above `after`, in order."""

    def savepoint(self) -> AbstractContextManager[object]:
        """Undo a block's statements if it raises."""

    def advance_counter(self, count: int) -> int | None:
        """Add to the counter and lock it. Return its new value, or None if it has no row."""

    def insert(self, rows: Sequence[EventRow], first_id: int | None) -> None:
        """Insert rows in order, with ids from `first_id`, or from the database if that is None."""

    def violation(self, error: Exception) -> BaseException | None:
        """Return the driver's own error if `error` reports a violated constraint."""
