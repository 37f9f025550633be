"""The adapters of a PostgreSQL journal with the `wal` ordering."""

from bridge.journals.postgres.db.outbox_table import PostgresOutboxTable
from bridge.journals.postgres.polling.factory import table_of
from bridge.journals.postgres.wal.health import PostgresWalHealth
from bridge.journals.postgres.wal.journal import open_wal_journal
from bridge.journals.postgres.wal.retention.advancing import WalRetention
from bridge.journals.postgres.wal.setup.installer import WalInstaller
from bridge.journals.postgres.wal.verify import open_wal_source
from bridge.journals.shared.factories import SqlFactories

__all__ = ["FACTORIES"]


FACTORIES = SqlFactories(
    table_of=table_of,
    new_reader=open_wal_journal,
    new_installer=WalInstaller,
    new_health=PostgresWalHealth,
    new_outbox=WalRetention,
    new_table=PostgresOutboxTable,
    new_source=open_wal_source,
)
