"""The adapters of a PostgreSQL journal with the `wal` ordering."""

from dataclasses import replace
from functools import partial

from bridge.journals.log.reader import OutboxReader
from bridge.journals.postgres.db.outbox_table import PostgresOutboxTable
from bridge.journals.postgres.db.table_expressions import stored_source
from bridge.journals.postgres.polling.factory import table_of
from bridge.journals.postgres.wal.health import PostgresWalHealth
from bridge.journals.postgres.wal.journal import WalJournal, WalOutbox
from bridge.journals.postgres.wal.retention.advancing import WalRetention
from bridge.journals.postgres.wal.setup.installer import WalInstaller
from bridge.journals.postgres.wal.verify import PostgresWalSource, open_wal_outbox_source
from bridge.journals.shared.factories import SqlFactories

__all__ = ["FACTORIES", "OUTBOX_FACTORIES"]


FACTORIES = SqlFactories(
    table_of=table_of,
    new_reader=WalJournal,
    new_installer=WalInstaller,
    new_health=PostgresWalHealth,
    new_outbox=WalRetention,
    new_table=PostgresOutboxTable,
    new_source=PostgresWalSource,
)

OUTBOX_FACTORIES = replace(
    FACTORIES,
    new_reader=partial(OutboxReader, WalOutbox),
    new_health=partial(PostgresWalHealth, source=stored_source),
    new_source=open_wal_outbox_source,
)
