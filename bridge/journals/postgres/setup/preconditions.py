"""What `init` cannot fix on PostgreSQL. `init` refuses the first error, and `check` lists all."""

from collections.abc import Iterator

from bridge.journals.ports.findings import Finding, error
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.connection import check_primary
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.setup.checks import check_foreign_triggers
from bridge.journals.postgres.setup.required_columns import wrong_columns
from bridge.journals.postgres.setup.trigger_level import check_sees_all_rows, check_sees_rows_first
from bridge.journals.postgres.wal.publication.member_watch import check_members
from bridge.journals.shared.rows.required_columns import check_journal

__all__ = ["is_too_old", "server_preconditions", "table_preconditions"]

_MESSAGES_VERSION = 140_000
_NO_PATTERN = "`*` is a wildcard only with `ordering: wal`, for tables without sequence numbers"


def is_too_old(conn: Connection) -> bool:
    """BEFORE row triggers on partitioned tables and the 64-bit xid8 came with PostgreSQL 13."""
    return conn.info.server_version < 130000


def server_preconditions(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Check the server's version and role, and that the journal's schema exists."""
    if is_too_old(conn):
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
        if table.trigger == "statement":
            yield from check_sees_all_rows(conn, table)
            yield from check_sees_rows_first(conn, table)
