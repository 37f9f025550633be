"""Check that a PostgreSQL database is prepared for the relay, and that the role has privileges.

The preconditions are what `init` cannot fix: it refuses the first error, and `check` lists all.
"""

from collections.abc import Iterator

from bridge.journals.ports.findings import Finding, Inspection, error, warning
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import CatalogRelation, Connection
from bridge.journals.postgres.db.connection import check_primary
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.table import STATE_TABLE, JournalTable, Relation
from bridge.journals.postgres.db.timelines import check_switch_over
from bridge.journals.postgres.setup.checks import (
    check_allocation,
    check_column_sources,
    check_copy,
    check_foreign_triggers,
    check_ids,
    check_indexes,
    check_our_triggers,
    check_purge,
    check_relation,
    check_sequence,
)
from bridge.journals.postgres.setup.entity_checks import (
    check_compaction,
    check_key,
    check_lossy_columns,
    check_merged_ids,
)
from bridge.journals.postgres.setup.install_record import drift
from bridge.journals.postgres.setup.placement import installed
from bridge.journals.postgres.setup.required_columns import wrong_columns, wrong_read_columns
from bridge.journals.postgres.setup.trials import check_needs
from bridge.journals.postgres.setup.trigger_check import check_trigger_runs
from bridge.journals.postgres.wal.publication.member_watch import check_members
from bridge.journals.postgres.wal.setup.checks import check_log
from bridge.journals.shared.rows.required_columns import check_journal

__all__ = ["inspect", "server_preconditions", "table_preconditions"]

_INIT = "run `bridge init`"
_STATE_PRIVILEGES = ("SELECT", "INSERT", "UPDATE")
_MESSAGES_VERSION = 140_000
_NO_PATTERN = "`*` is a wildcard only with `ordering: wal`, for tables without sequence numbers"


def inspect(conn: Connection, table: JournalTable) -> Inspection:
    """Check everything that the relay depends on, as the current role, without changing
    anything.
    """
    return Inspection(tuple(dict.fromkeys(_findings(conn, located(conn, table)))))


