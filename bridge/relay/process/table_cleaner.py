"""Deletes published rows from the application's outbox table, on its own thread and connection.

It lists some rows, notes the journal's head, and waits until every cursor has passed that head.
Then it deletes the rows for which `bridge.core.clean_up` finds proof. A successor lists the rows
again. Two cleaners at once do no harm.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

from bridge.core.clean_up import CleanUpReport, DeletionProof, KeptBecause, OldRow
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import Position, has_passed
from bridge.errors import BridgeError
from bridge.journals.ports.outbox_table import REPORT_KEY, OutboxTable, RowRefusedError
from bridge.logs import get_logger
from bridge.relay.process.purger_thread import PurgerThread
from bridge.relay.shard.runtime import Runtime

__all__ = ["TableCleaner"]

_log = get_logger("bridge.relay")

LISTED_ROWS = 50_000
DELETED_ROWS = 500
"""Rows of one transaction, which then takes some milliseconds."""

PERIOD_MS = 5_000.0
"""The least pause before the next listing, unless the last was full."""

POLL_MS = 1_000.0
"""How often the cursors are read while listed rows wait for them."""

GIVE_WAY_MS = 60_000.0
"""How long it rests during a backlog. If that lasts longer, the table must not grow unchecked."""

_HURRIED_ROWS = 10_000
"""A listing of so many rows asks idle shards to commit."""

_HURRIED_POLL_MS = 100.0
_BACKLOG_POLL_MS = 100.0
_SPLIT_PAUSE_MS = 10.0

RETRY_MS = 600_000.0
"""How long a row that the database has refused is left alone."""

ORPHANS_PERIOD_MS = 3_600_000.0
"""How often to delete the receipts of rows that the application has deleted or changed."""

_RECEIPTS = 5_000
"""Receipts that are deleted at once. No writer waits for those."""

_ORPHANS = 200_000

_SCAN_PAUSE = 10
"""Without an index a listing scans the table, so the pause after it is so many times as long."""

_SEARCH_PAUSE = 100
"""The same for a search of all bundles."""

_REPORT_MS = 60_000
"""How often a report is stored if only its time has changed."""

_NAMED_ROWS = 10
_UNPROVEN_HINT = (
    "run `bridge verify --write-receipts`, and follow its hint for rows that it reports as "
    "missing. Rows that still stay cannot be proven, as after a repair of the trigger: delete them "
    "yourself once no consumer needs them"
)
_REFUSED_HINT = (
    "only these rows stay, and they are tried again every 10 minutes: remove what refers to them, "
    "or give the foreign key an ON DELETE action"
)

T = TypeVar("T")


@dataclass(slots=True)
class _Listing:
    """One pass over the old rows, sorted by the previous round's proof.

    Attributes:
        unproven: may only lack the receipts that a reader has yet to write.
        kept: counts the rows that are in neither list.
        is_complete: it has every old row that may be deleted.
    """

    proven: list[OldRow] = field(default_factory=list)
    unproven: list[OldRow] = field(default_factory=list)
    kept: Counter[KeptBecause] = field(default_factory=Counter)
    is_complete: bool = True
    ended_ms: float = 0.0


class TableCleaner(PurgerThread):
    """Cleans up while this process runs shard 0; see :class:`bridge.relay.shard.ports.Purger`.

    Args:
        open_table: creates the adapter; called again after each failure.
        read_proof: returns the slowest cursor and its proof; None while no row may be deleted.
        observe: receives the report after each step, with the rows that the step has deleted.
        has_backlog: returns whether the process is busy with publishing.
        starts_now: the journal has ``start: now``, so rows without proof are to be expected.
        request_commits: makes this process's idle shards move their cursors.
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
    ) -> None:
        super().__init__("bridge-clean-up", runtime)
        self._open = open_table
        self._read_proof = read_proof
        self._observe = observe
        self._has_backlog = has_backlog
        self._request_commits = request_commits
        self._rested_ms = 0.0
        self._log_unproven = _log.info if starts_now else _log.warning
        self._table: OutboxTable | None = None
        self._waiting: tuple[_Listing, Position] | None = None
        self._proof: DeletionProof | None = None
        self._limit = LISTED_ROWS
        # Without its tombstone's row, an older row that stays would look like its key's state.
        self._keeps_tombstones = True
        self._scan_ms = 0.0
        self._is_behind = False  # the last round has left rows to the next
        self._spent: list[str] = []  # the keys of deleted rows, whose receipts can go
        self._refused: set[tuple[Any, ...]] = set()
        self._refusal: str | None = None
        self._retry_due_ms = self._orphans_due_ms = self._search_due_ms = 0.0
        self._orphans_up_to: int | None = None
        self._report = CleanUpReport()
        self._stored: CleanUpReport | None = None

    def finish(self) -> None:
        """Do nothing: no cursor moves any more, so none would pass a head that is noted now."""

    def step(self) -> float:
        """List rows, or delete the listed ones if that is safe; return the pause in ms."""
        self._give_way()
        deleted = self._report.deleted
        try:
            self._table = table = self._table or self._open()
            if self._stored is None:
                self._report = self._stored = CleanUpReport.parse(table.stored(REPORT_KEY))
                deleted = self._report.deleted
            self._store_report(table)  # the last step may have ended with an error
            if self._waiting is None:
                pause_ms = self._list(table)
            else:
                pause_ms = self._delete_if_passed(table, *self._waiting)
            self._store_report(table)
        except BridgeError as e:
            self._drop()
            if self._should_warn(e, is_retry=bool(self._report.error)):
                _log.warning("table_not_cleaned", error=e.what, hint=e.hint)
            self._report = replace(self._report, error=e.what, hint=e.hint)
            pause_ms = self._rest_ms
        self._observe(self._report, self._report.deleted - deleted)
        return pause_ms

    def _run(self) -> None:
        while not self._stopping:
            if self._leads:
                self._wake.get(self.step())
            else:
                self._drop()
                self._stored = None  # another relay continues the report
                self._wake.get(PERIOD_MS)
        self._drop()

    @property
    def _rest_ms(self) -> float:
        return max(PERIOD_MS, _SCAN_PAUSE * self._scan_ms)

    def _list(self, table: OutboxTable) -> float:
        self._split_bundles(table)
        began_ms, listing, count = self._runtime.clock_ms(), _Listing(), 0
        for row in table.old_rows(self._limit):
            count += 1
            why = self._why_kept(row)
            rows = listing.proven if why is None else listing.unproven
            if why in (None, "unproven") and len(rows) < LISTED_ROWS:
                rows.append(row)
            elif why is None:
                listing.is_complete = False
            else:
                listing.kept[why] += 1
        listing.is_complete &= count < self._limit
        listing.ended_ms = self._runtime.clock_ms()
        self._scan_ms = listing.ended_ms - began_ms
        if not count and self._runtime.clock_ms() < self._orphans_due_ms:
            return self._succeed(listing, has_deleted=False)
        self._waiting = listing, table.head([*listing.proven, *listing.unproven])
        return self._pause_for_cursors(listing)

    def _pause_for_cursors(self, listing: _Listing) -> float:
        """An idle shard commits only every 10 s, which is too slow for the rows of a backlog."""
        if len(listing.proven) + len(listing.unproven) < _HURRIED_ROWS and not self._is_behind:
            return POLL_MS
        self._request_commits()
        waited_ms = self._runtime.clock_ms() - listing.ended_ms  # a shard may be paused
        return min(POLL_MS, max(_HURRIED_POLL_MS, waited_ms / 10))

    def _why_kept(self, row: OldRow) -> KeptBecause | None:
        why = self._proof.why_kept(row) if self._proof else "unproven"
        if why is None and row.has_null_payload and self._keeps_tombstones:
            why = "tombstone" if self._proof and self._proof.has_tombstones else None
        return "refused" if why is None and row.location in self._refused else why

    def _delete_if_passed(self, table: OutboxTable, listing: _Listing, head: Position) -> float:
        if (found := self._read_proof(table)) is None:
            return PERIOD_MS
        cursor, self._proof = found
        if not has_passed(cursor.position, head):
            return self._pause_for_cursors(listing)
        self._split_bundles(table)
        self._waiting = None
        judged, lacking = [*listing.proven], list[OldRow]()
        for row in listing.unproven:
            (lacking if self._why_kept(row) else judged).append(row)
        judged += self._with_receipts(table, lacking)
        if self._stopping:
            return 0.0
        if listing.is_complete and self._proof.has_tombstones:
            reasons = {*listing.kept, *map(self._why_kept, judged)}
            self._keeps_tombstones = not reasons.isdisjoint(("unproven", "refused"))
        verdicts = [(self._why_kept(row), row) for row in judged]
        listing.kept.update(why for why, _ in verdicts if why)
        deleted = self._report.deleted
        for rows in self._batches([row for why, row in verdicts if why is None]):
            listing.kept.update(self._delete(table, rows))
        self._delete_spent(table)
        self._report_unproven([row for why, row in verdicts if why == "unproven"])
        self._delete_orphans(table, self._proof)
        return self._succeed(listing, has_deleted=self._report.deleted > deleted)

    def _split_bundles(self, table: OutboxTable) -> None:
        while not self._stopping and table.split_bundles():
            self._runtime.pause(_SPLIT_PAUSE_MS)
            self._give_way()

    def _with_receipts(self, table: OutboxTable, rows: Sequence[OldRow]) -> list[OldRow]:
        """Look the rows up again.

        A row whose time was changed after the insert is due before its bundle. So the other bundles
        are searched for rows without a receipt, but only for a small share of the time.
        """
        found = [row for some in self._batches(rows) for row in table.with_receipts(some)]
        keys = {row.key for row in found if not row.numbers}
        if not keys or (began_ms := self._runtime.clock_ms()) < self._search_due_ms:
            return found
        has_split = False
        for was_split in table.search_bundles(keys):
            has_split |= was_split
            if self._stopping:
                break
        took_ms = self._runtime.clock_ms() - began_ms
        self._search_due_ms = began_ms + (1 + _SEARCH_PAUSE) * took_ms
        if has_split:
            return [row for some in self._batches(found) for row in table.with_receipts(some)]
        return found

    def _delete(self, table: OutboxTable, rows: Sequence[OldRow]) -> list[KeptBecause]:
        """Delete rows, and return why each of the others stays.

        If one is refused or locked, the rows are halved until it is alone.
        """
        try:
            count = table.delete(rows)
        except RowRefusedError as e:
            if len(rows) == 1:
                self._note_refusal(rows[0], e)
                return ["refused"]
            count = None
        if count is None:
            if (half := len(rows) // 2) and not self._stopping:
                return self._delete(table, rows[:half]) + self._delete(table, rows[half:])
            return ["locked"]
        self._report = replace(self._report, deleted=self._report.deleted + count)
        _log.debug("table_cleaned", rows=count)
        # Several receipts may be those of several rows. They become orphans after the last one.
        keys = [row.key for row in rows if len(row.numbers) == 1]
        if count == len(rows):  # else some of them are still needed
            self._spent += keys
        return []

    def _delete_spent(self, table: OutboxTable) -> None:
        keys, self._spent = sorted(self._spent), []
        for first in range(0, len(keys), _RECEIPTS):
            table.delete_receipts(keys[first : first + _RECEIPTS])

    def _note_refusal(self, row: OldRow, error: RowRefusedError) -> None:
        if not self._refused:
            self._retry_due_ms = self._runtime.clock_ms() + RETRY_MS
        self._refused.add(row.location)
        self._refusal = f"{error.what} (event id {row.event_id})"
        if self._log_limiter.due(_REFUSED_HINT):
            _log.warning("table_not_cleaned", error=self._refusal, hint=_REFUSED_HINT)

    def _succeed(self, listing: _Listing, *, has_deleted: bool) -> float:
        """End a round, and return the pause after it."""
        kept, limit = listing.kept, self._limit
        self._limit = LISTED_ROWS + 2 * kept.total()  # kept rows must not fill the next listing
        self._report = replace(
            self._report,
            kept=dict(kept) if listing.is_complete else self._report.kept,
            succeeded_at_ms=self._runtime.wall_ms(),
            error=self._refusal if kept["refused"] else None,
            hint=_REFUSED_HINT if kept["refused"] else None,
        )
        self._is_behind = not listing.is_complete and (has_deleted or self._limit > limit)
        if self._is_behind:
            return 0.0
        if self._runtime.clock_ms() >= self._retry_due_ms:
            self._refused.clear()
        return self._rest_ms

    def _report_unproven(self, rows: Sequence[OldRow]) -> None:
        if rows and self._log_limiter.due(_UNPROVEN_HINT):
            first = [row.event_id for row in rows[:_NAMED_ROWS]]
            self._log_unproven("unread_rows_kept", rows=len(rows), first=first, hint=_UNPROVEN_HINT)

    def _delete_orphans(self, table: OutboxTable, proof: DeletionProof) -> None:
        """Spare the receipts since the last call: a row can be in the log before it is visible."""
        if (began_ms := self._runtime.clock_ms()) < self._orphans_due_ms:
            return
        self._orphans_due_ms = began_ms + ORPHANS_PERIOD_MS  # a failure must not block the rows
        if proof.passed is None:
            return
        orphans = table.orphans(self._orphans_up_to, _ORPHANS) if self._orphans_up_to else ()
        for keys in self._batches(orphans):
            table.delete_receipts(keys)
        if len(orphans) == _ORPHANS:
            self._orphans_due_ms = began_ms + _SCAN_PAUSE * (self._runtime.clock_ms() - began_ms)
        else:
            self._orphans_up_to = proof.passed.stop - 1

    def _store_report(self, table: OutboxTable) -> None:
        report, stored = self._report, self._stored or CleanUpReport()
        age_ms = (report.succeeded_at_ms or 0) - (stored.succeeded_at_ms or 0)
        if (
            age_ms >= _REPORT_MS
            or replace(stored, succeeded_at_ms=report.succeeded_at_ms) != report
        ):
            table.store(REPORT_KEY, report.text)
            self._stored = report

    def _batches(self, items: Sequence[T]) -> Iterator[Sequence[T]]:
        """Yield the items of each transaction, and leave a fifth of the time to others."""
        for first in range(0, len(items), DELETED_ROWS):
            self._give_way()
            if self._stopping:
                return
            began_ms = self._runtime.clock_ms()
            yield items[first : first + DELETED_ROWS]
            self._runtime.pause((self._runtime.clock_ms() - began_ms) / 4)

    def _give_way(self) -> None:
        while self._has_backlog():
            if self._stopping or self._rested_ms >= GIVE_WAY_MS:
                return
            self._runtime.pause(_BACKLOG_POLL_MS)
            self._rested_ms += _BACKLOG_POLL_MS
        if self._rested_ms:  # the last pages are read, but not yet published
            self._runtime.pause(min(self._rested_ms, POLL_MS))
        self._rested_ms = 0.0

    def _drop(self) -> None:
        table, self._table, self._waiting, self._spent = self._table, None, None, []
        if table is not None:
            table.close()
