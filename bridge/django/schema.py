"""Create bridge's tables in a database of Django's, unless they exist."""

from typing import Any

from django.db.transaction import atomic
from sqlalchemy import create_mock_engine

from bridge.django.databases import dialect_url, server_url
from bridge.projections.stores.tables import ProjectionTables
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
                    cursor.execute(statement)
        elif connection.vendor == "postgresql":
            cursor.execute("SELECT current_schema()")
            create_journal(server_url(connection), schema=cursor.fetchone()[0])
        else:
            create_journal(server_url(connection))


def migrate_projection_tables(connection: Any) -> None:
    """Create the tables `bridge_projection_*`."""
    existing = connection.introspection.table_names()
    metadata = ProjectionTables(None).metadata
    missing = [table for table in metadata.sorted_tables if table.name not in existing]
    with connection.schema_editor() as editor:

        def execute(statement: Any, *_: object) -> None:
            editor.execute(statement.compile(dialect=engine.dialect), None)

        engine = create_mock_engine(dialect_url(connection), execute)
        metadata.create_all(engine, missing, checkfirst=False)
