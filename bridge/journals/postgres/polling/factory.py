"""The adapters of a PostgreSQL journal with the `snapshot` or `gaps` ordering."""

from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.ports.backend import ReaderOptions, Target
from bridge.journals.ports.journal import JournalReader
from bridge.journals.postgres.db.outbox_table import PostgresOutboxTable
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.polling.gaps import PostgresGaps
from bridge.journals.postgres.polling.health import PostgresHealth
from bridge.journals.postgres.polling.journal import PostgresJournal
from bridge.journals.postgres.polling.outbox import PostgresOutbox
from bridge.journals.postgres.polling.verify import PostgresSource
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.shared.factories import SqlFactories, SqlTarget

__all__ = ["FACTORIES", "table_of"]

_MESSAGES = "logical_messages"
"""Stands for a table in the name of bridge's schema."""


def table_of(target: Target) -> JournalTable:
    """Describe the journal's table and the objects installed for it."""
    journal = target.journal
    return JournalTable(
        journal.layout,
        journal.install,
        schema=journal.schema_name or "public",
        table=_MESSAGES if journal.message_prefix else journal.table,
        by_id=journal.effective_ordering == "gaps",
        columns=journal.effective_layout,
        reader=target.relay if journal.capabilities.has_slot else None,
        message_prefix=journal.message_prefix,
        delete_after_ms=journal.delete_after_ms,
        mark_sent=journal.mark_sent,
    )


def _reader(target: SqlTarget[JournalTable], options: ReaderOptions) -> JournalReader:
    if target.table.by_id:
        return GapsJournal(PostgresGaps(target, options), options.limits, target.start)
    return PostgresJournal(target, options)


FACTORIES = SqlFactories(
    table_of=table_of,
    new_reader=_reader,
    new_installer=PostgresInstaller,
    new_health=PostgresHealth,
    new_outbox=PostgresOutbox,
    new_table=PostgresOutboxTable,
    new_source=PostgresSource,
)
