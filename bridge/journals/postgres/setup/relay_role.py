"""Check before an installation that the relay's role could read it."""

from collections.abc import Iterator
from dataclasses import replace

from psycopg import sql

from bridge.config.values import StandbyCount
from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.refusals import refusal
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.timelines import REPLICATION_HINT
from bridge.journals.postgres.db.wal_functions import check_wal_functions
from bridge.journals.postgres.setup.trials import check_durability, check_grants, check_needs
from bridge.journals.postgres.wal.setup.checks import check_replication

__all__ = ["check_relay_role"]

_FILE = "trials"


def check_relay_role(
    conn: Connection, table: JournalTable, role: str | None, standbys: StandbyCount
) -> list[Finding]:
    """Try what the relay needs besides the privileges that `init` grants; it changes nothing.

    Args:
        role: None if the relay is to use the current role, or one that gets its grants by hand.
    """
    found = conn.execute(load(_FILE)["role"].encode(), [role]).fetchone()
    if role is None or found is None:
        user = conn.info.user
        needs = list(check_needs(conn, table, user))
        return [*needs, *_check_standbys_for_anyone(conn, standbys)]
    can_log_in, replicates, may_connect = found
    journal = catalog.relation(conn, table.schema, table.table)
    oid = journal.oid if journal else 0
    with conn.transaction(force_rollback=True):
        if refusal(conn, compose(_FILE, "become", role=sql.Identifier(role))) is None:
            findings = [*check_needs(conn, table, role), *check_durability(conn, standbys, role)]
            if can_log_in:  # members do not inherit REPLICATION and BYPASSRLS
                findings += check_replication(conn, role) if table.reader else ()
                findings += _check_rows(conn, table, role, "hides_rows", [oid])
        else:
            findings = list(check_grants(conn, table, role))
            findings += _check_standbys_for_anyone(conn, standbys)
            if can_log_in:
                findings += _check_rows(conn, table, role, "would_hide_rows", [oid, role])
            if table.reader and can_log_in and not replicates:
                what = f"role {role} lacks REPLICATION, unless a role of the provider allows it"
                findings.append(warning(what, REPLICATION_HINT))
    if not can_log_in:  # its members may have more privileges
        return [_at_most_warning(one) for one in findings]
    if not may_connect:
        what = f"role {role} may not connect to this database"
        findings.append(error(what, "grant it CONNECT", code="database-privilege"))
    return findings


def _check_standbys_for_anyone(conn: Connection, standbys: StandbyCount) -> Iterator[Finding]:
    if standbys not in (0, "synchronous"):
        yield from check_wal_functions(conn, "standbys")


def _check_rows(
    conn: Connection, table: JournalTable, role: str, query: str, params: list[object]
) -> Iterator[Finding]:
    if conn.execute(load(_FILE)[query].encode(), params).fetchone() == (True,):
        yield error(
            f"row level security on {table.display_name} filters what role {role} sees",
            "give the role BYPASSRLS, or a relay role that owns the table",
        )


def _at_most_warning(finding: Finding) -> Finding:
    """Keep an error only if it is not about the role's privileges."""
    is_personal = finding.code == "database-privilege"
    return replace(finding, severity="warning") if is_personal else finding
