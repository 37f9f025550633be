"""The adapters of a journal in Cassandra."""

from typing import Final

from bridge.drivers.url_parts import UrlParts
from bridge.journals.cassandra.installer import CassandraInstaller
from bridge.journals.cassandra.store import CassandraStore
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.cassandra.verify import CassandraSource
from bridge.journals.ports.backend import Target
from bridge.journals.watermark.factory import WatermarkFactories

__all__ = ["FACTORIES", "table_of"]


def table_of(target: Target) -> CassandraTable:
    journal = target.journal
    return CassandraTable(
        journal.layout,
        UrlParts(target.url).name,
        journal.table,
        journal.watermark.partition_size,
        journal.metadata_table,
        journal.index_table,
    )


FACTORIES: Final = WatermarkFactories(
    new_store=lambda target, shard: CassandraStore(
        target.relay, target.url, table_of(target), shard
    ),
    new_installer=lambda target: CassandraInstaller(target.relay, target.url, table_of(target)),
    new_source=lambda target, heads, max_bytes: CassandraSource(
        target.url, table_of(target), heads, max_bytes
    ),
)
