"""Number the rows without sequence numbers that predate the trigger, while writers continue.

Under the journal's lock, `bridge init` only reserves the lowest numbers. Afterwards it lists the
rows' keys under those numbers in `bridge_keys`. They get no copies: they are the backfill.
"""

from collections.abc import Mapping
from itertools import count

from bridge.journals.log.numbering import digested_columns, require_listed_columns
from bridge.journals.mysql.db.catalog import engine_of
from bridge.journals.mysql.db.column_sql import literal
from bridge.journals.mysql.db.row_fetcher import reading_statements
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import read_state
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import BEFORE_TABLE, KEYS_TABLE, STATE_TABLE, MysqlTable
from bridge.logs import get_logger

__all__ = [
    "UNLISTED",
    "count_deleted",
    "list_older_rows",
    "require_same_columns",
    "reserved",
    "reserving",
    "warn_of_unknown_order",
]

RESERVED_NUMBERS = 10**12
"""More than any table has rows, so that they need not be counted under the lock."""

UNLISTED = "unlisted"
"""This key is in `bridge_state` until the last of these rows is listed."""

_RESERVED = "reserved"
_LISTED_BY = "listed_by"
_BLOCK_ROWS = 2_000

_log = get_logger("bridge.journals")


def reserved(state: Mapping[str, str]) -> int:
    """Return the number up to which events never had a copy."""
    return int(state.get(_RESERVED, 0))


def reserving(table: MysqlTable) -> list[str]:
    """Return the statements that make the trigger continue after the reserved numbers."""
    write = load("install", "write_state")
    values = {_RESERVED: str(RESERVED_NUMBERS), "copied_by_init": str(RESERVED_NUMBERS)}
    values |= {UNLISTED: "", _LISTED_BY: digested_columns(table.layout)}
    return [
        f"SET @bridge_last = {RESERVED_NUMBERS}",
        load("install", "keep_last_number"),
        *(
            write.format(table=literal(table.table), key=literal(key), value=literal(value))
            for key, value in values.items()
        ),
    ]


def require_same_columns(session: MysqlSession, table: MysqlTable) -> None:
    """Raise `SetupError` if rows are listed under digests that the layout no longer gives."""
    listed_by = read_state(session, "", table.table).get(_LISTED_BY)
    require_listed_columns(table.table, listed_by, table.layout)


def list_older_rows(
    session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements
) -> None:
    """List the rows that `reserving` has left; an interrupted run continues where it stopped."""
    state = read_state(session, "", table.table)
    if UNLISTED not in state:
        return
    last = int(session.value(load("install", "last_listed"), {"reserved": reserved(state)}))
    numbers, wanted = count(last + 1), load("install", "is_unknown")
    with connect(url, "listing the backfill") as snapshot:
        warn_of_unknown_order(snapshot, table, sql, wanted)
        for block in snapshot.blocks(
            sql.get("install", "variants_in_order", wanted=wanted), _BLOCK_ROWS
        ):
            values = ", ".join(
                f"({next(numbers)}, x'{key.hex()}', x'{variant.hex()}')" for key, variant in block
            )
            session.rows(load("install", "add_keys").format(values=values))
    session.rows(load("state", "forget"), {"app": "", "journal": table.table, "key": UNLISTED})


def count_deleted(session: MysqlSession, table: MysqlTable, after: int) -> int:
    """Count the listed rows with a number above `after` that a backfill would not find."""
    listing = BEFORE_TABLE if table.reader else KEYS_TABLE
    if not table.is_unnumbered or not all(engine_of(session, t) for t in (listing, STATE_TABLE)):
        return 0
    last = 2**63 - 1 if table.reader else reserved(read_state(session, "", table.table))
    sql, bounds = reading_statements(session, table), {"after": after, "last": last}
    name = "count_listed" if table.reader else "count_keys"
    listed = int(session.value(sql.get("backfill", name), bounds))
    return listed and listed - int(session.value(sql.get("backfill", "count_found"), bounds))


def warn_of_unknown_order(
    session: MysqlSession, table: MysqlTable, sql: MysqlStatements, wanted: str
) -> None:
    """Log if no column orders two of the `wanted` rows of one entity."""
    if session.rows(sql.get("install", "without_order", wanted=wanted)):
        _log.warning("backfill_order_unknown", table=table.table)
