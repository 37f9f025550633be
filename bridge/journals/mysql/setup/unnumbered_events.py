"""Copy the events without sequence numbers that the trigger has not seen."""

import hashlib
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from bridge.core.model.losses import LossCause
from bridge.errors import SetupError, shortened
from bridge.journals.mysql.db.catalog import columns, engine_of
from bridge.journals.mysql.db.column_sql import RowExpressions, literal
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import read_state, write_state
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import KEYS_TABLE, OUTBOX, MysqlTable, quoted
from bridge.journals.mysql.setup.older_rows import UNLISTED, reserving
from bridge.journals.mysql.setup.trigger_check import Triggers
from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.ports.outbox import MAX_UNNUMBERED
from bridge.journals.trigger.repeated_rows import UNCHECKED_KEY
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = [
    "KEYED",
    "CopyOptions",
    "all_have_keys",
    "check_keys",
    "copying",
    "count_unlisted",
    "note_unchecked",
    "record_keys",
    "warn_of_lost_rows",
]

_log = get_logger("bridge.journals")

KEYED = "keyed"
"""Key in `bridge_state` of the identity by which `bridge_keys` lists every row of the journal."""

_KEYED_COLUMNS = "keyed_columns"
_COLUMN = re.compile(r"raw\.`(?:[^`]|``)+`")


class CopyOptions(NamedTuple):
    """Decides which rows are copied.

    Attributes:
        start: the journal's ``start``.
        missed: rows may have been written without the trigger.
        is_locked: writers are waiting, so checks that scan a large table are not repeated.
        migration: statements that complete an installation of an earlier format. They run once
            `@bridge_last` is the last number that its trigger has given.
    """

    start: str
    missed: bool
    is_locked: bool
    migration: Sequence[str]


def check_keys(session: MysqlSession, table: MysqlTable, triggers: Triggers) -> Iterator[Finding]:
    """Report rows that could not be recognised again."""
    if not table.is_unnumbered:
        return
    loss = "a new `app` does not publish them once their copies are purged"
    if not table.has_keys:
        yield warning(
            f"the events of {table.table} have no identity: {loss}, and a row that is inserted "
            "again is a new event",
            "name their id column as `columns.event_id`, and run `bridge init`",
        )
    elif engine_of(session, KEYS_TABLE) is None:
        yield error(
            f"table {KEYS_TABLE} does not exist, or the user may not read it",
            "run `bridge init` with --relay-role",
        )
    elif UNLISTED in triggers.state:
        yield error(f"`bridge init` has not listed all rows of {table.table}", "run `bridge init`")
    elif not all_have_keys(session, table, triggers.state):
        yield warning(
            f"{table.table} has rows that {KEYS_TABLE} does not list, since they are older than "
            f"it: {loss}",
            "delete those that are published, and run `bridge init`",
        )


def warn_of_lost_rows(session: MysqlSession, table: MysqlTable) -> None:
    """Log that a new reader may not get every row of the table."""
    if not table.is_unnumbered or not session.value(load("state", "was_purged")):
        return
    if not all_have_keys(session, table, read_state(session, "", table.table)):
        report_loss(_log.warning, LossCause.PURGED_ROWS, table=table.table)


def all_have_keys(session: MysqlSession, table: MysqlTable, state: Mapping[str, str]) -> bool:
    """Return whether a row that `bridge_keys` does not list has never been copied."""
    if not table.has_keys or engine_of(session, KEYS_TABLE) is None:
        return False
    found = columns(session, table.table)
    key = RowExpressions(table.layout, found, "raw").event_key
    earlier = _before_renames(key, json.loads(state.get(_KEYED_COLUMNS, "[]")), found)
    return state.get(KEYED) in (_identity(key), _identity(earlier))


def count_unlisted(
    session: MysqlSession, table: MysqlTable, sql: MysqlStatements, limit: int
) -> int:
    """Count the rows that have bypassed the trigger or were changed; 0 if no keys can show that."""
    if not all_have_keys(session, table, read_state(session, "", table.table)):
        return 0
    return _count(session, sql, load("install", "is_unknown"), limit)


def record_keys(session: MysqlSession, table: MysqlTable, sql: MysqlStatements) -> None:
    """Remember that `bridge_keys` lists every row, once it does; until then this scans them."""
    if not table.has_keys:
        return
    state = read_state(session, "", table.table)
    has_unknown = sql.get("install", "has_unknown", wanted=load("install", "is_unknown"))
    if all_have_keys(session, table, state) or not session.value(has_unknown):
        key = RowExpressions(table.layout, columns(session, table.table), "raw").event_key
        values = {KEYED: _identity(key), _KEYED_COLUMNS: json.dumps(_columns_in(key))}
        if not values.items() <= state.items():
            write_state(session, ("", table.table), values)


