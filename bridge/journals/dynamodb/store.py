"""The `UnorderedStore` for DynamoDB."""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import (
    EntitiesListed,
    EventRange,
    EventsRead,
    IndexKey,
    IndexRead,
)
from bridge.drivers.failures import not_connected
from bridge.journals.aws.clients import AT_ONCE
from bridge.journals.dynamodb.clients import Clients
from bridge.journals.dynamodb.deletions import DeletionNotes, DynamodbDeletions
from bridge.journals.dynamodb.event_reader import DynamodbEventReader
from bridge.journals.dynamodb.stream_index import StreamFeed
from bridge.journals.dynamodb.stream_shards import StreamShards
from bridge.journals.dynamodb.sweep import EntityLister
from bridge.journals.dynamodb.table import DynamodbTable, TableDescription, describe
from bridge.journals.shared.restores.witness import mismatch
from bridge.journals.watermark.store import DeletionReader
from bridge.writer.aws_errors import dynamodb_errors

__all__ = ["DynamodbStore"]


class DynamodbStore:
    """Reads the journal of `relay`. It needs no witness: a restored table has a new identity."""

    def __init__(self, relay: tuple[str, str], url: str, table: DynamodbTable) -> None:
        self.display_name = relay[1]
        self.indexed = False
        self.deletions: DeletionReader | None = None
        self._relay = relay
        self._table = table
        self._clients = Clients(url)
        self._found: TableDescription | None = None
        self._feed: StreamFeed | None = None
        self._stream: str | None = None

    def connect(self) -> None:
        """Reconnect, resuming the stream where it was left."""
        self.close()
        found = describe(self._clients.tables, self._table)
        if self._stream != found.stream:
            self._feed, self._stream = self._follow(found), found.stream
        self.indexed = self._feed is not None
        self._threads = ThreadPoolExecutor(AT_ONCE, "dynamodb")
        if self._feed is not None:
            self._feed.connected(self._threads)
        self._lister = EntityLister(self._clients.tables, self._table, self._threads)
        self._events = DynamodbEventReader(
            self._clients.tables, self._table, self._threads, self._feed
        )
        if self._table.layout == "actor-ts":
            notes = DeletionNotes(self._clients.tables, self._relay, self._table)
            self.deletions = DynamodbDeletions(self._events, notes, self._threads, self._feed)
        self._found = found

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        found = JournalIdentity(self._connected().identity, 0, None)
        if named is not None and named != found:
            raise mismatch(self._relay, f"table {self._table.name} was recreated or restored")
        return found

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        self._connected()
        return committed

    def now_ms(self) -> int:
        self._connected()
        return self._clients.clock.now_ms()

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        self._connected()
        return (
            IndexRead((), None) if self._feed is None else self._feed.read(after, until_ms, limit)
        )

    def entities(self, after: str) -> EntitiesListed:
        self._connected()
        listed = self._lister.list(after)
        if self._feed is None:
            return listed
        # The table may have lost an entity's last events, whose records came after the index scan.
        last_image = self._feed.images.last_number
        entities = [(pid, max(last, last_image(pid))) for pid, last in listed.entities]
        return EntitiesListed(entities, listed.next)

    def read(
        self,
        ranges: Sequence[EventRange],
        limits: PageLimits,
        *,
        thorough: bool,  # noqa: ARG002 - every read is consistent
    ) -> Sequence[EventsRead]:
        self._connected()
        return self._events.read(ranges, limits)

    def sample_tags(self, row_limit: int) -> Iterator[Sequence[str]]:
        self._connected()
        with dynamodb_errors("looking for tags"):
            found = self._clients.tables.scan(TableName=self._table.name, Limit=row_limit)
        for item in found["Items"]:
            if self._table.key(item)[1] > 0:
                yield self._table.row(item).tags

    def interrupt(self) -> None:
        """Do nothing: every request has a short time-out."""

    def close(self) -> None:
        if self._found is not None:
            self._found = None
            self._threads.shutdown()
            self._clients.close()

    def _follow(self, found: TableDescription) -> StreamFeed | None:
        if found.stream is None:
            return None
        shards = StreamShards(self._clients.streams, found.stream, self._table)
        return StreamFeed(shards, self._clients.clock.now_ms)

    def _connected(self) -> TableDescription:
        if self._found is None:
            raise not_connected(self.display_name)
        return self._found
