"""The adapters of a journal in DynamoDB."""

from typing import Final

from bridge.drivers.url_parts import UrlParts
from bridge.journals.dynamodb.installer import DynamodbInstaller
from bridge.journals.dynamodb.store import DynamodbStore
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.journals.dynamodb.verify import DynamodbSource
from bridge.journals.ports.backend import Target
from bridge.journals.watermark.factory import WatermarkFactories

__all__ = ["FACTORIES"]


def _table(target: Target) -> DynamodbTable:
    return DynamodbTable(target.journal.layout, UrlParts(target.url).name)


FACTORIES: Final = WatermarkFactories(
    new_store=lambda target, _: DynamodbStore(target.relay, target.url, _table(target)),
    new_installer=lambda target: DynamodbInstaller(target.relay, target.url, _table(target)),
    new_source=lambda target, heads, max_bytes: DynamodbSource(
        target.url, _table(target), heads, max_bytes
    ),
)
