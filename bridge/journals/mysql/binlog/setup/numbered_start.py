"""The start position of a journal whose relay numbers the events, and the numbers of its backfill.

The log may hold the only copy of an event. So `bridge init` replaces a start only after a reader
has asked for that, and then keeps as much of the log as the server still has. A row that is in the
log after the start is left out of the backfill. So the backfill has the rows of unreadable entries.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition
from bridge.errors import OperatorError
from bridge.journals.log.numbering import NUMBERING_KEY, Numbering
from bridge.journals.log.old_rows import MAX_SUMMED_ROWS, OLD_ROWS_KEY, number_backfill
from bridge.journals.mysql.binlog.gaps import Gap, SkippedEntries, record_gap
from bridge.journals.mysql.binlog.gtid_range import oldest_retained
from bridge.journals.mysql.binlog.setup.reset_detector import NOTED_EVENT
from bridge.journals.mysql.binlog.setup.start import (
    ABANDONED,
    BEGAN,
    BLOCK_ROWS,
    PURGED,
    RESET,
    STOPPED_AT,
    BinlogStart,
    KeyedStart,
    discard_start,
    open_snapshot,
    start_position,
)
from bridge.journals.mysql.binlog.stream.reader import pending_rows
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import read_state, write_state
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.setup.older_rows import warn_of_unknown_order
from bridge.journals.shared.restores.witness import IF_LOG_GAP, REANCHOR

__all__ = ["NumberedStart", "numbering_of", "request_start", "require_numbering", "start_of"]

_REQUESTED = "binlog_start_requested"
"""Key of the reason why the start position or its numbers must not serve a new cursor."""


def numbering_of(session: MysqlSession, reader: tuple[str, str]) -> Numbering | None:
    """Return the numbers at the start position; None if there is none."""
    found = read_state(session, *reader).get(NUMBERING_KEY)
    return None if found is None else Numbering.parse(found)


def request_start(session: MysqlSession, reader: tuple[str, str], why: str) -> None:
    """Make the next `bridge init` set a new start position, with higher numbers."""
    write_state(session, reader, {_REQUESTED: why})


def require_numbering(session: MysqlSession, reader: tuple[str, str], known: Numbering) -> None:
    """Raise `OperatorError` unless `bridge_before` still lists the backfill of `known`."""
    why = read_state(session, *reader).get(_REQUESTED)
    if why is None and numbering_of(session, reader) != known:
        why = "it was replaced during the backfill"
    if why is not None:
        raise OperatorError(
            f"journal {reader[1]}: its start position in the binary log cannot be used: {why}",
            f"run `bridge init`, which sets a new start position; {REANCHOR}. {IF_LOG_GAP}",
            code="log-lost",
        )


class NumberedStart(BinlogStart):
    """The start of a table without sequence numbers: the backfill lists digests."""

    def renew(self, start: str, /) -> None:
        """Set the start position, unless there is one that no reader has found unusable.

        If this is interrupted, no new cursor starts until it is run again.
        """
        session, reader = self._session, self._reader
        if self._forget_reset_log():
            discard_start(session, reader, RESET)
        state = read_state(session, *reader)
        if {BEGAN, NUMBERING_KEY} <= state.keys() and not {_REQUESTED, ABANDONED} & state.keys():
            return
        request_start(session, reader, "`bridge init` has not finished")
        self._forget_keys()
        was_reset = state.get(ABANDONED) == RESET
        retained = None if was_reset else self._retained()
        with open_snapshot(session, self._url) as (snapshot, seen, until):
            earlier, recorded = numbering_of(session, reader), read_state(session, *reader)
            now_us = int(session.value(load("binlog", "clock_us")))
            base = max(now_us, earlier.last if earlier else 0)
            rows = _SnapshotRows(snapshot, self._table, self._sql, self._add_keys)
            numbering, old = number_backfill(rows, recorded, self._table.layout, start, base)
        began = seen if retained is None else retained
        skipped = SkippedEntries(until)
        self._remove_logged(began, until, skipped)
        with session.transaction():
            if was_reset:
                record_gap(session, reader, Gap(RESET, None))
            elif BEGAN in state and GtidState.parse(state[BEGAN]) != began:
                record_gap(session, reader, Gap(PURGED, retained))
            skipped.store(session, self._table)
            write_state(session, reader, {BEGAN: str(began), NUMBERING_KEY: numbering.text})
            write_state(session, reader, {OLD_ROWS_KEY: old.text})
            for key in (_REQUESTED, ABANDONED, STOPPED_AT, NOTED_EVENT):
                session.rows(load("state", "forget"), {**self._named, "key": key})

    def count_deleted(self, since: BinlogPosition, until: GtidState) -> int:
        """See `KeyedStart.count_deleted`."""
        keys, deleted = self._logged_digests(since, until, None), 0
        while block := list(islice(keys, BLOCK_ROWS)):
            found = self._session.rows(self._sql.get("binlog", "kept_keys"), {"keys": block})
            kept = {key for (key,) in found}
            deleted += sum(key not in kept for key in block)
        return deleted

    def _retained(self) -> GtidState | None:
        """Return the earlier start, or else the oldest position after it that the log has."""
        began = start_position(self._session, self._reader)
        if began is None or numbering_of(self._session, self._reader) is None:
            return None
        for since in (began, oldest_retained(self._session)):
            if since.covers(began) and self.is_available(since):
                return since
        return None

    def _logged_digests(
        self, since: BinlogPosition, until: GtidState, skipped: SkippedEntries | None
    ) -> Iterator[str]:
        rows = pending_rows(
            self._session, self._url, self._table, since, until, skipped, as_keys=True
        )
        return (row.persistence_id for row in rows)

    def _remove_logged(self, since: GtidState, until: GtidState, skipped: SkippedEntries) -> None:
        """Take the rows that were inserted between two positions out of the backfill."""
        keys = self._logged_digests(BinlogPosition(since), until, skipped)
        while block := list(islice(keys, BLOCK_ROWS)):
            self._session.rows(load("binlog", "remove_before"), {**self._named, "keys": block})


@dataclass(frozen=True)
class _SnapshotRows:
    """A `ListedTable`. Another session lists the keys, because the snapshot's is streaming them."""

    snapshot: MysqlSession
    table: MysqlTable
    sql: MysqlStatements
    add_keys: Callable[[Sequence[Sequence[object]]], None]

    def highest_age(self) -> int | None:
        found = self.snapshot.value(self.sql.get("binlog", "floor"))
        return None if found is None else int(found)

    def sum_old_rows(self, floor: int) -> tuple[int, int]:
        bounds = {"floor": str(floor), "limit": str(MAX_SUMMED_ROWS)}
        [(rows, total)] = self.snapshot.rows(self.sql.get("binlog", "sum_old_rows", **bounds))
        return int(rows), int(total)

    def number_rows(self, base: int, above: int | None, marked_above: int | None) -> int:
        parts = {"wanted": "TRUE" if above is None else f"NULLIF(age, 0) > {above}"}
        warn_of_unknown_order(self.snapshot, self.table, self.sql, parts["wanted"])
        if marked_above is not None:
            parts["wanted"] += f" AND (NOT is_sent OR age > {marked_above:d})"
            parts["waiting"] = self.sql.fill("{sent_or_not}")
        statement, last = self.sql.get("install", "keys_in_order", **parts), base
        for block in self.snapshot.blocks(statement, BLOCK_ROWS):
            self.add_keys([(key, number) for number, (key,) in enumerate(block, last + 1)])
            last += len(block)
        return last - base


def start_of(
    session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements
) -> NumberedStart | KeyedStart:
    """Return the start that fits the table's layout."""
    kind = NumberedStart if table.is_unnumbered else KeyedStart
    return kind(session, url, table, sql)
