"""The versions of a journal's names in PostgreSQL's catalog."""

from psycopg import sql

from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.shared.name_changes import NameVersion
from bridge.journals.shared.named_sql import like_pattern

__all__ = ["name_versions"]


def name_versions(conn: Connection, table: JournalTable) -> list[NameVersion]:
    """Return those of the table and its schema; for a pattern, of each schema that could match.

    The log has each row of a pattern under its table's name, so tables need no version there.
    """
    if table.message_prefix:
        return []
    if table.is_pattern:
        statement = compose("names", "of_pattern", table=sql.Literal(like_pattern(table.table)))
    else:
        tags = table.layout.tag_table
        statement = compose(
            "names",
            "of_tables",
            schema=sql.Literal(table.schema),
            tables=sql.Literal([table.table, tags.table] if tags else [table.table]),
            reports_renames=sql.Literal(table.reader is not None),
        )
    return list(map(NameVersion._make, conn.execute(statement.encode())))
