"""Report the tables of a pattern whose rows its log does not deliver, or has not delivered.

The publication has all tables, so a new table is read from its first row. One that is renamed into
the journal's patterns, or attached to one of its tables, is read only from then on.
"""

import json
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from psycopg import Connection

from bridge.clock import wall_clock_ms
from bridge.core.model.losses import LossCause
from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.ports.losses import RENAMED_KEY, UNREAD_KEY
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_set import Member, members_of, tables_like
from bridge.journals.postgres.setup.required_columns import wrong_columns
from bridge.journals.postgres.wal.publication.undone_changes import report_undone_changes
from bridge.journals.postgres.wal.slot import WalDatabase
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = ["MemberWatch", "accept_members", "check_members", "check_renamed", "warn_of_renamed"]

CHECK_PERIOD_S = 5.0

_KEY = "tables"
"""In `bridge_state`: the oids of other tables that may hold rows, and the names of those that have
joined the journal since."""

_UNLOGGED = "make it an ordinary table, as by ALTER TABLE … SET LOGGED"
_CHILD = "make it a partition, or give it a name that `schema` and `table` match"

_log = get_logger("bridge.journals")


class _Table(NamedTuple):
    oid: int
    name: str
    is_partition: bool
    is_outside_log: bool


class MemberWatch:
    """Keeps a list of the tables that have the layout's columns and rows, but are no members."""

    def __init__(self, database: WalDatabase) -> None:
        self._table = database.table
        self._database = database
        self._due_s = 0.0
        self._may_have_changed = False
        self._skipped: set[int] = set()
        self._unread: set[int] = set()

    def note_skipped(self, oid: int) -> None:
        """Add a table whose row the decoder has skipped, before a cursor can pass that row."""
        self._skipped.add(oid)
        self._due_s = 0.0

    def check(self, *, moves: bool = True) -> None:
        """Log and record what is new, if the log has moved since the last check and one is due."""
        self._may_have_changed |= moves
        if not self._may_have_changed or time.monotonic() < self._due_s:
            return
        members = [
            member for member in members_of(self._database.conn, self._table) if member.is_complete
        ]
        tables = _descendants(self._database, (member.oid for member in members))
        unread = dict(_unread(members, tables))
        state = self._report_joined([member for member in tables if member not in unread])
        if state := state | self._report_unread(unread):
            self._database.commit_state(state)
        report_undone_changes(self._database, members)
        self._skipped.clear()
        self._may_have_changed, self._due_s = False, time.monotonic() + CHECK_PERIOD_S

    def _report_joined(self, tables: Sequence[_Table]) -> dict[str, str]:
        """Log the journal's tables that are on the list; return what to store."""
        known = _recorded(self._database)
        listed = {*known["others"], *self._skipped}
        joined = [member.name for member in tables if member.oid in listed]
        for name in joined:
            warn_of_renamed(self._table, name)
        # The log has a partition's rows under the name of its root.
        found = _descendants(self._database, listed - {member.oid for member in tables})
        others = {member.oid for member in found if member.oid in listed or member.is_partition}
        if not joined and others == set(known["others"]):
            return {}
        state = {_KEY: _entry(others, [*known["renamed"], *joined])}
        return state | ({RENAMED_KEY: str(wall_clock_ms())} if joined else {})

    def _report_unread(self, unread: Mapping[_Table, str]) -> dict[str, str]:
        """Log each of these tables once, with its hint; return what to store."""
        new = [member for member in unread if member.oid not in self._unread]
        for member in new:
            journal = self._table.display_name
            report_loss(
                _log.error,
                LossCause.UNREAD,
                journal=journal,
                table=member.name,
                hint=unread[member],
            )
        self._unread = {member.oid for member in unread}
        return {UNREAD_KEY: str(wall_clock_ms())} if new else {}


def accept_members(database: WalDatabase, *, is_new_slot: bool) -> None:
    """List the tables outside the journal, and forget those that were reported.

    A table that has joined unreported stays listed, unless a new slot's backfill has its rows.
    """
    alike = [
        candidate
        for candidate in tables_like(database.conn, database.table, "*", "*")
        if candidate.is_complete
    ]
    others = {candidate.oid for candidate in alike if not candidate.matches(database.table)}
    if not is_new_slot:
        others.update(_recorded(database)["others"])
    database.write_state(_KEY, _entry(others, []))


def warn_of_renamed(table: JournalTable, name: str) -> None:
    """Log that a member's earlier rows are not published."""
    report_loss(_log.error, LossCause.RENAMED, journal=table.display_name, table=name)


def check_members(conn: Connection[Any], table: JournalTable) -> Iterator[Finding]:
    """Check each member. One tenant's table is no reason to stop the others, so these warn."""
    members = members_of(conn, table)
    if not any(member.is_complete for member in members):
        columns = ", ".join(table.layout.names)
        what = f"no table that matches {table.display_name} has the columns {columns}"
        yield error(what, "correct `schema`, `table` or `columns`, or create the first table")
    for member in members:
        for problem in wrong_columns(table, catalog.columns(conn, member.oid)):
            what = f"{member} does not fit its layout, so its new rows may be parked: {problem}"
            yield warning(
                what, "fix the table and run `bridge dlq replay`, or narrow `schema` or `table`"
            )
        if not member.is_logged:
            what = f"rows of {member} are not in the write-ahead log, and are not published"
            yield warning(what, "ALTER TABLE … SET LOGGED")
        if not member.is_readable:
            what = f"role {conn.info.user} cannot read all rows of {member}, as `verify` must"
            yield warning(what, "run `bridge init` with --relay-role; row security needs BYPASSRLS")


def check_renamed(database: WalDatabase) -> Iterator[Finding]:
    """Warn of the tables that a relay has found to have joined since `bridge init`."""
    for name in _recorded(database)["renamed"]:
        yield warning(
            f"{name} was renamed into the journal, or attached to one of its tables: rows that it "
            "held by then are not published",
            "write them again if consumers need them; `bridge init` clears this warning",
        )


def _descendants(database: WalDatabase, oids: Iterable[int]) -> list[_Table]:
    """Return those of the tables that exist, with their partitions and child tables."""
    return list(map(_Table._make, database.on_trees("descendants", oids)))


def _unread(members: Sequence[Member], tables: Sequence[_Table]) -> Iterator[tuple[_Table, str]]:
    """Yield each of the journal's tables whose rows the log does not deliver, with a hint."""
    matching = {member.oid for member in members}
    for member in tables:
        if member.is_outside_log:
            yield member, _UNLOGGED
        elif not member.is_partition and member.oid not in matching:
            yield member, _CHILD


def _recorded(database: WalDatabase) -> dict[str, Any]:
    text = database.read_state(_KEY)
    return json.loads(text) if text else {"others": [], "renamed": []}


def _entry(others: Iterable[int], renamed: Iterable[str]) -> str:
    return json.dumps({"others": sorted(others), "renamed": list(dict.fromkeys(renamed))})