def copying(
    session: MysqlSession,
    table: MysqlTable,
    sql: MysqlStatements,
    triggers: Triggers,
    options: CopyOptions,
) -> list[str]:
    """Return the statements that precede a new trigger, while the journal is locked.

    Raises:
        SetupError: the rows cannot be copied quickly, or in their order.
    """
    is_new = not triggers.were_installed and not triggers.installed
    own_tables = [OUTBOX, *([KEYS_TABLE] if table.has_keys else [])]
    found = [sql.get("install", "empty_table", table=name) for name in own_tables if is_new]
    if is_new:
        found.append(load("install", "forget_listing").format(table=literal(table.table)))
    if table.has_keys and (had := columns(session, KEYS_TABLE)) and "variant" not in had:
        found.append(load("install", "add_variants"))
    if is_new and table.has_keys and _only_lists(session, table, sql, options):
        return [*found, *reserving(table)]
    known = load("install", "last_known") if table.has_keys else "0"
    found.append(sql.get("install", "last_number", known=known))
    if table.has_keys:
        found += () if is_new else options.migration
        found.append(load("install", "keep_last_number"))
        if not is_new and options.missed:
            found.append(note_unchecked(table))
    repairs = not is_new and options.missed and all_have_keys(session, table, triggers.state)
    if repairs or (is_new and options.start != "now"):
        wanted = "TRUE" if is_new else load("install", "is_unknown")
        _require_copyable(session, table, sql, wanted)
        names = ["copy_waiting", *(["add_keys_of_waiting"] if table.has_keys else [])]
        variant = "variant" if table.has_keys else "event_key"
        copies = [sql.get("install", name, wanted=wanted, variant=variant) for name in names]
        found += ["SET autocommit = 0", *copies, "SET autocommit = 1"]  # BEGIN would unlock
    if is_new:
        found.append(load("install", "record_copied").format(table=literal(table.table)))
    return found


def note_unchecked(table: MysqlTable) -> str:
    """Return the statement which records that repeats up to `@bridge_last` have left no trace."""
    place = {"table": literal(table.table), "key": literal(UNCHECKED_KEY)}
    return load("install", "note_unchecked").format(**place)


def _only_lists(
    session: MysqlSession, table: MysqlTable, sql: MysqlStatements, options: CopyOptions
) -> bool:
    """Return whether the rows at the first installation get numbers, but no copies.

    Raises:
        SetupError: a backfill could not find them, or not in their order.
    """
    if options.start == "now":
        return bool(_count(session, sql, "TRUE", 1))
    if _count(session, sql, "TRUE", MAX_UNNUMBERED + 1) <= MAX_UNNUMBERED:
        return False
    if not options.is_locked:
        _require_order(session, table, sql, "TRUE")
        if session.value(sql.get("install", "has_unidentified")):
            raise SetupError(
                f"{table.table} holds events whose {table.layout.identity} is NULL, which a "
                "backfill cannot find",
                "give them an id, delete them, or set `start: now`",
                code="install-conflict",
            )
    return True


def _count(session: MysqlSession, sql: MysqlStatements, wanted: str, limit: int) -> int:
    return int(session.value(sql.get("install", "count_waiting", wanted=wanted), {"limit": limit}))


def _identity(key: str) -> str:
    """Return a digest of how keys are computed; keys computed in another way match no row."""
    return hashlib.sha256(key.encode()).hexdigest()[:16]


def _columns_in(key: str) -> list[str]:
    return list(dict.fromkeys(_COLUMN.findall(key)))


def _before_renames(key: str, recorded: Sequence[str], present: Iterable[str]) -> str:
    """Return the key's expression with the former name of each column that has replaced another."""
    existing = {f"raw.{quoted(name)}".lower() for name in present}
    pairs = zip(_columns_in(key), recorded, strict=False)
    former = {new: old for new, old in pairs if old.lower() not in existing}
    return _COLUMN.sub(lambda column: former.get(column[0], column[0]), key)


def _require_copyable(
    session: MysqlSession, table: MysqlTable, sql: MysqlStatements, wanted: str
) -> None:
    """Refuse a copy that would block writers for long, or publish events in an uncertain order.

    Raises:
        SetupError: there are too many events, or two of one entity whose order is unknown.
    """
    if _count(session, sql, wanted, MAX_UNNUMBERED + 1) > MAX_UNNUMBERED:
        others = (
            ""
            if table.has_keys
            else ", name their id column as `columns.event_id`, or set `start: now`"
        )
        raise SetupError(
            f"{table.table} holds more than {MAX_UNNUMBERED} events without sequence numbers, "
            "which would have to be copied while its writers wait",
            f"delete those that another relay has published already{others}",
            code="install-conflict",
        )
    _require_order(session, table, sql, wanted)


def _require_order(
    session: MysqlSession, table: MysqlTable, sql: MysqlStatements, wanted: str
) -> None:
    found = session.rows(sql.get("install", "without_order", wanted=wanted))
    if found:
        raise SetupError(
            f"{table.table} holds several events of {shortened(repr(found[0][0]))}, and nothing "
            "shows their order",
            "delete those that another relay has published already, or name a column that rises "
            "from event to event: `columns: {id: …}`. A first installation can also leave them out "
            "with `start: now`, or publish them in an unknown order with `ordering: binlog`",
            code="install-conflict",
        )
