"""The deletions that actor-ts records in DynamoDB, and their state at `bridge init`."""

import math
from collections.abc import Iterator, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Any, Final

from botocore.exceptions import ClientError

from bridge.core.watermark.requests import Deletion, DeletionsRead
from bridge.journals.aws.clients import AT_ONCE
from bridge.journals.dynamodb.event_reader import DynamodbEventReader
from bridge.journals.dynamodb.stream_index import StreamFeed
from bridge.journals.dynamodb.sweep import AFTER_ALL
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.writer.aws_errors import dynamodb_errors, error_code
from bridge.writer.dynamodb.items import Item

__all__ = ["DeletionNotes", "DynamodbDeletions"]

_MAX_TABLE_NAME_LENGTH: Final = 255
_SCANNED_AT_ONCE: Final = 1_000

_COMPLETE: Final = ("bridge", 1)
"""The key of the item that marks the notes as complete. All notes have sequence number 0."""

_OUT_OF_REACH: Final = ("ResourceNotFoundException", "AccessDeniedException")
"""A policy that names only the journal's table must keep working, so a denial is no error."""


class DeletionNotes:
    """A copy of each entity's `deletedTo` from the first `bridge init` of `relay`, (app, journal).

    bridge never writes to the application's table, so the copy has a table of its own, with the
    same keys. The methods raise boto3's errors.

    Attributes:
        table: holds the copy. Its name starts with the journal's, so that one policy can name both.
    """

    def __init__(self, client: Any, relay: tuple[str, str], journal: DynamodbTable) -> None:
        self._client = client
        self._journal = journal
        name = ".".join((journal.name, "bridge_state", *relay))
        self.table = DynamodbTable(journal.layout, name[:_MAX_TABLE_NAME_LENGTH])

    def exists(self) -> bool:
        """Return whether this client can see the table, even if the copy is incomplete."""
        try:
            self._client.describe_table(TableName=self.table.name)
        except ClientError as e:
            if error_code(e) not in _OUT_OF_REACH:
                raise
            return False
        return True

    def is_complete(self) -> bool:
        return self._read(*_COMPLETE) is not None

    def deleted_to(self, persistence_id: str) -> int:
        """Return the sequence number up to which an entity had been deleted; 0 if it had not."""
        note = self._read(persistence_id, 0)
        return 0 if note is None else self.table.last_number(note)

    def write(self) -> None:
        """Fill the table. After an interrupted attempt, this overwrites all of its notes."""
        with ThreadPoolExecutor(AT_ONCE, "dynamodb") as threads:
            for deletions in self._recorded_deletions():
                list(threads.map(self._put, deletions))
        self._put(self.table.key_of(*_COMPLETE))

    def _recorded_deletions(self) -> Iterator[list[Item]]:
        """Yield the journal's items that have `deletedTo`, page by page."""
        journal = self._journal
        request: dict[str, Any] = {
            "TableName": journal.name,
            "ConsistentRead": True,
            "Limit": _SCANNED_AT_ONCE,
            "ProjectionExpression": "#entity, #number, deletedTo",
            "ExpressionAttributeNames": {"#entity": journal.entity, "#number": journal.number},
        }
        while True:
            page = self._client.scan(**request)
            yield [item for item in page["Items"] if "deletedTo" in item]
            if "LastEvaluatedKey" not in page:
                return
            # Item 0 is an entity's first, so the rest of its events need not be read.
            persistence_id, _ = journal.key(page["LastEvaluatedKey"])
            request["ExclusiveStartKey"] = journal.key_of(persistence_id, AFTER_ALL)

    def _put(self, item: Item) -> None:
        self._client.put_item(TableName=self.table.name, Item=item)

    def _read(self, persistence_id: str, number: int) -> Item | None:
        key = self.table.key_of(persistence_id, number)
        try:
            found = self._client.get_item(TableName=self.table.name, Key=key, ConsistentRead=True)
        except ClientError as e:
            if error_code(e) not in _OUT_OF_REACH:
                raise
            return None
        item: Item | None = found.get("Item")
        return item


class DynamodbDeletions:
    """A `DeletionReader` for actor-ts, for the time of one connection."""

    def __init__(
        self,
        events: DynamodbEventReader,
        notes: DeletionNotes,
        threads: Executor,
        feed: StreamFeed | None,
    ) -> None:
        self._events = events
        self._notes = notes
        self._threads = threads
        self._feed = feed
        self._has_notes: bool | None = None

    def read(self, persistence_ids: Sequence[str]) -> DeletionsRead:
        with dynamodb_errors("querying deleted events"):
            numbers = self._threads.map(self._events.deleted_to, persistence_ids)
            deleted = {pid: to for pid, to in zip(persistence_ids, numbers, strict=True) if to}
            at_init = self._at_init(list(deleted))
        deletions = {pid: Deletion(to, at_init.get(pid)) for pid, to in deleted.items()}
        delivered_ms = math.inf if self._feed is None else self._feed.delivered_ms()
        return DeletionsRead(deletions, delivered_ms)

    def _at_init(self, persistence_ids: Sequence[str]) -> dict[str, int]:
        """Return how far the entities were deleted at `bridge init`; nothing if that is unknown."""
        if persistence_ids and self._has_notes is None:
            self._has_notes = self._notes.is_complete()
        if not self._has_notes:
            return {}
        numbers = self._threads.map(self._notes.deleted_to, persistence_ids)
        return dict(zip(persistence_ids, numbers, strict=True))
