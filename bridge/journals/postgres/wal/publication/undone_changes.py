"""Report a change by which rows may have been missed, and that was undone before any check.

The catalog still shows that the table has had another name, or that a table has been rewritten, as
SET LOGGED does. It does not show whether a row was written meanwhile, so the relay continues.
"""

import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from psycopg import sql

from bridge.clock import wall_clock_ms
from bridge.core.model.losses import LossCause
from bridge.journals.ports.losses import UNDONE_KEY
from bridge.journals.postgres.db.table_set import Member, members_of
from bridge.journals.postgres.wal.slot import WalDatabase
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = ["VERSIONS_KEY", "report_undone_changes", "versions_entry"]

VERSIONS_KEY = "table_versions"
"""In `bridge_state`, JSON: the versions of the table's name and of each table's storage."""

_RENAMED = (
    "it was renamed, and renamed back: if another table had its name meanwhile, insert that "
    "table's new rows into this one"
)
_VERIFY = "`bridge verify` lists the rows that were missed, and says how to publish them"
_SET_LOGGED = f"it was rewritten as by ALTER TABLE SET LOGGED: if it was unlogged, {_VERIFY}"
_MIGRATED = f"nothing is needed after an ordinary migration. If it was ever unlogged, {_VERIFY}"

_log = get_logger("bridge.journals")


class _Comparison(NamedTuple):
    """The present versions, and what they reveal.

    Attributes:
        undone: a table and a hint for each change that looks like an undone one.
        rewritten: the other tables that were rewritten, which would hide an earlier SET LOGGED.
    """

    versions: dict[str, str]
    undone: list[tuple[str, str]]
    rewritten: list[str]


def versions_entry(database: WalDatabase) -> str:
    """Return the value for `VERSIONS_KEY` that accepts the tables as they are."""
    members = members_of(database.conn, database.table) if database.table.is_pattern else ()
    return json.dumps(_compare(database, members, {}).versions)


def report_undone_changes(database: WalDatabase, members: Sequence[Member] = ()) -> None:
    """Log and record such changes since the last call by any relay, or since the slot's creation.

    Args:
        members: the tables of a pattern.
    """
    text = database.read_state(VERSIONS_KEY)
    known = json.loads(text or "{}")
    found = _compare(database, members, known)
    state = {VERSIONS_KEY: json.dumps(found.versions)}
    if text:  # else there is nothing to compare with
        journal = database.table.display_name
        for table in found.rewritten:
            _log.info("table_rewritten", journal=journal, table=table, hint=_MIGRATED)
        for table, hint in found.undone:
            report_loss(_log.error, LossCause.UNDONE, journal=journal, table=table, hint=hint)
            state[UNDONE_KEY] = str(wall_clock_ms())
    if found.versions != known or not text:
        database.commit_state(state)


def _compare(
    database: WalDatabase, members: Sequence[Member], known: Mapping[str, str]
) -> _Comparison:
    found = _Comparison({}, [], [])
    oids = [member.oid for member in members]
    for oid, key, version in database.execute("name_version"):
        oids.append(oid)
        found.versions[key] = version
        if known.get(key, version) != version:
            found.undone.append((database.table.display_name, _RENAMED))
    storage = database.on_trees("storage_versions", oids, is_pattern=sql.Literal(bool(members)))
    for key, version, table, was_rewritten, is_like_set_logged in storage:
        found.versions[key] = version
        if not was_rewritten or known.get(key) == version:
            continue
        if is_like_set_logged:
            found.undone.append((table, _SET_LOGGED))
        else:
            found.rewritten.append(table)
    return found
