"""The port for looking at a journal from outside the relay: it reads, and never writes."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import Position

__all__ = ["Blocker", "JournalHealth", "Lag", "OutboxSize", "RetainedLog"]


@dataclass(frozen=True, slots=True)
class Lag:
    """Committed rows behind a position.

    Attributes:
        rows: how many, counted up to a limit.
        at_least: the limit was reached: there may be more.
        oldest_ms, newest_ms: least and greatest event time of the counted rows, milliseconds since
            1970; None when there are none.
    """

    rows: int
    at_least: bool
    oldest_ms: int | None
    newest_ms: int | None


@dataclass(frozen=True, slots=True)
class Blocker:
    """An open transaction that has written to the journal: it holds back its own rows, no others.

    Attributes:
        transaction: its number.
        pid: process of its session; None for a prepared transaction.
        prepared: name of a prepared transaction.
        application, user: whose it is.
        state: what the session does, e.g. ``idle in transaction``; None where it may not be seen.
        age_s: seconds since the transaction began; None where it may not be seen.
    """

    transaction: int
    pid: int | None
    prepared: str | None
    application: str | None
    user: str | None
    state: str | None
    age_s: float | None


@dataclass(frozen=True, slots=True)
class OutboxSize:
    """How much is in the outbox, published or not.

    Attributes:
        rows: how many, counted up to a limit.
        at_least: the limit was reached: there may be more.
        bytes: what it takes on the disk, with indexes and notes of purged events; None where that
            cannot be told.
        readers: who reads it, as app/journal: a row stays until all of them have published it.
    """

    rows: int
    at_least: bool
    bytes: int | None
    readers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RetainedLog:
    """The transaction log that a server keeps for the relays.

    Attributes:
        bytes: how much.
        left: how much more it may become before the server drops what relays still need; None: it
            grows until the disk is full.
        problem: why relays cannot go on with it, None if they can.
    """

    bytes: int
    left: int | None
    problem: str | None


class JournalHealth(Protocol):
    """One journal as it is now, asked by queries of its own, not by those of the relay.

    All methods raise errors of :mod:`bridge.errors`; the first call connects.
    """

    def ping(self) -> None:
        """Make one cheap round trip to the database."""

    def identity_problem(self, named: JournalIdentity) -> str | None:
        """Why this is not the database that a cursor names; None if it is."""

    def purge_problem(self, position: Position) -> str | None:
        """Why rows of the outbox behind a position may be purged; None if they are all there."""

    def lag(self, position: Position | None, limit: int) -> Lag:
        """Committed rows behind `position`, at most `limit`; None means the journal's beginning."""

    def blockers(self) -> Sequence[Blocker] | None:
        """Open transactions with rows that nobody can see yet, the oldest first.

        None where the user may not see the transactions of others.
        """

    def outbox(self, limit: int) -> OutboxSize | None:
        """The size of the outbox, at most `limit` rows counted; None where there is none."""

    def kept_log(self) -> RetainedLog | None:
        """What is kept of the server's log; None where the journal is not read from it."""

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        """Distinct tags of some of the rows, the newest among them.

        Args:
            row_limit: how many rows are looked at, at most.
            tag_limit: how many tags are returned, at most.
        """

    def close(self) -> None:
        """Release the connection."""
