"""Report tables that join a journal of many tables with rows that its log has not delivered.

The publication has all tables, so a new table is read from its first row. One that is renamed into
the journal's patterns is read only from then on.
"""

import json
import time
from collections.abc import Iterator
from typing import Any

from psycopg import Connection

from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.ports.losses import RENAMED_KEY
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_set import Member, members_of, tables_like
from bridge.journals.postgres.setup.required_columns import wrong_columns
from bridge.journals.postgres.wal.slot import WalNames, commit_state, read_state, write_state
from bridge.journals.postgres.wal.undone_changes import report_undone_changes
from bridge.logs import get_logger

__all__ = ["MemberWatch", "accept_members", "check_members", "check_renamed", "warn_of_renamed"]

CHECK_PERIOD_S = 5.0

_KEY = "tables"
"""In `bridge_state`: the oids of the journal's look-alikes, and the names of renamed ones."""

_log = get_logger("bridge.journals")


class MemberWatch:
    """Keeps a list of the tables that have the layout's columns, but are no members."""

    def __init__(self, conn: Connection[Any], table: JournalTable, names: WalNames) -> None:
        self._conn = conn
        self._table = table
        self._names = names
        self._due_s = 0.0

    def check(self) -> None:
        """Log and record each member that was on that list at the last check."""
        if time.monotonic() < self._due_s:
            return
        self._due_s = time.monotonic() + CHECK_PERIOD_S
        known = _recorded(self._conn, self._names)
        members, others = _survey(self._conn, self._table)
        renamed = [str(one) for one in members if one.oid in known["others"]]
        for name in renamed:
            warn_of_renamed(self._table, name)
        state = {_KEY: _entry(others, [*known["renamed"], *renamed])}
        if renamed:
            state[RENAMED_KEY] = str(time.time_ns() // 1_000_000)
        commit_state(self._conn, self._names, state)
        report_undone_changes(self._conn, self._names, members)


def accept_members(conn: Connection[Any], table: JournalTable, names: WalNames) -> None:
    """Record the present members as complete."""
    write_state(conn, names, _KEY, _entry(_survey(conn, table)[1], []))


def warn_of_renamed(table: JournalTable, name: str) -> None:
    """Log that a member's earlier rows are not published."""
    _log.error("table_joined_late", journal=table.display_name, table=name)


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


def check_renamed(conn: Connection[Any], names: WalNames) -> Iterator[Finding]:
    """Warn of the renamed tables that a relay has found since `bridge init`."""
    for name in _recorded(conn, names)["renamed"]:
        yield warning(
            f"{name} was renamed into the journal: rows that it held by then are not published",
            "write them again if consumers need them; `bridge init` clears this warning",
        )


def _survey(conn: Connection[Any], table: JournalTable) -> tuple[list[Member], list[int]]:
    """Return the members, and the oids of all other tables that have the layout's columns."""
    alike = [one for one in tables_like(conn, table, "*", "*") if one.is_complete]
    members = [one for one in alike if one.matches(table)]
    return members, [one.oid for one in alike if not one.matches(table)]


def _recorded(conn: Connection[Any], names: WalNames) -> dict[str, Any]:
    text = read_state(conn, names, _KEY)
    return json.loads(text) if text else {"others": [], "renamed": []}


def _entry(others: list[int], renamed: list[str]) -> str:
    return json.dumps({"others": others, "renamed": renamed})
