"""The deletions that actor-ts records in DynamoDB, and their state at `bridge init`."""

import math
from collections.abc import Iterator, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Any, Final

from boto3.dynamodb.table import BatchWriter
from botocore.exceptions import ClientError

from bridge.core.watermark.requests import Deletion, DeletionsRead
from bridge.journals.aws.clients import AT_ONCE
from bridge.journals.dynamodb.event_reader import DynamodbEventReader
from bridge.journals.dynamodb.stream_index import StreamFeed
from bridge.journals.dynamodb.sweep import AFTER_ALL
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.logs import get_logger
from bridge.writer.aws_errors import dynamodb_errors, error_code
from bridge.writer.dynamodb.items import Item

__all__ = ["DeletionNotes", "DynamodbDeletions"]

_log = get_logger("bridge.journals.dynamodb")

_MAX_TABLE_NAME_LENGTH: Final = 255
_SCANNED_AT_ONCE: Final = 1_000
_WRITTEN_AT_ONCE: Final = 25  # the limit of BatchWriteItem
_PAGES_PER_REPORT: Final = 50

_COMPLETE: Final = ("bridge", 1)
"""The key of the item that marks the notes as complete. All notes have sequence number 0."""

_PROGRESS: Final = ("bridge", 2)
"""The key of the item whose `after` is the last entity that an attempt has scanned and noted."""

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
        """Fill the table, from where an interrupted attempt has ended."""
        progress, noted = self._read(*_PROGRESS), 0
        pages = self._recorded_deletions(progress["after"]["S"] if progress else None)
        with ThreadPoolExecutor(AT_ONCE, "dynamodb") as threads:
            for page, (deletions, after) in enumerate(pages, 1):
                starts = range(0, len(deletions), _WRITTEN_AT_ONCE)
                list(
                    threads.map(self._put, (deletions[at : at + _WRITTEN_AT_ONCE] for at in starts))
                )
                noted += len(deletions)
                if after is not None:
                    self._put([{**self.table.key_of(*_PROGRESS), "after": {"S": after}}])
                if page % _PAGES_PER_REPORT == 0:
                    _log.info("init_notes_deletions", entities=noted)
        self._put([self.table.key_of(*_COMPLETE)])

    def _recorded_deletions(self, after: str | None) -> Iterator[tuple[list[Item], str | None]]:
        """Yield each page's items with `deletedTo`, and its last entity unless the table ends."""
        journal = self._journal
        request: dict[str, Any] = {
            "TableName": journal.name,
            "ConsistentRead": True,
            "Limit": _SCANNED_AT_ONCE,
            "ProjectionExpression": "#entity, #number, deletedTo",
            "ExpressionAttributeNames": {"#entity": journal.entity, "#number": journal.number},
        }
        while True:
            # Item 0 is an entity's first, so the rest of its events need not be read.
            if after is not None:
                request["ExclusiveStartKey"] = journal.key_of(after, AFTER_ALL)
            page = self._client.scan(**request)
            after = journal.key(page["LastEvaluatedKey"])[0] if "LastEvaluatedKey" in page else None
            yield [item for item in page["Items"] if "deletedTo" in item], after
            if after is None:
                return

    def _put(self, items: Sequence[Item]) -> None:
        with BatchWriter(self.table.name, self._client) as writer:  # it repeats unprocessed items
            for item in items:
                writer.put_item(item)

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