def _findings(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    yield from server_preconditions(conn, table)
    is_table = not (table.is_pattern or table.message_prefix)
    if _is_too_old(conn) or (is_table and catalog.schema(conn, table.schema) is None):
        return
    if not any(check_primary(conn)):
        refused = list(check_needs(conn, table, conn.info.user))
        yield from refused
        if any(finding.severity == "error" for finding in refused):
            return  # the checks below may fail for the same reason
        yield from check_switch_over(conn)
    for name in (table.schema, table.home) if is_table else filter(None, [table.own_schema]):
        schema = catalog.schema(conn, name)
        if schema is None or not schema.may_use:
            hint = "run `bridge init` with this role as the relay's role" if schema else "create it"
            yield error(f"role {conn.info.user} sees no schema {name}", hint)
            return
    state = list(_check_state(conn, table))
    yield from state
    is_installed = not state
    problems = list(table_preconditions(conn, table))
    if is_installed and table.layout.parses_text and not catalog.has_parsers(conn, table.home):
        problems.append(error(f"schema {table.home} lacks the functions that parse JSON", _INIT))
    if not is_table:
        yield from problems
        yield from check_log(conn, table) if is_installed else ()
        return
    journal = catalog.relation(conn, table.schema, table.table)
    if journal is None:
        yield from problems or [error(f"table {table.display_name} does not exist", _INIT)]
        return
    if journal.is_table:
        problems += _check_journal(conn, table, journal)
    yield from problems
    if is_installed and not any(problem.severity == "error" for problem in problems):
        yield from (found.finding for found in drift(conn, table))
    yield from check_lossy_columns(conn, table, journal)
    if table.reader is not None:
        yield from check_log(conn, table)
        yield from check_merged_ids(conn, table, journal)
        yield from check_key(conn, table, journal)
        return
    yield from _check_read_table(conn, table)
    yield from check_sequence(conn, table)
    yield from check_trigger_runs(conn, table)
    yield from check_allocation(conn, table)
    yield from check_compaction(conn, table, journal)
    yield from check_merged_ids(conn, table, journal)
    yield from check_key(conn, table, journal)
    yield from check_copy(table)


def _check_state(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    state = catalog.relation(conn, table.home, STATE_TABLE)
    if state is None:
        yield error(f"table {table.home}.{STATE_TABLE} does not exist", _INIT)
        return
    yield from check_relation(conn, f"{table.home}.{STATE_TABLE}", state, _STATE_PRIVILEGES)
    if not table.untouched and not catalog.missing_privileges(conn, state.oid, ["SELECT"]):
        yield from _check_record(conn, table)


def _check_record(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    records = installed(conn, table)
    for journal, record in records.items():
        if table.install == "outbox" and record["install"] == "outbox" and journal != table.table:
            yield error(
                f"{table.home}.{table.read_table} belongs to table {journal}, not {table.table}",
                "name that table, or run `bridge init` for this one",
            )
    own = records.get(table.table)
    if own is None:
        yield error(f"nothing was installed for {table.display_name}", _INIT)
    elif (own["layout"], own["install"]) != (table.layout_name, table.install):
        yield error(
            f"{table.display_name} was installed as {own['layout']}, install {own['install']}",
            "name that in the configuration, or uninstall it first",
        )


def _check_journal(
    conn: Connection, table: JournalTable, journal: CatalogRelation
) -> Iterator[Finding]:
    yield from check_relation(conn, table.display_name, journal, ["SELECT"])
    yield from _check_tag_table(conn, table)
    members = catalog.members(conn, journal.oid)
    triggers = catalog.triggers(conn, [member.oid for member in members])
    yield from check_our_triggers(table, members, triggers)
    if table.layout.is_own and table.reader is None:
        yield from check_foreign_triggers(table, triggers)
    yield from _check_partitions(conn, table, members)


def _check_tag_table(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    tags = table.layout.tag_table
    if tags is None:
        return
    display_name = f"{table.schema}.{tags.table}"
    found = catalog.relation(conn, table.schema, tags.table)
    if found is None:
        yield error(f"table {display_name} does not exist", "check `schema` and `layout`")
    else:
        yield from check_relation(conn, display_name, found, ["SELECT"])


def _check_partitions(
    conn: Connection, table: JournalTable, members: list[Relation]
) -> Iterator[Finding]:
    """Reject foreign-table partitions: they cannot have row triggers, so rows would bypass ours."""
    for member in members[1:]:
        found = catalog.relation(conn, member.schema, member.name)
        display_name = f"{member.schema}.{member.name}"
        if found is not None and found.kind == "f":
            yield error(
                f"partition {display_name} of {table.display_name} is a foreign table",
                "its transactions are not this server's; detach it",
            )
        elif found is not None and found.kind == "r" and found.persistence != "p":
            yield warning(
                f"partition {display_name} of {table.display_name} is not logged: a crash empties "
                "it",
                "ALTER TABLE … SET LOGGED",
            )


def _check_read_table(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    display_name = f"{table.read_schema}.{table.read_table}"
    found = catalog.relation(conn, table.read_schema, table.read_table)
    if found is None:
        yield error(f"table {display_name} does not exist", _INIT)
        return
    if table.install == "outbox":
        yield from check_relation(conn, display_name, found, ["SELECT"])
        yield from check_purge(conn, table, found)
    columns = catalog.columns(conn, found.oid)
    known = set(wrong_columns(table, columns)) if table.install != "outbox" else set()
    problems = wrong_read_columns(table, columns)
    for problem in problems:
        if problem not in known:
            yield error(f"{display_name}: {problem}", _INIT)
    if (
        table.is_changed
        and not table.by_id
        and not problems
        and not catalog.missing_privileges(conn, found.oid, ["SELECT"])
    ):
        yield from check_ids(conn, table)
    yield from check_column_sources(table, columns)
    yield from check_indexes(conn, table, found.oid)


def _is_too_old(conn: Connection) -> bool:
    """BEFORE row triggers on partitioned tables and the 64-bit xid8 came with PostgreSQL 13."""
    return conn.info.server_version < 130000


def server_preconditions(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Check the server's version and role, and that the journal's schema exists."""
    if _is_too_old(conn):
        what = f"PostgreSQL {conn.info.server_version // 10000} is too old, 13 is needed"
        yield error(what, "upgrade the server", code="database-settings")
    yield from check_primary(conn)
    if table.message_prefix and conn.info.server_version < _MESSAGES_VERSION:
        what = "before PostgreSQL 14, pgoutput does not send logical decoding messages"
        yield error(what, "upgrade the server, or use a table", code="database-settings")
    if not table.is_pattern and catalog.schema(conn, table.schema) is None:
        hint = _NO_PATTERN if "*" in table.schema else "create it first"
        yield error(f"schema {table.schema} does not exist", hint)


def table_preconditions(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Check the kind, the columns and the application's triggers of the journal's table."""
    journal = catalog.relation(conn, table.schema, table.table)
    if table.is_pattern or table.message_prefix:
        yield from check_members(conn, table) if table.is_pattern else ()
    elif journal is None:
        yield from check_journal(table.display_name, table.layout, None)
    elif not journal.is_table:
        yield error(f"{table.display_name} is not a table", "name the table that is written to")
    else:
        wrong = wrong_columns(table, catalog.columns(conn, journal.oid))
        yield from check_journal(table.display_name, table.layout, wrong)
        if table.install == "columns":
            members = [member.oid for member in catalog.members(conn, journal.oid)]
            yield from check_foreign_triggers(table, catalog.triggers(conn, members))
