"""Record the parts of the binary log that `bridge init` has left out of a new start position."""

import json
from typing import NamedTuple

from bridge.core.model.gtids import NO_GTIDS, GtidState
from bridge.core.model.positions import BinlogPosition
from bridge.core.model.rows import Page, RowKey
from bridge.journals.log.gap import LOG_GAP_KEY, warn_of_gap
from bridge.journals.mysql.binlog.events.rows import UnreadableError
from bridge.journals.mysql.db.column_sql import stored_id
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import read_state, write_state
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable

__all__ = [
    "LAST_SKIPPED",
    "SKIPPED",
    "Gap",
    "SkippedEntries",
    "below_backfill",
    "last_skipped",
    "overtaken",
    "record_gap",
    "recorded_gap",
]

SKIPPED = "binlog_skipped"
"""Key of the GTID set that `bridge init` has read; within it, readers skip unreadable entries."""

LAST_SKIPPED = "binlog_last_skipped"
"""Key of the GTID set that ends with the last such entry; empty if there is none."""


class Gap(NamedTuple):
    """Why events may be missing; a cursor that covers `until` has read them. None: no cursor."""

    why: str
    until: GtidState | None


def last_skipped(session: MysqlSession, reader: tuple[str, str]) -> GtidState:
    """Return the GTIDs up to the last unreadable entry whose rows are in the backfill."""
    return GtidState.parse(read_state(session, *reader).get(LAST_SKIPPED, ""))


def recorded_gap(session: MysqlSession, reader: tuple[str, str]) -> Gap | None:
    """Return the gap that no re-anchoring has accepted yet."""
    if not (text := read_state(session, *reader).get(LOG_GAP_KEY)):
        return None
    why, until = json.loads(text)
    return Gap(why, None if until is None else GtidState.parse(until))


def record_gap(session: MysqlSession, reader: tuple[str, str], gap: Gap) -> None:
    """Store a gap, unless an earlier one reaches further."""
    warn_of_gap(reader[1], gap.why)
    earlier = recorded_gap(session, reader)
    if earlier and gap.until is not None:
        if earlier.until is None or earlier.until.covers(gap.until):
            return
        if not gap.until.covers(earlier.until):
            gap = gap._replace(until=None)
    until = None if gap.until is None else str(gap.until)
    write_state(session, reader, {LOG_GAP_KEY: json.dumps([gap.why, until])})


class SkippedEntries:
    """Lets a reader skip the unreadable entries within a GTID set, and counts them."""

    def __init__(self, until: GtidState = NO_GTIDS) -> None:
        self.until = until
        self._count = 0
        self._last: tuple[GtidState, str] | None = None

    @classmethod
    def stored(cls, session: MysqlSession, table: MysqlTable) -> SkippedEntries:
        """Return those that `bridge init` has found. With other columns, others are unreadable."""
        text = read_state(session, *table.reader).get(SKIPPED) if table.reader else None
        until, names = json.loads(text) if text else ("", None)
        return cls(GtidState.parse(until) if names == sorted(table.layout.names) else NO_GTIDS)

    def skip(self, error: UnreadableError, after: GtidState) -> None:
        """Count an entry of the transaction that ends at `after`, or raise its error."""
        if not self.until.covers(after):
            raise error
        self._count += 1
        self._last = after, error.what

    def store(self, session: MysqlSession, table: MysqlTable) -> None:
        """Let readers skip such entries from now on; if any was counted, only after a re-anchoring.

        A relay with fewer privileges may find statements unreadable that this reader has passed.
        """
        reader = app, journal = table.reader or ("", "")
        skipped = json.dumps([str(self.until), sorted(table.layout.names)])
        last = str(self._last[0]) if self._last else ""
        write_state(session, reader, {SKIPPED: skipped, LAST_SKIPPED: last})
        if self._last is None:
            return
        until, what = self._last
        why = f"of an unreadable entry ({what})"
        if self._count > 1:
            why = (
                f"of {self._count} unreadable entries, whose remaining rows are published ahead of "
                f"the events between them, which get bridge_late (the last: {what})"
            )
        record_gap(session, reader, Gap(why, until))
        session.rows(load("state", "forget_witnesses"), {"app": app, "journal": journal})


def overtaken(page: Page, last_skipped: GtidState) -> set[RowKey]:
    """Return the keys of a page's events that the rows of a later unreadable entry may precede.

    Those rows are published with the backfill: the table does not show which entry wrote a row.
    """
    if not isinstance(page.window, BinlogPosition) or page.window.taken.covers(last_skipped):
        return set()
    earlier = (row for row in page.rows if not _follows(row.place[0], last_skipped))
    return {RowKey(row.persistence_id, row.sequence_nr) for row in earlier}


def below_backfill(session: MysqlSession, table: MysqlTable, keys: set[RowKey]) -> set[RowKey]:
    """Return those keys for whose entity the backfill has a higher sequence number."""
    app, journal = table.reader or ("", "")
    params = {"app": app, "journal": journal, "ids": list({stored_id(pid) for pid, _ in keys})}
    highest: dict[str, int] = dict(session.rows(load("binlog", "highest_before"), params))
    return {key for key in keys if key[1] < highest.get(stored_id(key[0]), key[1])}


def _follows(before: object, gtids: GtidState) -> bool:
    return GtidState.parse(str(before)).covers(gtids)
