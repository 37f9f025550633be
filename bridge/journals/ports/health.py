"""The port for read-only health queries, which `status` and the service port use."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, Literal, Protocol

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import Position

__all__ = [
    "SWITCHOVER_STATES",
    "Blocker",
    "JournalHealth",
    "Lag",
    "OutboxSize",
    "RetainedLog",
    "StandbySlot",
    "SwitchoverState",
]

SwitchoverState = Literal["safe", "unknown", "unsafe"]

SWITCHOVER_STATES: Final[Sequence[SwitchoverState]] = ("safe", "unknown", "unsafe")
"""From best to worst."""


@dataclass(frozen=True, slots=True)
class Lag:
    """The committed rows after a position.

    Attributes:
        rows: their count, up to a limit.
        at_least: the limit was reached, so there may be more.
        oldest_ms, newest_ms: lowest and highest event time among them, in epoch milliseconds; None
            if there are no rows.
    """

    rows: int
    at_least: bool
    oldest_ms: int | None
    newest_ms: int | None


@dataclass(frozen=True, slots=True)
class Blocker:
    """An open transaction that has written to the journal. It delays only its own rows.

    Attributes:
        transaction: its id.
        pid: its session's process; None for a prepared transaction.
        prepared: the name of a prepared transaction.
        application, user: its session's.
        state: e.g. ``idle in transaction``; None without the privilege to see it.
        age_s: seconds since it started; None without the privilege to see it.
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
    """The size of the outbox, including published rows.

    Attributes:
        rows: the count, up to a limit.
        at_least: the limit was reached, so there may be more.
        bytes: disk usage, with indexes and `bridge_purged`; None if it is unknown.
        readers: as app/journal; a row stays until all of them have published it.
    """

    rows: int
    at_least: bool
    bytes: int | None
    readers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RetainedLog:
    """The WAL that a server retains for the relays.

    Attributes:
        bytes: its size.
        left: how much it may grow before the server drops WAL that relays need; None if it grows
            until the disk is full.
        problem: why relays cannot resume from it; None if they can.
        hint: what to do about that.
    """

    bytes: int
    left: int | None
    problem: str | None
    hint: str = "run `bridge init`, which creates a new slot, then `bridge cursors reanchor`"


@dataclass(frozen=True, slots=True)
class StandbySlot:
    """Whether a standby would have the journal's replication slot after its promotion.

    Attributes:
        name: its physical slot, else its host or application name.
        reason: why the state is not ``safe``.
    """

    name: str
    state: SwitchoverState
    reason: str | None


class JournalHealth(Protocol):
    """Queries about a journal's current state, independent of the reader's queries.

    All methods raise errors of :mod:`bridge.errors`; the first call connects.
    """

    def ping(self) -> None:
        """Make one cheap round trip to the database."""

    def identity_problem(self, named: JournalIdentity) -> str | None:
        """Return why the database does not have a cursor's identity; None if it has."""

    def purge_problem(self, position: Position) -> str | None:  # noqa: ARG002
        """Return why outbox rows after a position may have been purged; None if none was."""
        return None

    def lag(self, position: Position | None, limit: int) -> Lag:
        """Count the committed rows after `position` (None: from the start), up to `limit`."""

    def blockers(self) -> Sequence[Blocker] | None:
        """Return the open transactions that have written events, oldest first.

        Returns None if the backend or the user cannot see other sessions' transactions.
        """
        return None

    def outbox(self, limit: int) -> OutboxSize | None:  # noqa: ARG002
        """Measure the outbox, counting at most `limit` rows; None if there is no outbox."""
        return None

    def copied_by_init(self) -> int | None:
        """Return the last number that `bridge init` gave a row without a sequence number.

        It is 0 if there were no rows, and None if the installation has not recorded it.
        """
        return None

    def other_log_readers(self) -> Sequence[str]:
        """Return the replication slots through which other programs are reading the database."""
        return ()

    def kept_log(self) -> RetainedLog | None:
        """Measure the retained WAL; None if the journal is not read from it."""
        return None

    def standby_slots(self) -> Sequence[StandbySlot]:
        """Judge each known standby; none if the journal is not read through a replication slot."""
        return ()

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        """Return up to `tag_limit` distinct tags of up to `row_limit` rows, the newest included."""

    def close(self) -> None: ...
