"""Read the events of many entities concurrently, in bounded memory."""

from collections.abc import Iterator, Sequence
from concurrent.futures import Executor
from functools import partial
from typing import Any

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import EventRange, EventsRead
from bridge.journals.aws.parallel_reads import read_in_groups
from bridge.journals.dynamodb.stream_index import StreamFeed
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.writer.aws_errors import dynamodb_errors
from bridge.writer.dynamodb.items import Item

__all__ = ["DynamodbEventReader"]


class DynamodbEventReader:
    """Reads events by primary key, always with strongly consistent reads.

    Args:
        threads: runs concurrent requests.
        feed: provides events that the table no longer has; None without a stream.
    """

    def __init__(
        self, client: Any, table: DynamodbTable, threads: Executor, feed: StreamFeed | None = None
    ) -> None:
        self._feed = feed
        self._client = client
        self._table = table
        self._threads = threads

    def read(self, ranges: Sequence[EventRange], limits: PageLimits) -> list[EventsRead]:
        """Implement `UnorderedStore.read`."""
        with dynamodb_errors("reading events"):
            return read_in_groups(
                ranges,
                limits,
                lambda some, each: self._threads.map(partial(self._read_one, each), some),
            )

    def deleted_to(self, persistence_id: str) -> int:
        """Return `deletedTo` of the entity's item 0; raises boto3's errors."""
        metadata = next(self._items(EventRange(persistence_id, 0, 0), 1), None)
        return 0 if metadata is None else self._table.last_number(metadata)

    def _read_one(self, limits: PageLimits, wanted: EventRange) -> EventsRead:
        items = self._items(wanted, limits.max_rows + 1)
        if self._feed is not None:
            items = self._feed.images.with_deleted(wanted, items)
        rows: list[JournalRow] = []
        room = limits.max_bytes
        for row in map(self._table.row, items):
            room -= len(row.payload or b"")
            if rows and (room < 0 or len(rows) == limits.max_rows):
                return EventsRead(rows, True)
            rows.append(row)
        return EventsRead(rows, False)

    def _items(self, wanted: EventRange, limit: int) -> Iterator[Item]:
        """Yield the items of one entity; DynamoDB returns at most 1 MB at a time."""
        query = {
            "TableName": self._table.name,
            "ConsistentRead": True,
            "Limit": limit,
            "KeyConditionExpression": "#entity = :entity AND #number BETWEEN :first AND :last",
            "ExpressionAttributeNames": {
                "#entity": self._table.entity,
                "#number": self._table.number,
            },
            "ExpressionAttributeValues": {
                ":entity": {"S": wanted.persistence_id},
                ":first": {"N": str(wanted.first)},
                ":last": {"N": str(wanted.last)},
            },
        }
        for page in self._client.get_paginator("query").paginate(**query):
            yield from page["Items"]
