"""Any journal with the `gaps` ordering: the position is the highest id and what is missing below.

Each page is one statement: rows above the highest id, and those that were missing and are there
now. So a row is published when it becomes visible, whatever its id, and nobody waits for anybody.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from bridge.core.gaps import (
    MANY_MISSING,
    MAX_MISSING,
    GapExpiry,
    late_rows,
    never_allocated,
    rows_within_gap_limit,
)
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.positions import GapsPosition, Position
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError
from bridge.journals.gaps.database import GapsDatabase, TransactionHorizon
from bridge.journals.ports.journal import RECENT_EVENTS, PageLimits
from bridge.journals.shared.id_reuse import IdReuseDetector
from bridge.journals.shared.witness import REANCHOR
from bridge.journals.shared.wrong_ordering import wrong_ordering

__all__ = ["GapsJournal"]

HORIZON_PERIOD_MS = 100.0
"""Pause between two questions about who may hold a missing id. No row waits for the answer."""

RETIRED_PERIOD_MS = 10_000.0
"""How often ids that were given up are looked for again, and the journal's numbering is checked."""


class GapsJournal:
    """See :class:`bridge.journals.ports.journal.JournalReader`.

    Args:
        database: where the rows are.
        limits: bounds of a page.
        start: ``beginning`` or ``now``: where to begin without a cursor.
        clock_ms: a clock that does not jump.
    """

    def __init__(
        self,
        database: GapsDatabase,
        limits: PageLimits,
        start: str = "beginning",
        clock_ms: Callable[[], float] = lambda: time.monotonic() * 1_000,
    ) -> None:
        self._database = database
        self._limits = limits
        self._start = start
        self._clock_ms = clock_ms
        self._retirement = GapExpiry(HORIZON_PERIOD_MS)
        self._fence: TransactionHorizon | None = None
        self._look_back_at_ms = 0.0
        self._numbering: IdReuseDetector | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        """See the protocol."""
        self.close()
        self._database.connect()
        identity = self._database.establish(cursor)
        self._retirement, self._fence = GapExpiry(HORIZON_PERIOD_MS), None
        self._look_back_at_ms = self._clock_ms()
        position = self._first_position() if cursor is None else cursor.position
        recent: Sequence[RowKey] = ()
        begun = False
        if isinstance(position, GapsPosition):
            self._require_not_reset(position)
            left_out = position.left_out(position.highest)
            recent = self._database.recent(position.highest, left_out, RECENT_EVENTS)
            begun = cursor is not None and position.highest > 0
        numbering = IdReuseDetector(self._database.shown, self._database, begun=begun)
        numbering.check()
        self._numbering = numbering
        return Attached(identity, position, recent)

    def read(self, position: Position, *, settle: bool) -> Page:  # noqa: ARG002
        """See the protocol.

        Settling costs nothing: without rows the highest id stays that of a row delivered before.
        """
        self._require_attached()
        if not isinstance(position, GapsPosition):
            raise wrong_ordering(self._database.shown, position)
        wanted = position.missing | self._retired_to_look_at(position)
        rows, more = self._database.read(position.highest, wanted, self._limits)
        if rows:
            self._database.make_durable()
        return self._page(position, rows, more)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        """See the protocol."""
        self._require_attached()
        return self._database.read_entity(persistence_id, first, last, self._limits)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        """See the protocol."""
        self._require_attached().renew()
        return self._database.renew_witness(committed)

    def interrupt(self) -> None:
        """See the protocol."""
        self._database.interrupt()

    def close(self) -> None:
        """See the protocol."""
        self._numbering = None
        self._database.close()

    # --- a page ----------------------------------------------------------------------------

    def _page(self, position: GapsPosition, rows: list[JournalRow], more: bool) -> Page:
        ids = [int(row.place[0]) for row in rows]
        count = rows_within_gap_limit(position, ids)
        end = position.having_taken(ids[:count])
        not_there = end.missing - IdRanges.of(ids[count:])
        end = end.without(self._retirement.read(not_there, ids[-1] if more else None))
        if len(end.missing.ranges) > MANY_MISSING:
            end = end.without(never_allocated(end.missing, self._database.increment()))
        self._ask_fence()
        return Page(
            rows[:count],
            replace(position, page_end=end),
            end,
            drained=not more and count == len(ids),
            late=late_rows(position, rows[:count]),
            stalled=self._stalled(position) if ids and not count else None,
        )

    def _stalled(self, position: GapsPosition) -> str:
        return (
            f"journal {self._database.shown}: rows behind id {position.highest} wait, for they "
            f"would leave more than {MAX_MISSING} ranges of ids missing; `bridge status` names the "
            "transactions that may hold them, where the database tells"
        )

    def _ask_fence(self) -> None:
        """Take or ask the fence, after the read: whoever slips in now took an id that is higher."""
        now_ms = self._clock_ms()
        if self._retirement.wants_horizon(now_ms):
            self._fence = self._database.take_fence()
            if self._fence is None:
                self._retirement.horizon_pending(now_ms)
                return
            self._retirement.horizon_taken(now_ms)
        if self._fence is not None and self._retirement.wants_horizon_check(now_ms):
            if self._fence.has_passed():
                self._retirement.horizon_passed(now_ms)
            else:
                self._retirement.horizon_pending(now_ms)

    # --- looking back ----------------------------------------------------------------------

    def _retired_to_look_at(self, position: GapsPosition) -> IdRanges:
        now_ms = self._clock_ms()
        if now_ms < self._look_back_at_ms:
            return NO_IDS
        self._look_back_at_ms = now_ms + RETIRED_PERIOD_MS
        self._require_not_reset(position)
        self._require_attached().check()
        return position.retired

    def _first_position(self) -> GapsPosition:
        if self._start != "now":
            return GapsPosition(0)
        highest = self._database.highest() or 0
        gaps = sorted(self._database.newest_gaps(highest, MAX_MISSING // 2))
        self._database.make_durable()
        if gaps and gaps[-1][1] == highest:
            # Ids behind the last row need not outlive a restart: MariaDB hands them out again.
            highest = gaps.pop()[0] - 1
        return GapsPosition(highest, IdRanges(tuple(gaps)))

    def _require_not_reset(self, position: GapsPosition) -> None:
        """Ids that begin anew would be below the cursor, and never read."""
        highest = self._database.highest()
        if highest is not None and highest < position.highest:
            raise OperatorError(
                f"journal {self._database.shown}: its ids go up to {highest}, the cursor stands "
                f"behind {position.highest}",
                "the table was made anew, its numbering was reset, or the database was restored; "
                f"{REANCHOR}",
                code="ids-reused",
            )

    def _require_attached(self) -> IdReuseDetector:
        if self._numbering is None:
            raise not_connected(self._database.shown)
        return self._numbering
