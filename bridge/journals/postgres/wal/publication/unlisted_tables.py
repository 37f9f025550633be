"""Report the rows that a backfill leaves out because their table does not fit the layout.

`bridge init` cannot compute their digests, and the log has only later rows.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from psycopg import Connection, sql

from bridge.journals.ports.findings import Finding, warning
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_set import Member, members_of
from bridge.journals.postgres.wal.slot import WalNames, read_state, write_state

__all__ = ["check_unlisted", "for_backfill", "record_unlisted", "unlisted_rows"]

_KEY = "unlisted_tables"
"""In `bridge_state`: the number of rows by table; null if the role could not count them."""

_LISTED_KEY = "listed_tables"
"""In `bridge_state`: schema and name of the tables whose rows the backfill has."""

_HINT = (
    "if consumers need them, fix the table, replay its parked rows and discard those that stay "
    "parked: a later replay would duplicate them. Then insert the missing rows again; or stop the "
    "writers, let the relays catch up and stop them, and run `bridge uninstall`, `bridge init` and "
    "`bridge cursors reanchor --drop-events`"
)


def record_unlisted(conn: Connection[Any], names: WalNames) -> None:
    """Count and store these rows, in the transaction and the snapshot that list the backfill.

    A table that was created while `bridge init` waited for its slot is not listed either.
    """
    table, listed = names.table, set(names.table.members)
    unlisted = (one for one in members_of(conn, table) if one[1:3] not in listed)
    counts = {str(one): count for one in unlisted if (count := _count(conn, names, one)) != 0}
    write_state(conn, names, _KEY, json.dumps(counts))
    write_state(conn, names, _LISTED_KEY, json.dumps(table.members))


def for_backfill(conn: Connection[Any], names: WalNames) -> JournalTable:
    """Return the journal without the later tables that the role may not read; the log has them."""
    table = names.table
    if not table.is_pattern or (text := read_state(conn, names, _LISTED_KEY)) is None:
        return table
    needed = set(map(tuple, json.loads(text)))
    needed |= {one[1:3] for one in members_of(conn, table) if one.is_readable}
    groups = (g._replace(tables=tuple(filter(needed.__contains__, g.tables))) for g in table.groups)
    return replace(table, groups=tuple(one for one in groups if one.tables) or table.groups)


def unlisted_rows(conn: Connection[Any], names: WalNames) -> int:
    """Return how many rows the backfill lacks; an uncounted table counts as one."""
    return sum(count or 1 for count in _recorded(conn, names).values())


def check_unlisted(conn: Connection[Any], names: WalNames) -> Iterator[Finding]:
    """Warn of each such table, for as long as the slot exists."""
    for name, count in _recorded(conn, names).items():
        yield warning(
            f"the backfill lacks {count or 'any'} rows of {name}: that table did not fit its "
            "layout when `bridge init` listed the existing rows",
            _HINT,
        )


def _count(conn: Connection[Any], names: WalNames, member: Member) -> int | None:
    if not member.is_readable:
        return None
    statement = names.statement("count_rows", member=sql.Identifier(member.schema, member.name))
    [(count,)] = conn.execute(statement.encode())
    return int(count)


def _recorded(conn: Connection[Any], names: WalNames) -> Mapping[str, int | None]:
    text = read_state(conn, names, _KEY) if names.table.is_pattern else None
    return json.loads(text) if text else {}
