"""Report a change by which rows may have been missed, and that was undone before any check.

The catalog still shows that the table has had another name, or that a table has been rewritten as
by SET LOGGED. It does not show whether a row was written meanwhile, so the relay continues.
"""

import json
import time
from collections.abc import Mapping, Sequence
from typing import Any

from psycopg import Connection, sql

from bridge.journals.ports.losses import UNDONE_KEY
from bridge.journals.postgres.db.table_set import Member, members_of
from bridge.journals.postgres.wal.slot import WalNames, commit_state, read_state
from bridge.logs import get_logger

__all__ = ["VERSIONS_KEY", "report_undone_changes", "versions_entry"]

VERSIONS_KEY = "table_versions"
"""In `bridge_state`, JSON: the versions of the table's name and of each table's storage."""

_RENAMED = (
    "it was renamed, and renamed back: if another table had its name meanwhile, insert that "
    "table's new rows into this one"
)
_REWRITTEN = (
    "it was rewritten as by ALTER TABLE SET LOGGED: if it was unlogged, `bridge verify` lists the "
    "rows that were missed, and says how to publish them"
)

_log = get_logger("bridge.journals")


def versions_entry(conn: Connection[Any], names: WalNames) -> str:
    """Return the value for `VERSIONS_KEY` that accepts the tables as they are."""
    members = members_of(conn, names.table) if names.table.is_pattern else ()
    return json.dumps(_compare(conn, names, members, {})[0])


def report_undone_changes(
    conn: Connection[Any], names: WalNames, members: Sequence[Member] = ()
) -> None:
    """Log and record such changes since the last call by any relay, or since the slot's creation.

    Args:
        members: the tables of a pattern.
    """
    text = read_state(conn, names, VERSIONS_KEY)
    known = json.loads(text or "{}")
    versions, changes = _compare(conn, names, members, known)
    state = {VERSIONS_KEY: json.dumps(versions)}
    if text and changes:  # a slot of 0.3.0 has no versions yet
        journal = names.table.display_name
        for table, hint in changes:
            _log.error("table_change_undone", journal=journal, table=table, hint=hint)
        state[UNDONE_KEY] = str(time.time_ns() // 1_000_000)
    if versions != known or not text:
        commit_state(conn, names, state)


def _compare(
    conn: Connection[Any], names: WalNames, members: Sequence[Member], known: Mapping[str, str]
) -> tuple[dict[str, str], list[tuple[str, str]]]:
    """Return the present versions, and a table and a hint for each change since `known`."""
    versions, changes = {}, []
    for key, version in conn.execute(names.statement("name_version").encode()):
        versions[key] = version
        if known.get(key, version) != version:
            changes.append((names.table.display_name, _RENAMED))
    oids = sql.Literal(f"{{{','.join(str(one.oid) for one in members)}}}")
    statement = names.statement("storage_versions", oids=oids)
    for key, version, table, may_be_set_logged in conn.execute(statement.encode()):
        versions[key] = version
        if may_be_set_logged and known.get(key) != version:
            changes.append((table, _REWRITTEN))
    return versions, changes
