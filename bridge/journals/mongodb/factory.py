"""The adapters of a journal in MongoDB."""

from typing import Final

from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.installer import MongodbInstaller
from bridge.journals.mongodb.store import MongodbStore
from bridge.journals.mongodb.verify import MongodbSource
from bridge.journals.ports.backend import Target
from bridge.journals.watermark.factory import WatermarkFactories

__all__ = ["FACTORIES"]


def _collection(target: Target) -> MongodbCollection:
    journal = target.journal
    return MongodbCollection(journal.layout, journal.table, journal.metadata_table)


FACTORIES: Final = WatermarkFactories(
    new_store=lambda target, shard: MongodbStore(
        target.relay, target.url, _collection(target), shard, target.journal.ordering
    ),
    new_installer=lambda target: MongodbInstaller(
        target.relay, target.url, _collection(target), target.journal.ordering
    ),
    new_source=lambda target, heads, max_bytes: MongodbSource(
        target.url, _collection(target), heads, max_bytes
    ),
)
