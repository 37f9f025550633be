"""Report the rows that a backfill leaves out because their table does not fit the layout.

`bridge init` cannot compute their digests, and the log has only later rows.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace

from psycopg import sql

from bridge.core.plurals import count_of
from bridge.journals.ports.findings import Finding, warning
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_set import Member, members_of
from bridge.journals.postgres.wal.slot import WalDatabase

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


def record_unlisted(database: WalDatabase) -> None:
    """Count and store these rows, in the transaction and the snapshot that list the backfill.

    A table that was created while `bridge init` waited for its slot is not listed either.
    """
    table, listed = database.table, set(database.table.members)
    unlisted = (member for member in members_of(database.conn, table) if member[1:3] not in listed)
    counts = {str(member): count for member in unlisted if (count := _count(database, member)) != 0}
    database.write_state(_KEY, json.dumps(counts))
    database.write_state(_LISTED_KEY, json.dumps(table.members))


def for_backfill(database: WalDatabase) -> JournalTable:
    """Return the journal without the later tables that the role may not read; the log has them."""
    table = database.table
    if not table.is_pattern or (text := database.read_state(_LISTED_KEY)) is None:
        return table
    needed = set(map(tuple, json.loads(text)))
    needed |= {member[1:3] for member in members_of(database.conn, table) if member.is_readable}
    groups = (g._replace(tables=tuple(filter(needed.__contains__, g.tables))) for g in table.groups)
    return replace(table, groups=tuple(group for group in groups if group.tables) or table.groups)


def unlisted_rows(database: WalDatabase) -> int:
    """Return how many rows the backfill lacks; an uncounted table counts as one."""
    return sum(count or 1 for count in _recorded(database).values())


def check_unlisted(database: WalDatabase) -> Iterator[Finding]:
    """Warn of each such table, for as long as the slot exists."""
    for name, count in _recorded(database).items():
        rows = count_of(count, "row") if count else "any rows"
        yield warning(
            f"the backfill lacks {rows} of {name}: that table did not fit its "
            "layout when `bridge init` listed the existing rows",
            _HINT,
        )


def _count(database: WalDatabase, member: Member) -> int | None:
    if not member.is_readable:
        return None
    [(count,)] = database.execute("count_rows", member=sql.Identifier(member.schema, member.name))
    return int(count)


def _recorded(database: WalDatabase) -> Mapping[str, int | None]:
    text = database.read_state(_KEY) if database.table.is_pattern else None
    return json.loads(text) if text else {}
