"""Create bridge's tables in a database of Django's, unless they exist."""

from typing import Any

from django.db.transaction import atomic

from bridge.django.databases import dialect_url, server_url
from bridge.journals.shared.named_sql import named_statements
from bridge.testing.journal import create_journal, sqlite_statements

__all__ = ["migrate_journal", "migrate_projection_tables"]


def migrate_journal(connection: Any) -> None:
    """Create `bridge_events` as `bridge init` does."""
    if "bridge_events" in connection.introspection.table_names():
        return
    with connection.cursor() as cursor:
        if connection.vendor == "sqlite":  # it may be in memory
            with atomic(connection.alias):
                for statement in sqlite_statements():
                    # `bridge_state` exists if the file has or had another journal.
                    repeatable = statement.replace("CREATE TABLE", "CREATE TABLE IF NOT EXISTS")
                    cursor.execute(repeatable.replace("INSERT INTO", "INSERT OR REPLACE INTO"))
        elif connection.vendor == "postgresql":
            cursor.execute("SELECT current_schema()")
            create_journal(server_url(connection), schema=cursor.fetchone()[0])
        else:
            create_journal(server_url(connection))


def migrate_projection_tables(connection: Any, migration: str) -> None:
    """Create the tables `bridge_projection_*` that the migration with this number defines."""
    file = f"{migration}_{dialect_url(connection).get_backend_name()}"
    existing = connection.introspection.table_names()
    with connection.schema_editor() as editor:
        for table, statements in named_statements("bridge.django", file).items():
            if table not in existing:
                for statement in statements.split(";"):
                    editor.execute(statement, None)
