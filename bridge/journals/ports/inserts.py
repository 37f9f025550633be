"""The port for following a table's inserts in a log, without an installation."""

from collections.abc import Mapping, Sequence
from typing import Protocol

__all__ = ["InsertedRow", "LoggedInserts"]

type InsertedRow = Mapping[str, int | bytes]
"""By column, an integer or the bytes that a query would return. NULL is left out."""


class LoggedInserts(Protocol):
    """Begins at the log's present end. Its methods raise errors of :mod:`bridge.errors`."""

    def new_rows(self) -> Sequence[InsertedRow]:
        """Return a bounded number of the rows that were committed since the last call."""

    def close(self) -> None: ...
