"""Try what a relay's role needs: a provider may withhold any system function or view."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from psycopg import sql

from bridge.config.values import StandbyCount
from bridge.core.plurals import count_of
from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.refusals import attempt, refusal
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.timelines import REPLICATION_HINT
from bridge.journals.postgres.db.wal_functions import check_wal_functions
from bridge.journals.postgres.wal.setup.checks import check_replication

__all__ = ["check_durability", "check_needs", "check_relay_role", "check_trigger_needs", "needs_of"]

_FILE = "trials"

_CONNECTIONS: Final = 10
"""For one shard, the purge and the checks of the service port, with room for a reconnect."""

_ALWAYS: Final = (
    "pg_attrdef pg_attribute pg_backend_pid pg_class pg_collation pg_control_system "
    "pg_current_snapshot pg_get_expr pg_get_userbyid pg_has_role pg_index pg_inherits "
    "pg_is_in_recovery pg_namespace pg_partition_tree pg_proc pg_trigger "
    "pg_type pg_typeof"
)
_POLLING: Final = "pg_postmaster_start_time pg_sequence pg_subscription_rel"
_SNAPSHOT: Final = "pg_snapshot_xip pg_snapshot_xmax pg_visible_in_snapshot"
_TRIGGER: Final = "pg_depend pg_roles"
_OUTBOX: Final = "pg_advisory_xact_lock pg_constraint pg_rewrite"
_GAPS: Final = "pg_database pg_locks pg_sequence_last_value"
_WAL: Final = (
    "pg_copy_logical_replication_slot pg_database pg_depend pg_get_partition_constraintdef "
    "pg_partition_ancestors pg_partitioned_table pg_publication pg_publication_rel "
    "pg_replication_slot_advance pg_replication_slots pg_roles pg_size_bytes"
)
_STATUS: Final = (
    "pg_database pg_locks pg_prepared_xacts pg_replication_slots pg_snapshot_xmin "
    "pg_stat_activity pg_total_relation_size"
)
_HAND_OVER: Final = "pg_stat_replication pg_terminate_backend"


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
            findings = list(_check_grants(conn, table, role))
            findings += _check_standbys_for_anyone(conn, standbys)
            if can_log_in:
                findings += _check_rows(conn, table, role, "would_hide_rows", [oid, role])
            if table.reader and can_log_in and not replicates:
                what = f"role {role} lacks REPLICATION, unless a role of the provider allows it"
                findings.append(warning(what, REPLICATION_HINT))
    if not can_log_in:  # its members may have more privileges
        return [_at_most_warning(finding) for finding in findings]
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


def needs_of(table: JournalTable) -> dict[str, str | None]:
    """Return the objects of `pg_catalog` by name, each with what fails without it.

    None stands for the relay itself.
    """
    optional = dict.fromkeys(_STATUS.split(), "`bridge status` or `bridge check`")
    if table.delete_after_ms is not None or table.mark_sent:
        optional["pg_column_size"] = "the clean-up"
    groups = [_ALWAYS]
    if table.reader is not None:
        groups.append(_WAL)
        optional |= dict.fromkeys(_HAND_OVER.split(), "ending a former relay's connections")
    else:
        groups += [_POLLING, _GAPS if table.by_id else _SNAPSHOT]
        groups += [_TRIGGER] * bool(table.install) + [_OUTBOX] * (table.install == "outbox")
    return {**optional, **dict.fromkeys(" ".join(groups).split())}


def check_needs(conn: Connection, table: JournalTable, role: str) -> Iterator[Finding]:
    """Try each function and view as the current role, whose name is `role`."""
    needs = needs_of(table)
    if refusal(conn, ";\n".join(map(_trial, needs))):  # usually a single round trip
        for name in needs:
            if why := refusal(conn, _trial(name)):
                yield _refused(needs, name, role, why)
    yield from _check_connection_limit(conn, role)
    if table.reader is not None:
        yield from check_wal_functions(conn, "wal")
        if conn.execute(load(_FILE)["may_create_temporary"].encode()).fetchone() != (True,):
            yield warning(
                f"role {role} may not create temporary tables: `bridge verify` fails",
                "grant it TEMPORARY on the database",
            )


def _check_grants(conn: Connection, table: JournalTable, role: str) -> Iterator[Finding]:
    """Do as `check_needs` for a role that the current one cannot become.

    The catalog shows that role's privileges; a trial shows what the server refuses to everyone.
    """
    needs = needs_of(table)
    for name in needs:
        params = {"role": role, "name": name}
        [(is_granted, may_try)] = conn.execute(load(_FILE)["is_granted"].encode(), params)
        why = refusal(conn, _trial(name)) if may_try else None
        if why or not is_granted:
            yield _refused(needs, name, role, why or "permission denied")
    yield from _check_connection_limit(conn, role)
    if table.reader is not None:
        yield from check_wal_functions(conn, "wal")


def check_trigger_needs(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Try the function that a trigger of the current role would call for each insert."""
    name = "pg_current_xact_id"
    if table.install is not None and (why := refusal(conn, _trial(name))):
        yield _refused({name: None}, name, conn.info.user, why)


def check_durability(conn: Connection, standbys: StandbyCount, role: str) -> Iterator[Finding]:
    """Try the query by which the current role, named `role`, would wait for standbys."""
    if standbys in (0, "synchronous"):
        return  # if it cannot see them, the relay's own commit waits for them
    if refused := list(check_wal_functions(conn, "standbys")):
        yield from refused
        return
    params = {"lsn": "0/0", "synchronous": False}
    found = attempt(conn, load("barrier")["standbys"], params)
    what = f"role {role} cannot see the standbys' positions, which `durability` waits for"
    hint = "grant it pg_monitor, or use durability: synchronous"
    if isinstance(found, str):
        yield error(f"{what}: {found}", hint, code="database-privilege")
    elif conn.execute(load(_FILE)["sees_standbys"].encode()).fetchone() != (True,):
        [(*_, hidden, _)] = found
        yield error(what, hint, code="database-privilege") if hidden else warning(what, hint)


def _check_connection_limit(conn: Connection, role: str) -> Iterator[Finding]:
    match attempt(conn, load(_FILE)["connection_limit"], [role]):
        case [(limit,)] if limit < _CONNECTIONS:
            connections = count_of(limit, "connection")
            yield warning(
                f"role {role} may open only {connections}; a relay may need {_CONNECTIONS}",
                "allow that many for each relay: ALTER ROLE with CONNECTION LIMIT",
            )


def _trial(name: str) -> str:
    return load(_FILE).get(name) or compose(_FILE, "view", view=sql.Identifier(name))


def _refused(needs: Mapping[str, str | None], name: str, role: str, why: str) -> Finding:
    privilege = "EXECUTE on function" if name in load(_FILE) else "SELECT on"
    what = f"role {role} cannot use {name} ({why})"
    hint = f"grant it {privilege} pg_catalog.{name}; on a managed service, ask the provider"
    if user := needs[name]:
        return warning(f"{what}: {user} may fail", hint)
    return error(what, hint, code="database-privilege")
