"""The reader for the `gaps` ordering: the position is the highest id and the missing ids below it.

Each page is one statement that selects the rows above the highest id, and the missing rows that
have appeared. So a row is published when it becomes visible, and no row waits for another.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from bridge.core.gaps import (
    MANY_MISSING,
    MAX_MISSING,
    GapExpiry,
    late_rows,
    never_allocated,
    rows_within_gap_limit,
)
from bridge.core.model.columns import Rows
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.positions import GapsPosition, Position
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError
from bridge.journals.gaps.database import GapsDatabase, ProbesRows, TransactionHorizon
from bridge.journals.ports.journal import RECENT_EVENTS, LivePage, PageLimits
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.restores.id_reuse import IdReuseDetector
from bridge.journals.shared.restores.witness import REANCHOR

__all__ = ["GapsJournal"]

HORIZON_PERIOD_MS = 100.0
"""Pause between two checks of the transaction horizon. No row waits for the result."""

RECHECK_PERIOD_MS = 10_000.0
"""How often expired gaps are read again, and the table is checked for id reuse."""


class GapsJournal:
    """A `JournalReader` over any `GapsDatabase`.

    Args:
        start: ``beginning`` or ``now``: where to start without a cursor.
        clock_ms: a monotonic clock.
    """

    def __init__(
        self,
        database: GapsDatabase,
        limits: PageLimits,
        start: str = "beginning",
        clock_ms: Callable[[], float] = lambda: time.monotonic() * 1_000,
    ) -> None:
        self._database = database
        self._has_rows = database.has_rows if isinstance(database, ProbesRows) else None
        self._limits = limits
        self._start = start
        self._clock_ms = clock_ms
        self._expiry = GapExpiry(HORIZON_PERIOD_MS)
        self._horizon: TransactionHorizon | None = None
        self._recheck_at_ms = 0.0
        self._id_reuse: IdReuseDetector | None = None
        self._log: str | None = None  # includes every row that was returned

    def attach(self, cursor: Cursor | None) -> Attached:
        self.close()
        self._database.connect()
        identity = self._database.establish(cursor)
        self._log = identity.log
        self._expiry, self._horizon = GapExpiry(HORIZON_PERIOD_MS), None
        self._recheck_at_ms = self._clock_ms()
        position = self._first_position() if cursor is None else cursor.position
        recent: Sequence[RowKey] = ()
        begun = False
        if isinstance(position, GapsPosition):
            self._require_not_reset(position)
            left_out = position.left_out(position.highest)
            recent = self._database.recent(position.highest, left_out, RECENT_EVENTS)
            begun = cursor is not None and position.highest > 0
        id_reuse = IdReuseDetector(self._database.display_name, self._database, begun=begun)
        id_reuse.check()
        self._id_reuse = id_reuse
        return Attached(replace(identity, log=self._log), position, recent)

    def read(self, position: Position, *, settle: bool) -> Page:  # noqa: ARG002
        """`settle` needs no work: an empty page keeps the highest id of an earlier, durable row."""
        self._require_attached()
        if not isinstance(position, GapsPosition):
            raise wrong_ordering(self._database.display_name, position)
        wanted = position.missing | self._expired_to_recheck(position)
        rows, more = self._database.read(position.highest, wanted, self._limits)
        if rows:
            self._log = self._database.make_durable()
        return self._page(position, rows, more)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        self._require_attached()
        return self._database.read_entity(persistence_id, first, last, self._limits)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        self._require_attached().renew()
        return self._database.renew_witness(committed)

    def interrupt(self) -> None:
        self._database.interrupt()

    def close(self) -> None:
        self._id_reuse = None
        self._database.close()

    def _page(self, position: GapsPosition, rows: Sequence[JournalRow], more: bool) -> Page:
        ids = [int(place[0]) for place in Rows.of(rows).places]
        count = rows_within_gap_limit(position, ids)
        end = position.after_ids(ids[:count])
        not_there = end.missing - IdRanges.of(ids[count:])
        end = end.without(self._expiry.read(not_there, ids[-1] if more else None))
        if len(end.missing.ranges) > MANY_MISSING:
            end = end.without(never_allocated(end.missing, self._database.increment()))
        self._check_horizon()
        return LivePage(
            rows[:count],
            replace(position, page_end=end),
            end,
            drained=not more and count == len(ids),
            late=late_rows(position, rows[:count]),
            stalled=self._stalled(position) if ids and not count else None,
            log=self._log,
            probe=self._has_rows and partial(self._has_rows, end.highest, end.missing),
        )

    def _stalled(self, position: GapsPosition) -> str:
        return (
            f"journal {self._database.display_name}: rows after id {position.highest} wait, "
            f"because they would leave more than {MAX_MISSING} ranges of ids missing; `bridge "
            "status` names the transactions that may hold them, if the database shows them"
        )

    def _check_horizon(self) -> None:
        """Capture or check the horizon. After the read, so that later writers get higher ids."""
        now_ms = self._clock_ms()
        if self._expiry.wants_horizon(now_ms):
            self._horizon = self._database.take_fence()
            if self._horizon is None:
                self._expiry.horizon_pending(now_ms)
                return
            self._expiry.horizon_taken(now_ms)
        if self._horizon is not None and self._expiry.wants_horizon_check(now_ms):
            if self._horizon.has_passed():
                self._expiry.horizon_passed(now_ms)
            else:
                self._expiry.horizon_pending(now_ms)

    def _expired_to_recheck(self, position: GapsPosition) -> IdRanges:
        now_ms = self._clock_ms()
        if now_ms < self._recheck_at_ms:
            return NO_IDS
        self._recheck_at_ms = now_ms + RECHECK_PERIOD_MS
        self._require_not_reset(position)
        self._require_attached().check()
        return position.retired

    def _first_position(self) -> GapsPosition:
        if self._start != "now":
            return GapsPosition(0)
        highest = self._database.highest() or 0
        gaps = sorted(self._database.newest_gaps(highest, MAX_MISSING // 2))
        self._log = self._database.make_durable()
        if gaps and gaps[-1][1] == highest:
            # Ids after the last row may not survive a restart: MariaDB allocates them again.
            highest = gaps.pop()[0] - 1
        return GapsPosition(highest, IdRanges(tuple(gaps)))

    def _require_not_reset(self, position: GapsPosition) -> None:
        """Refuse ids that have restarted: they would be below the cursor, and never be read."""
        highest = self._database.highest()
        if highest is not None and highest < position.highest:
            raise OperatorError(
                f"journal {self._database.display_name}: its ids go up to {highest}, but the "
                f"cursor is after id {position.highest}",
                "the table was recreated, its sequence was reset, or the database was restored; "
                f"{REANCHOR}",
                code="ids-reused",
            )

    def _require_attached(self) -> IdReuseDetector:
        if self._id_reuse is None:
            raise not_connected(self._database.display_name)
        return self._id_reuse
