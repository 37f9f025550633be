"""The statements with which `bridge init` and `bridge uninstall` manage the clean-up's queue."""

from psycopg import sql

from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import QUEUE_TABLE, JournalTable

__all__ = ["queue_statement"]


def queue_statement(table: JournalTable, name: str, **values: sql.Composable) -> str:
    """Return one of the `…_queue` statements of `outbox_table.sql`."""
    queue = sql.Identifier(table.home, QUEUE_TABLE)
    app, reader = map(sql.Literal, table.reader or ("", ""))
    text = sql.Literal(queue.as_string(None))
    return compose(
        "outbox_table", name, queue=queue, queue_text=text, app=app, reader=reader, **values
    )
