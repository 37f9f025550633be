"""Grant the relay's privileges, and try them."""

from collections.abc import Iterator
from typing import Final

from bridge.errors import SetupError
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import QUEUE_TABLE, STATE_TABLE, MysqlTable, quoted
from bridge.journals.mysql.setup.ddl import Ddl
from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.shared.messages import warn_of_risks

__all__ = ["check_privileges", "check_temporary_tables", "grant"]

_DENIED: Final = frozenset({1044, 1045, 1142, 1143, 1227})
_INIT: Final = "run `bridge init --relay-role` with this user"


def grant(session: MysqlSession, ddl: Ddl, account: str | None) -> None:
    """Grant `account` the relay's privileges, and warn of optional ones that are refused.

    Raises:
        SetupError: the current user may not grant one that the relay needs.
    """
    for step in ddl.grants(account):
        if (why := session.refusal(step.text, _DENIED)) is None:
            continue
        what = f"MySQL refuses `{step.sql}`: {why}"
        if not step.may_fail:
            hint = "run `bridge init` as a user that has this privilege WITH GRANT OPTION"
            raise SetupError(what, hint, code="database-privilege")
        hint = "relays publish without it; as their user, `bridge check --connect` says what fails"
        warn_of_risks([warning(what, hint)])


def check_privileges(session: MysqlSession, ddl: Ddl) -> Iterator[Finding]:
    """Try each privilege on the installed tables as the current user."""
    updated = ddl.updated_columns()
    for name, privileges in ddl.table_privileges():
        for privilege in privileges.split(", "):
            if privilege == "TRIGGER":  # without it, the inspection finds no trigger
                continue
            trial = load("trials", privilege).format(table=name, column=updated.get(name))
            if session.refusal(trial, _DENIED) is None:
                continue
            what = f"the relay's user lacks {privilege} on {name.replace('%%', '%')}"
            is_read = privilege == "SELECT" and name != quoted(QUEUE_TABLE)
            if is_read or name == quoted(STATE_TABLE):
                yield error(what, _INIT, code="database-privilege")
            else:
                yield warning(f"{what}: published rows are not cleaned up", _INIT)


def check_temporary_tables(
    session: MysqlSession, table: MysqlTable, *, backfills: bool
) -> Iterator[Finding]:
    """Try to create a temporary table, as the backfill does; `backfills` if one is to come."""
    if table.install is None and table.reader is None:
        return
    if session.refusal(load("trials", "create_temporary"), _DENIED) is None:
        session.rows(load("trials", "drop_temporary"))
        return
    yield Finding(
        "error" if backfills else "warning",
        "the relay's user lacks CREATE TEMPORARY TABLES, which a backfill needs",
        "grant it on the database, or name the relay's user with `bridge init --relay-role`",
        stops_relay=False,
        code="database-privilege",
    )
