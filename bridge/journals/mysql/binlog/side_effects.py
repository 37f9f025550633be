"""Decide whether a statement that was logged as text may have inserted rows into a journal.

The log does not show what its triggers and stored functions did, so the catalog is consulted.
"""

import re

from bridge.journals.mysql.binlog.statements import plain_target, target_of, writes
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load

__all__ = ["side_effect"]

_GRANT = re.compile(r"(GRANT|REVOKE) ([^`]+?) ON (\S+) (?:TO|FROM) ")
_SEES_TRIGGERS = {"TRIGGER", "ALL PRIVILEGES"}


def side_effect(
    session: MysqlSession, journal: tuple[str, str], statement: str, schema: str
) -> str | None:
    """Return how a statement may have inserted into the journal; None if it cannot have.

    A write to the journal's database must be proven harmless. A DELETE, or a write to another
    database, counts only if a trigger of its table names the journal.

    Args:
        journal: database and name, as the server stores them.
        schema: the database of the statement's session.
    """
    target = target_of(statement, schema)
    if not writes(statement, schema, journal[0]):
        names_it = re.compile(rf"(?<![\w$]){re.escape(journal[1])}(?![\w$])", re.IGNORECASE)
        if target and target != journal and any(map(names_it.search, _triggers(session, target))):
            return f"a trigger of table {target[1]} names the journal"
        return None
    if target is not None and target[1].lower() == journal[1].lower():
        return "it writes to the journal"
    if target is None or plain_target(statement, schema) is None:
        return "it may call a stored function"
    if not _sees_triggers(session, target):
        return f"without the privilege TRIGGER on {target[1]}, its triggers cannot be ruled out"
    if not session.value(load("binlog", "is_base_table"), _named(target)):
        return f"{target[1]} is a view, or no longer exists"
    return f"table {target[1]} has a trigger" if _triggers(session, target) else None


def _triggers(session: MysqlSession, table: tuple[str, str]) -> list[str]:
    found = session.rows(load("binlog", "trigger_bodies"), _named(table))
    return [body or "" for (body,) in found]


def _sees_triggers(session: MysqlSession, table: tuple[str, str]) -> bool:
    """Read the grants, which include active roles: the catalog omits triggers without an error."""
    database, name = table
    scopes = {"*.*", f"`{database}`.*", f"`{database}`.`{name}`"}
    verbs = {
        found[1]
        for (line,) in session.rows(load("binlog", "grants"))
        if (found := _GRANT.match(line))
        and found[3].replace("\\", "") in scopes
        and _SEES_TRIGGERS & set(found[2].split(", "))
    }
    return verbs == {"GRANT"}


def _named(table: tuple[str, str]) -> dict[str, str]:
    return {"database": table[0], "table": table[1]}
