"""Cassandra as :class:`bridge.journals.watermark.factory.StoreKind` describes it."""

from urllib.parse import urlsplit

from bridge.config import Journal
from bridge.journals.cassandra.installer import CassandraInstaller
from bridge.journals.cassandra.store import CassandraStore
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.ports.journal import Installer
from bridge.journals.watermark.health import SampledStore

__all__ = ["cassandra_table", "open_installer", "open_store"]


def cassandra_table(journal: Journal) -> CassandraTable:
    """What to read."""
    keyspace = urlsplit(journal.read_url()).path.strip("/")
    return CassandraTable(
        journal.layout,
        keyspace,
        journal.table,
        journal.watermark.partition_size,
        journal.metadata_table,
        journal.index_table,
    )


def open_store(relay: tuple[str, str], journal: Journal, shard: int) -> SampledStore:
    """See the protocol."""
    return CassandraStore(relay, journal.read_url(), cassandra_table(journal), shard)


def open_installer(relay: tuple[str, str], journal: Journal) -> Installer:
    """See the protocol."""
    return CassandraInstaller(relay, journal.read_url(), cassandra_table(journal))
