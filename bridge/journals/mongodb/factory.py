"""MongoDB as :class:`bridge.journals.watermark.factory.StoreKind` describes it."""

from bridge.config import Journal
from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.installer import MongodbInstaller
from bridge.journals.mongodb.store import MongodbStore
from bridge.journals.ports.journal import Installer
from bridge.journals.watermark.health import SampledStore

__all__ = ["mongodb_collection", "open_installer", "open_store"]


def mongodb_collection(journal: Journal) -> MongodbCollection:
    """What to read."""
    return MongodbCollection(journal.layout, journal.table, journal.metadata_table)


def open_store(relay: tuple[str, str], journal: Journal, shard: int) -> SampledStore:
    """See the protocol."""
    collection = mongodb_collection(journal)
    return MongodbStore(relay, journal.read_url(), collection, shard, journal.ordering)


def open_installer(relay: tuple[str, str], journal: Journal) -> Installer:
    """See the protocol."""
    return MongodbInstaller(relay, journal.read_url(), mongodb_collection(journal))
