"""When the state machine's reader polls, checks the topics and renews the witness."""

import math

from bridge.core.model.cursor import Cursor, JournalIdentity, TopicIdentity
from bridge.core.plurals import count_of
from bridge.core.relay.effects import CheckTopics, RenewWitness
from bridge.core.relay.settings import RelaySettings
from bridge.errors import OperatorError

__all__ = ["Timers"]

_LOG_WAIT_MS = 500.0
"""The longest wait for a log's next row. The read after it checks the preconditions."""

_PENDING_CHECK_MS = 200.0
"""How long rows are read beside a topic check, before they wait for its outcome."""


class Timers:
    """Schedules the reader thread's work: polls, topic checks and witness renewals.

    Attributes:
        poll_at_ms: the time of the next poll.
    """

    def __init__(self, settings: RelaySettings, now_ms: float) -> None:
        self._settings = settings
        self._topics_at_ms = self._witness_at_ms = self.poll_at_ms = now_ms
        self._witness_used = False
        self._pause_ms = self._settings.first_pause_ms
        self._may_defer = self._is_pending = False
        self._checking: Cursor | None = None
        self._matched: Cursor | None = None

    @property
    def wake_at_ms(self) -> float:
        """The time of the next work for an idle reader."""
        return min(self.poll_at_ms, self._topics_at_ms) if self._is_pending else self.poll_at_ms

    def log_wait_ms(self, now_ms: float) -> float:
        """Return how long the reader may wait for a row before other work is due."""
        due_ms = min(self._topics_at_ms, self._witness_at_ms if self._witness_used else math.inf)
        longest_ms = max(_LOG_WAIT_MS, self._settings.poll_interval_ms)
        return max(0.0, min(longest_ms, due_ms - now_ms))

    def due(
        self, now_ms: float, generation: int, cursor: Cursor, topics: tuple[TopicIdentity, ...]
    ) -> CheckTopics | RenewWitness | None:
        """Return the effect that is due before the next page, if any."""
        if now_ms >= self._topics_at_ms:
            return CheckTopics(generation, topics, fresh=False, may_defer=self._may_defer)
        if self._witness_used and now_ms >= self._witness_at_ms:
            return RenewWitness(generation, cursor.identity)
        return None

    def attached(self, now_ms: float, *, resumed: bool) -> None:
        """Schedule an immediate poll after attaching the journal.

        Args:
            resumed: the witness is not the one that this relay wrote last, so renew it before the
                first page. Otherwise relays that live for less than a period would never renew it,
                and any later copy of the database would pass the check.
        """
        self._witness_used = resumed
        self.poll_at_ms = now_ms
        self._witness_at_ms = now_ms + (0 if resumed else self._settings.witness_period_ms)

    def checking_topics(self, cursor: Cursor | None) -> None:
        """Record the cursor at the start of a topic check; a topic may vanish during the check."""
        if not self._is_pending:
            self._checking = cursor
        self._may_defer = self._is_pending = False  # after a failure, rows wait for the next check

    def topics_pending(self, now_ms: float) -> None:
        """Record that the check has begun, and schedule the wait for its outcome."""
        self._topics_at_ms, self._is_pending = now_ms + _PENDING_CHECK_MS, True

    def forget_pending_check(self) -> None:
        """Record a restart, which discards a check that has begun."""
        self._is_pending = False

    def topics_match(self, now_ms: float) -> None:
        """Record that all topics were unchanged at the start of the check."""
        self._topics_at_ms = now_ms + self._settings.topics_period_ms
        self._matched, self._may_defer = self._checking, True

    def witness_renewed(self, now_ms: float) -> None:
        """Record a new witness, which no cursor names yet."""
        self._witness_at_ms = now_ms + self._settings.witness_period_ms
        self._witness_used = False

    def advanced(self, named: JournalIdentity, current: JournalIdentity) -> None:
        """Record the commit of a cursor that has advanced, and has the identity `named`."""
        self._witness_used |= named == current

    def rows_read(self) -> None:
        """Record a poll that has found rows or waited for them; the next may follow at once."""
        self._pause_ms = self._settings.first_pause_ms

    def nothing_read(self, now_ms: float) -> None:
        """Record an empty poll, and back off up to the poll interval."""
        pause_ms = min(self._pause_ms, self._settings.poll_interval_ms)
        self.poll_at_ms, self._pause_ms = now_ms + pause_ms, pause_ms * self._settings.poll_growth

    def with_unchecked_range(self, error: OperatorError, cursor: Cursor | None) -> OperatorError:
        """Add the range published since the last topic check: a deleted topic drops it silently."""
        matched = self._matched
        if cursor is None or matched is None:
            return error
        rows = cursor.rows - matched.rows
        counted = count_of(rows, "row was", "rows were")
        return OperatorError(
            f"{error.what}; {counted} published since all topics last matched, from position "
            f"{matched.position} to {cursor.position}",
            error.hint,
            code=error.code,
        )
