"""Deletes published rows from the application's outbox table, on its own thread and connection.

A round has three steps (decisions 141 and 142):

1. List some old rows, and then note the *head*: the current end of the log or the copy table.
2. Wait until every cursor has passed that head.
3. Delete the listed rows for which there is proof that they were published.

The order of step 1 protects a slow committer. Its row may have a low id and an old time, so neither
shows that the relay has read it. But a row that the listing saw was committed before the head.

Nothing about a round is stored, so a successor lists the rows again. Two cleaners at once do no
harm. This module runs the steps and reports them; `schedule` decides when, `decisions` which rows,
and `statements` changes the database.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from bridge.core.clean_up import CleanUpReport, DeletionProof, KeptBecause, OldRow
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import Position, has_passed
from bridge.errors import BridgeError
from bridge.journals.ports.outbox_table import REPORT_KEY, OutboxTable, RowRefusedError
from bridge.logs import get_logger
from bridge.relay.process.clean_up.decisions import Listing, RowDecisions
from bridge.relay.process.clean_up.schedule import PERIOD_MS, CleanUpSchedule
from bridge.relay.process.clean_up.statements import CleanUpStatements
from bridge.relay.process.purger_thread import PurgerThread
from bridge.relay.shard.runtime import Runtime

__all__ = ["TableCleaner"]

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
    "only these rows stay, and they are tried again every 10 minutes: remove what refers to them"
)


@dataclass(frozen=True, slots=True)
class _Round:
    """Listed rows that wait until every cursor has passed `head`."""

    listing: Listing
    head: Position
    listed_at_ms: float


class TableCleaner(PurgerThread):
    """Cleans up while this process runs shard 0; see :class:`bridge.relay.shard.ports.Purger`.

    Args:
        open_table: creates the adapter; called again after each failure.
        read_proof: returns the slowest cursor and its proof; None while no row may be deleted.
        observe: receives the report after each step, with the rows that the step has deleted.
        has_backlog: returns whether the process is busy with publishing.
        starts_now: the journal has ``start: now``, so rows without proof are to be expected.
        request_commits: makes this process's idle shards move their cursors.
        require_safe: raises if a deletion could change other rows; called before each round's.
    """

    def __init__(
        self,
        open_table: Callable[[], OutboxTable],
        read_proof: Callable[[OutboxTable], tuple[Cursor, DeletionProof] | None],
        runtime: Runtime,
        observe: Callable[[CleanUpReport, int], None] = lambda _report, _rows: None,
        has_backlog: Callable[[], bool] = lambda: False,
        *,
        starts_now: bool = False,
        request_commits: Callable[[], None] = lambda: None,
        require_safe: Callable[[OutboxTable], None] = lambda _table: None,
    ) -> None:
        super().__init__("bridge-clean-up", runtime)
        self._read_proof = read_proof
        self._require_safe = require_safe
        self._observe = observe
        self._log_unproven = _log.info if starts_now else _log.warning
        self._schedule = CleanUpSchedule(
            runtime, lambda: self._stopping, has_backlog, request_commits
        )
        self._decisions = RowDecisions()
        self._statements = CleanUpStatements(
            open_table, self._schedule, self._note_deleted, self._note_refusal
        )
        self._round: _Round | None = None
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
                self._wake.get(self.step())
            else:
                self._disconnect()
                self._stored_report = None  # another relay continues the report
                self._wake.get(PERIOD_MS)
        self._disconnect()

    def _disconnect(self) -> None:
        self._round = None
        self._statements.close()

    # --- a round -----------------------------------------------------------------------------

    def _begin_round(self) -> float:
        table = self._statements.table
        self._statements.split_due_bundles()
        began_ms = self._schedule.now_ms()
        listing = self._decisions.classify(table.old_rows(self._decisions.listing_limit))
        listed_at_ms = self._schedule.listed(began_ms)
        if listing.is_empty and not self._schedule.are_orphans_due():
            return self._end_round(listing, has_deleted=False)
        self._round = _Round(listing, table.head(listing.candidates), listed_at_ms)
        return self._schedule.pause_for_cursors(len(listing.candidates), listed_at_ms)

    def _continue(self, round_: _Round) -> float:
        found = self._read_proof(self._statements.table)
        if found is None:
            return PERIOD_MS
        slowest, proof = found
        self._decisions.proof = proof
        if not has_passed(slowest.position, round_.head):
            rows = len(round_.listing.candidates)
            return self._schedule.pause_for_cursors(rows, round_.listed_at_ms)
        self._round = None
        return self._delete(round_.listing, proof)

    def _delete(self, listing: Listing, proof: DeletionProof) -> float:
        # The reader may have stored receipts while the rows waited.
        self._statements.split_due_bundles()
        rows, without_proof = self._decisions.split_by_proof(listing)
        rows += self._statements.with_receipts(without_proof)
        if self._stopping:
            return 0.0

        deletable, unproven = self._decisions.decide(listing, rows)
        if deletable:
            self._require_safe(self._statements.table)
        deleted_before = self._report.deleted
        listing.kept.update(self._statements.delete(deletable))
        self._warn_of_unproven(unproven)
        self._statements.delete_orphans(proof.passed)
        return self._end_round(listing, has_deleted=self._report.deleted > deleted_before)

    def _end_round(self, listing: Listing, *, has_deleted: bool) -> float:
        """Report the round, and return the pause after it."""
        self._report_round(listing.kept, is_complete=listing.is_complete)
        limit_before = self._decisions.listing_limit
        self._decisions.make_room_for(listing.kept)
        can_find_more = has_deleted or self._decisions.listing_limit > limit_before
        self._schedule.is_behind = not listing.is_complete and can_find_more
        if self._schedule.is_behind:
            return 0.0
        if self._schedule.is_retry_due():
            self._decisions.refused.clear()
        return self._schedule.rest_ms

    # --- the report --------------------------------------------------------------------------

    def _note_deleted(self, rows: int) -> None:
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

    def _report_round(self, kept: Counter[KeptBecause], *, is_complete: bool) -> None:
        report = replace(
            self._report, succeeded_at_ms=self._runtime.wall_ms(), error=None, hint=None
        )
        if is_complete:  # else it has counted only a part of the rows that stay
            report = replace(report, kept=dict(kept))
        if kept["refused"]:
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
