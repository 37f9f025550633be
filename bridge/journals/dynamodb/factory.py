"""DynamoDB as :class:`bridge.journals.watermark.factory.StoreKind` describes it."""

from urllib.parse import urlsplit

from bridge.config import Journal
from bridge.journals.dynamodb.installer import DynamodbInstaller
from bridge.journals.dynamodb.store import DynamodbStore
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.journals.ports.journal import Installer
from bridge.journals.watermark.health import SampledStore

__all__ = ["dynamodb_table", "open_installer", "open_store"]


def dynamodb_table(journal: Journal) -> DynamodbTable:
    """What to read."""
    return DynamodbTable(journal.layout, urlsplit(journal.read_url()).path.strip("/"))


def open_store(relay: tuple[str, str], journal: Journal, shard: int) -> SampledStore:  # noqa: ARG001
    """See the protocol."""
    return DynamodbStore(relay, journal.read_url(), dynamodb_table(journal))


def open_installer(relay: tuple[str, str], journal: Journal) -> Installer:  # noqa: ARG001
    """See the protocol."""
    return DynamodbInstaller(journal.read_url(), dynamodb_table(journal))
