"""The two main ports of a backend: the reader and the installer."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow, Original, Page
from bridge.core.relay.effects import Attached
from bridge.journals.ports.findings import Inspection

__all__ = ["RECENT_EVENTS", "Installer", "JournalReader", "LivePage", "PageLimits"]

RECENT_EVENTS = 20_000
"""Published events that `attach` loads, so that the relay can detect out-of-order events."""


@dataclass(frozen=True)
class LivePage(Page):
    """A page with calls that go back to its database. They move no position, and raise as reads do.

    Attributes:
        originals: returns the `Original` of some of `rows`, by sequence number, if it is still
            known. Any thread may call it.
        wait: blocks until a log has rows after `end`, for at most some seconds, and only until a
            file descriptor is readable. It may return sooner.
        probe: asks cheaply whether a table may have rows after `end`. Like `wait`, it is valid
            until the next `read` or `attach`.
    """

    originals: Callable[[Sequence[JournalRow]], Mapping[int, Original]] | None = None
    wait: Callable[[float, int], None] | None = field(default=None, compare=False)
    probe: Callable[[], bool] | None = field(default=None, compare=False)


class JournalReader(Protocol):
    """Reads one journal; used by one thread at a time.

    Methods raise :class:`~bridge.errors.UnavailableError` if a retry may help; the caller then
    calls `attach` again before anything else. Other errors need an operator.
    """

    def attach(self, cursor: Cursor | None) -> Attached:
        """Connect, check that `cursor` was written for this database, and return the position.

        Without a cursor, the position is the configured start, and a first witness is written.
        """

    def read(self, position: Position, *, settle: bool) -> Page:
        """Return a page of the rows that became visible after `position`, in publishing order.

        The rows are durable: a database crash cannot roll them back. With `settle`, that also holds
        for the end position of an empty page.
        """

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        """Return a page of an entity's events `first` to `last`, and whether more may follow.

        Rows come in sequence number order, and their sort keys have no meaning. The method is for
        events that `read` has returned before, but may return others too.

        Raises:
            OperatorError: the first event cannot be read; a later unreadable one ends the page.
        """

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        """Durably write a new witness; the one in the committed cursor stays valid."""

    def interrupt(self) -> None:
        """Make another thread's running call fail soon, so that a relay stops in bounded time."""

    def close(self) -> None:
        """Release connections; the journal may be attached again."""


class Installer(Protocol):
    """Prepares a journal's database for the relay, inspects it, and removes the installation."""

    def plan(self, relay_role: str | None) -> Sequence[str]:
        """Return the statements that `install` would execute now."""

    def install(self, relay_role: str | None) -> None:
        """Prepare the database. It is idempotent, and safe while the application writes.

        Args:
            relay_role: is granted the relay's privileges, if the database has roles.
        """

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        """Return the statements that `uninstall` would execute."""

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        """Remove everything that `install` created; `bridge_events` only with `drop_events`."""

    def inspect(self) -> Inspection:
        """Return the errors and risks in the database's set-up."""

    def own_schema(self) -> str | None:
        """Return the schema that holds only bridge's objects for this journal, if there is one."""
        return None

    def objects(self) -> Sequence[str]:
        """Describe bridge's existing objects, as in ``table bridge_state``; none if not known."""
        return ()

    def only_in_log(self, position: Position | None) -> int:  # noqa: ARG002
        """Count the deleted events after a position, in a log that `uninstall` would release."""
        return 0

    def skipped_by_new_cursor(self, position: Position | None) -> int:  # noqa: ARG002
        """Count those of `only_in_log` that a re-anchoring would not read."""
        return 0

    def renew_backfill(self) -> None:
        """Prepare the backfill for cursors that a re-anchoring has just reset."""
        return

    def deleted_from_backfill(self, after: int) -> int:  # noqa: ARG002
        """Count the rows that `install` listed with numbers above `after`, and that are gone."""
        return 0

    def log_gap(self, position: Position | None) -> str | None:  # noqa: ARG002
        """Return why a part of the log after a cursor cannot be read; None if all of it can.

        A gap outlasts the `install` that replaces the log's start, until it is accepted.
        """
        return None

    def accept_log_gap(self) -> None:
        """Forget the gap, now that no cursor precedes it."""
        return

    def copies_missed_rows(self) -> bool:
        """Return whether `install` would repair a trigger, and number the rows that it lacks."""
        return False

    def bypassed(self, limit: int) -> int:  # noqa: ARG002
        """Count the rows that bypassed the installed trigger, up to `limit`; 0 without one."""
        return 0

    def accept_bypassed(self) -> None:
        """Treat the present rows as older than the trigger, so that `bypassed` leaves them out."""
        return
