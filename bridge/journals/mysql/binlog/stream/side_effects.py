"""Decide whether a statement that was logged as text may have inserted rows into a journal.

The log does not show what its triggers and stored functions did, so the catalog is consulted.
"""

import re
from functools import partial
from typing import NamedTuple

from bridge.journals.mysql.binlog.stream.statements import (
    exchanged_rows,
    is_definition,
    is_delete,
    plain_target,
    target_of,
    writes,
)
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load

__all__ = ["SideEffect", "side_effect"]

_GRANT = re.compile(r"(GRANT|REVOKE) ([^`]+?) ON (\S+) (?:TO|FROM) ")
_SEES_TRIGGERS = {"TRIGGER", "ALL PRIVILEGES"}
_NO_SUCH_PARTITION = (1735, 1747)
_SYSTEM_DATABASE = "mysql"
"""The server refuses triggers on its tables, where managed services write their heartbeats."""


class SideEffect(NamedTuple):
    """How a statement may have inserted into the journal.

    Attributes:
        stops: the relay must not pass it; otherwise it reports a possible loss.
        if_dropped: it is harmless unless a later statement has dropped a trigger.
        is_remote: it writes to another database, and nothing points to the journal. Tools such as
            pt-table-checksum do that routinely, so it is only logged.
    """

    how: str
    stops: bool
    if_dropped: bool = False
    is_remote: bool = False


def side_effect(
    session: MysqlSession, journal: tuple[str, str], statement: str, schema: str
) -> SideEffect | None:
    """Return how a statement may have inserted into the journal; None if it cannot have.

    A write to the journal's database stops the relay unless it is proven harmless. A DELETE, or a
    write to another database, does so only if a trigger of its table names the journal: on a shared
    server, the relay's user can rarely prove anything about those.

    Args:
        journal: database and name, as the server stores them.
        statement: in its `normal_form`.
        schema: the database of the statement's session.
    """
    if rows := exchanged_rows(statement, schema, journal):
        return _exchange(session, rows)
    target, stops = target_of(statement, schema), writes(statement, schema, journal[0])
    if stops and target is not None and target[1].lower() == journal[1].lower():
        return SideEffect("it writes to the journal", stops)
    if is_definition(statement) or target == journal:  # no trigger may change its statement's table
        return None
    bodies = _triggers(session, target, statement) if target else []
    if target and any(_names(body, journal, target[0]) for body in bodies):
        return SideEffect(f"a trigger of table {target[1]} names the journal", stops=True)
    is_remote = target is not None and target[0] != journal[0] and not bodies
    effect = partial(SideEffect, stops=stops, is_remote=is_remote)
    if target is None or plain_target(statement, schema) is None:
        return effect("it may call a stored function")
    if target[0] == _SYSTEM_DATABASE:
        return None
    name = target[1] if target[0] == journal[0] else ".".join(target)
    if how := f"table {name} has a trigger" if bodies else _hidden_triggers(session, target, name):
        return effect(how)
    return effect(f"the triggers of {name} may have been dropped since", if_dropped=True)


def _exchange(session: MysqlSession, rows: str) -> SideEffect | None:
    """Pass archiving, which leaves a partition empty, and may drop it afterwards."""
    probe = f"SELECT EXISTS (SELECT 1 FROM {rows}) INTO @has_rows"
    if session.refusal(probe, _NO_SUCH_PARTITION) or not session.value("SELECT @has_rows"):
        return None
    return SideEffect(f"{rows} may have got rows by an exchange", stops=False)


def _hidden_triggers(session: MysqlSession, table: tuple[str, str], name: str) -> str | None:
    """Return why the catalog may omit a trigger that a write to this table fires."""
    if not _sees_triggers(session, table):
        return f"without the privilege TRIGGER on {name}, its triggers cannot be ruled out"
    if not session.value(load("binlog", "is_base_table"), _named(table)):
        return f"{name} is a view, or no longer exists"
    return None


def _triggers(session: MysqlSession, table: tuple[str, str], statement: str) -> list[str]:
    """Return the bodies of the visible triggers that a statement may fire."""
    found = session.rows(load("binlog", "trigger_bodies"), _named(table))
    return [body or "" for body, event in found if event == "DELETE" or not is_delete(statement)]


def _names(body: str, journal: tuple[str, str], database: str) -> bool:
    """Return whether a trigger names the journal; one in another database must qualify it."""
    names = journal[1:] if database == journal[0] else journal
    return all(re.search(rf"(?i)(?<![\w$]){re.escape(name)}(?![\w$])", body) for name in names)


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
