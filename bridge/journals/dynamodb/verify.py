"""The verify source for DynamoDB, which reads item by item."""

from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from bridge.journals.dynamodb.clients import Clients
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.journals.ports.heads import HeadsView
from bridge.journals.watermark.verify import StoredEvent, UnorderedSource
from bridge.writer.aws_errors import dynamodb_errors

__all__ = ["DynamodbSource"]


class DynamodbSource(UnorderedSource):
    def __init__(
        self,
        url: str,
        table: DynamodbTable,
        heads: HeadsView | None,
        max_payload_bytes: int | None = None,
    ) -> None:
        super().__init__(table.name, heads, max_payload_bytes)
        self._table = table
        self._clients = Clients(url)

    def all_events(self) -> Iterator[StoredEvent]:
        return self._events("scan")

    def events_of(self, persistence_id: str) -> Iterator[StoredEvent]:
        return self._events(
            "query",
            KeyConditionExpression="#entity = :entity",
            ExpressionAttributeNames={"#entity": self._table.entity},
            ExpressionAttributeValues={":entity": {"S": persistence_id}},
        )

    def entities(self) -> Iterator[bytes]:
        before = None
        names = {"#entity": self._table.entity}
        for item in self._items(
            "scan", ProjectionExpression="#entity", ExpressionAttributeNames=names
        ):
            persistence_id = item[self._table.entity]["S"]
            if persistence_id != before:
                yield persistence_id.encode()
            before = persistence_id

    def deleted_to(self, persistence_id: str, *, has_events: bool) -> int:  # noqa: ARG002
        """Return `deletedTo` of the entity's item 0."""
        items = self._items(
            "query",
            KeyConditionExpression="#entity = :entity AND #number = :zero",
            ExpressionAttributeNames={"#entity": self._table.entity, "#number": self._table.number},
            ExpressionAttributeValues={":entity": {"S": persistence_id}, ":zero": {"N": "0"}},
        )
        return max((int(Decimal(i.get("deletedTo", {}).get("N", 0))) for i in items), default=0)

    def close(self) -> None:
        super().close()
        self._clients.close()

    def _events(self, operation: str, **condition: Any) -> Iterator[StoredEvent]:
        for item in self._items(operation, **condition):
            if 0 < self._table.key(item)[1] < 2**63:  # item 0 describes the entity
                yield self.stored(self._table.row(item))

    def _items(self, operation: str, **condition: Any) -> Iterator[Any]:
        request = {"TableName": self._table.name, "ConsistentRead": True, **condition}
        with dynamodb_errors(f"verifying {self._table.name}"):
            for page in self._clients.tables.get_paginator(operation).paginate(**request):
                yield from page["Items"]
