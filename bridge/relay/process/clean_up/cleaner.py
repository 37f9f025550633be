"""Deletes or marks the published rows of the outbox table, on its own thread and connection.

A round has three steps (decisions 141 and 170):

1. Find some old rows, and then note the *head*: the current end of the log or the copy table.
2. Wait until every cursor has passed that head.
3. Delete those of the rows for which there is proof that they were published.

The order of step 1 protects a slow committer. Its row may have a low id and an old time, so neither
shows that the relay has read it. But a row that was found was committed before the head.

With a log, the due entries of the queue name the rows. Now and then a round also lists the table:
such a *sweep* finds the backfill and a poller's rows, and counts the rows that stay. With a trigger
there is no queue, and each round is a sweep.

A bundle leaves the queue only after its rows, so a successor finds them again. Two cleaners at once
do no harm. This module runs the steps and reports them; `schedule` decides when, `decisions` which
rows, `queue` reads the entries, and `statements` changes the database.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import Any, Self

from bridge.config import Journal
from bridge.core.clean_up import CleanUpReport, DeletionProof, OldRow
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import Position, has_passed
from bridge.errors import BridgeError
from bridge.journals.ports.outbox_table import REPORT_KEY, OutboxTable, RowRefusedError
from bridge.logs import get_logger
from bridge.relay.process.clean_up.decisions import Listing, RowDecisions
from bridge.relay.process.clean_up.queue import DueEntries, Identity, put_back, search, take_due
from bridge.relay.process.clean_up.schedule import (
    BUSY_ROWS,
    PERIOD_MS,
    POLL_MS,
    RETRY_MS,
    CleanUpSchedule,
)
from bridge.relay.process.clean_up.statements import CleanUpStatements
from bridge.relay.process.purger_thread import PurgerThread
from bridge.relay.shard.runtime import Runtime

__all__ = ["CleanUpSettings", "TableCleaner"]

_log = get_logger("bridge.relay")

_REPORT_MS = 60_000
"""How often a report is stored if only its time has changed."""

_NAMED_ROWS = 10
_UNPROVEN_HINT = (
    "run `bridge verify --write-receipts`, and follow its hint for rows that it reports as "
    "missing. Rows that still stay cannot be proven, as after a repair of the trigger: delete them "
    "yourself once no consumer needs them"
)
_REFUSED_HINT = (
    "only these rows stay, and they are tried again every 10 minutes: change them, the rows that "
    "refer to them, or the constraint or trigger that the error names"
)


@dataclass(frozen=True, slots=True)
class CleanUpSettings:
    """What the clean-up needs of a journal's configuration.

    Attributes:
        age_ms: see ``delete_after_ms``.
        has_queue: the journal is read from a log.
        marks: see ``mark_sent``.
        starts_now: the journal has ``start: now``, so rows without proof are to be expected.
    """

    age_ms: int = 0
    has_queue: bool = False
    marks: bool = False
    starts_now: bool = False

    @classmethod
    def of(cls, journal: Journal) -> Self:
        """Return the settings of a journal that cleans up."""
        age_ms, starts_now = journal.delete_after_ms or 0, journal.start == "now"
        return cls(age_ms, journal.has_clean_up_queue, journal.mark_sent, starts_now)


@dataclass(frozen=True, slots=True)
class _Round:
    """Rows that wait until every cursor has passed `head`."""

    listing: Listing
    due: DueEntries
    head: Position
    listed_at_ms: float
    listing_took_ms: float


class TableCleaner(PurgerThread):
    """Cleans up while this process runs shard 0; see :class:`bridge.relay.shard.ports.Purger`.

    Args:
        open_table: creates the adapter; called again after each failure.
        read_proof: returns the slowest cursor and its proof; None while no row may be deleted.
        observe: receives the report after each step, with the rows that the step has deleted.
        has_backlog: returns whether the process is busy with publishing.
        request_commits: makes this process's idle shards move their cursors.
        require_safe: raises if a deletion could change other rows; called before each round's.
        prepare: called whenever this process begins to clean up.
    """

    def __init__(
        self,
        open_table: Callable[[], OutboxTable],
        read_proof: Callable[[OutboxTable], tuple[Cursor, DeletionProof] | None],
        runtime: Runtime,
        settings: CleanUpSettings,
        observe: Callable[[CleanUpReport, int], None] = lambda _report, _rows: None,
        has_backlog: Callable[[], bool] = lambda: False,
        *,
        request_commits: Callable[[], None] = lambda: None,
        require_safe: Callable[[OutboxTable], None] = lambda _table: None,
        prepare: Callable[[], object] = lambda: None,
    ) -> None:
        super().__init__("bridge-clean-up", runtime)
        self._read_proof = read_proof
        self._require_safe = require_safe
        self._observe = observe
        self._prepare = prepare
        self._has_backlog = has_backlog
        self._settings = settings
        self._log_unproven = _log.info if settings.starts_now else _log.warning
        self._schedule = CleanUpSchedule(
            runtime,
            lambda: self._stopping,
            has_backlog,
            request_commits,
            has_queue=settings.has_queue,
        )
        self._decisions = RowDecisions()
        self._statements = CleanUpStatements(
            open_table, self._schedule, self._note_changed, self._note_refusal, marks=settings.marks
        )
        self._round: _Round | None = None
        self._swept: set[Identity] = set()
        self._refusal: str | None = None
        self._report = CleanUpReport()
        self._stored_report: CleanUpReport | None = None

    def finish(self) -> None:
        """Do nothing: no cursor moves any more, so none would pass a head that is noted now."""

    def step(self) -> float:
        """List rows, or delete the listed ones if that is safe; return the pause in ms."""
        self._schedule.give_way()
        deleted_before = self._report.deleted
        try:
            if self._stored_report is None:
                self._prepare()
                self._load_report()
                deleted_before = self._report.deleted
            self._store_report()  # the last step may have ended with an error
            pause_ms = self._begin_round() if self._round is None else self._continue(self._round)
            self._store_report()
        except BridgeError as e:
            self._disconnect()
            if self._should_warn(e, is_retry=bool(self._report.error)):
                _log.warning("table_not_cleaned", error=e.what, hint=e.hint)
            self._report = replace(self._report, error=e.what, hint=e.hint)
            pause_ms = self._schedule.rest_ms
        self._observe(self._report, self._report.deleted - deleted_before)
        return pause_ms

    def _run(self) -> None:
        while not self._stopping:
            if self._leads:
                self._rest(self.step())
            else:
                self._disconnect()
                self._stored_report = None  # another relay continues the report
                self._wake.get(PERIOD_MS)
        self._disconnect()

    def _rest(self, pause_ms: float) -> None:
        """Pause, but only until a backlog begins: the next step then follows right after it."""
        until_ms, had_backlog = self._schedule.now_ms() + pause_ms, self._has_backlog()
        while self._wake.get(min(POLL_MS, until_ms - self._schedule.now_ms())) is None:
            if self._schedule.now_ms() >= until_ms or (self._has_backlog() and not had_backlog):
                return

    def _disconnect(self) -> None:
        self._round = None
        self._statements.close()

    # --- a round -----------------------------------------------------------------------------

    def _begin_round(self) -> float:
        table, began_ms = self._statements.table, self._schedule.now_ms()
        due = take_due(table, self._swept) if self._settings.has_queue else DueEntries()
        queue_took_ms = self._schedule.now_ms() - began_ms
        queued = [row for row in due.rows if row.is_old]
        if len(due.entries) < BUSY_ROWS and self._schedule.is_sweep_due():
            self._swept = set()
            listing = self._decisions.classify(self._with_old_rows(queued))
        else:
            listing = Listing(queued, is_complete=False, is_sweep=False)
        listed_at_ms = self._schedule.now_ms()
        took_ms = listed_at_ms - began_ms
        # Beside a queue, a sweep has its own pause, and must not delay the queue's next round.
        self._schedule.listed(queue_took_ms if self._settings.has_queue else took_ms)
        if listing.is_empty:
            self._put_back(due, set())
            return self._end_round(listing, due, took_ms, has_changed=False)
        self._round = _Round(listing, due, table.head(listing.candidates), listed_at_ms, took_ms)
        return self._schedule.pause_for_cursors(len(listing.candidates), listed_at_ms)

    def _with_old_rows(self, queued: Sequence[OldRow]) -> Iterable[OldRow]:
        """Return the rows of the queue, followed by the other old rows of the table."""
        listed = self._statements.table.old_rows(self._decisions.listing_limit)
        locations = {row.location for row in queued}
        return chain(queued, (row for row in listed if row.location not in locations))

    def _continue(self, round_: _Round) -> float:
        found = self._read_proof(self._statements.table)
        if found is None:
            return PERIOD_MS
        slowest, self._decisions.proof = found
        listing = round_.listing
        if not has_passed(slowest.position, round_.head):
            return self._schedule.pause_for_cursors(len(listing.candidates), round_.listed_at_ms)

        rows, without_proof = self._decisions.split_by_proof(listing)
        began_ms = self._schedule.now_ms()
        if without_proof and self._settings.has_queue:
            if rows and not listing.is_complete:  # a later sweep spares the search for these
                listing.kept["unproven"] += len(without_proof)
                without_proof = []
            elif self._is_queued(round_.head):
                table, is_settled = self._statements.table, self._decisions.is_settled
                without_proof = search(table, without_proof, is_settled)
            else:
                return PERIOD_MS
        self._round = None
        took_ms = round_.listing_took_ms + self._schedule.now_ms() - began_ms
        has_changed = self._change(round_, [*rows, *without_proof])
        return self._end_round(listing, round_.due, took_ms, has_changed=has_changed)

    def _is_queued(self, head: Position) -> bool:
        """Return whether no entry of a row before the head is still to be written."""
        queued = self._statements.table.queued_position()
        return queued is None or has_passed(queued.position, head)

    def _change(self, round_: _Round, rows: Sequence[OldRow]) -> bool:
        """Delete or mark the rows that have proof; return whether there were any."""
        listing, report_before = round_.listing, self._report
        proven, unproven = self._decisions.decide(listing, rows)
        if proven and not self._settings.marks:
            self._require_safe(self._statements.table)
        done, kept = self._statements.change(proven)
        listing.kept.update(kept)
        if listing.is_sweep:
            self._warn_of_unproven(unproven)
        if listing.is_sweep and self._settings.has_queue:
            removed = {(row.key, row.tags) for row in proven if row.location in done}
            self._swept = removed - round_.due.entries.keys()

        # In this order, a failure in between leaves only numbers without a row. In the other, it
        # would leave rows that can never be proven.
        self._put_back(round_.due, done)
        if self._settings.has_queue:
            self._statements.unlist(rows, done)
        before, now = report_before, self._report
        return (now.deleted, now.marked) != (before.deleted, before.marked)

    def _put_back(self, due: DueEntries, done: Collection[tuple[Any, ...]]) -> None:
        if due.bundles:
            retry_time_ms = self._runtime.wall_ms() + int(RETRY_MS) - self._settings.age_ms
            put_back(self._statements.table, due, done, retry_time_ms)

    def _end_round(
        self, listing: Listing, due: DueEntries, took_ms: float, *, has_changed: bool
    ) -> float:
        """Report the round, and return the pause after it."""
        self._report_round(listing)
        if listing.is_sweep:
            limit_before = self._decisions.listing_limit
            self._decisions.make_room_for(listing.kept)
            can_find_more = has_changed or self._decisions.listing_limit > limit_before
            self._schedule.is_behind = not listing.is_complete and can_find_more
            self._schedule.swept(took_ms, has_kept_rows=bool(listing.kept))
        else:
            self._schedule.is_behind = len(due.entries) >= BUSY_ROWS
            if listing.kept:
                self._schedule.sweep_soon()
        if self._schedule.is_behind:
            return 0.0
        if self._schedule.is_retry_due():
            self._decisions.refused.clear()
        return self._schedule.rest_ms

    # --- the report --------------------------------------------------------------------------

    def _note_changed(self, rows: int) -> None:
        if self._settings.marks:
            self._report = replace(self._report, marked=self._report.marked + rows)
        else:
            self._report = replace(self._report, deleted=self._report.deleted + rows)
        _log.debug("table_cleaned", rows=rows)

    def _note_refusal(self, row: OldRow, error: RowRefusedError) -> None:
        if not self._decisions.refused:
            self._schedule.retry_later()
        self._decisions.refused.add(row.location)
        self._refusal = f"{error.what} (event id {row.event_id})"
        if self._log_limiter.due(_REFUSED_HINT):
            _log.warning("table_not_cleaned", error=self._refusal, hint=_REFUSED_HINT)

    def _warn_of_unproven(self, rows: Sequence[OldRow]) -> None:
        if rows and self._log_limiter.due(_UNPROVEN_HINT):
            first = [row.event_id for row in rows[:_NAMED_ROWS]]
            self._log_unproven("unread_rows_kept", rows=len(rows), first=first, hint=_UNPROVEN_HINT)

    def _report_round(self, listing: Listing) -> None:
        report = replace(
            self._report, succeeded_at_ms=self._runtime.wall_ms(), error=None, hint=None
        )
        if listing.is_complete:  # else it has counted only a part of the rows that stay
            report = replace(report, kept=dict(listing.kept))
        if listing.kept["refused"] or (report.kept.get("refused") and self._refusal):
            report = replace(report, error=self._refusal, hint=_REFUSED_HINT)
        self._report = report

    def _load_report(self) -> None:
        stored = self._statements.table.stored(REPORT_KEY)
        self._report = self._stored_report = CleanUpReport.parse(stored)

    def _store_report(self) -> None:
        report, stored = self._report, self._stored_report or CleanUpReport()
        has_changed = replace(stored, succeeded_at_ms=report.succeeded_at_ms) != report
        age_ms = (report.succeeded_at_ms or 0) - (stored.succeeded_at_ms or 0)
        if has_changed or age_ms >= _REPORT_MS:
            self._statements.table.store(REPORT_KEY, report.text)
            self._stored_report = report
