"""The `UnorderedStore` for MongoDB."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from itertools import chain
from typing import Any

from bson import Decimal128

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.limits import MAX_ID_BYTES
from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import (
    EntitiesListed,
    EventRange,
    EventsRead,
    IndexKey,
    IndexRead,
)
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError, SetupError, shortened
from bridge.journals.mongodb.change_stream import ChangeStream, has_change_streams
from bridge.journals.mongodb.client import (
    Document,
    Documents,
    MongodbClient,
    MongodbDatabase,
    is_indexed,
    mongodb_errors,
)
from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.deletions import MongodbDeletions
from bridge.journals.mongodb.event_reader import MongodbEventReader
from bridge.journals.mongodb.state import MongodbState
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.shared.rows.mapper import usable_id
from bridge.journals.watermark.store import DeletionReader

__all__ = ["MongodbStore"]

_LISTED = 5_000
"""Keys in one page of a sweep; an entity has at least one."""

_NUMBERS = (int, float)
_NUMBER_LIMIT = 2**63

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

_EARLIEST_MS = -(2**62)
"""Events with an earlier time, such as minus infinity, are left to the sweep."""


class MongodbStore:
    """Reads one shard of the journal of `relay`, (app, journal).

    Args:
        ordering: ``change_stream``, ``watermark``, or ``auto`` for the first if it is offered.
    """

    indexed = False

    def __init__(
        self,
        relay: tuple[str, str],
        url: str,
        collection: MongodbCollection,
        shard: int = 0,
        ordering: str = "auto",
    ) -> None:
        self.display_name = relay[1]
        self._collection = collection
        self._client = MongodbClient(url)
        self._state = MongodbState(relay, collection.name)
        self._witness = Witness(self._state, shard=shard)
        self._database: MongodbDatabase | None = None
        self._ordering = ordering
        self._deletions = MongodbDeletions(relay, collection, self._connected)
        self.deletions: DeletionReader | None = (
            self._deletions if collection.records_deletions else None
        )
        self._stream = ChangeStream(
            self._documents,
            collection,
            lambda: self._state.require_unchanged(self._connected()),
            lambda: self._state.feed_start(self._connected()),
        )

    def connect(self) -> None:
        database = self._client.database()
        replicated = "setName" in self._client.hello()
        documents = database[self._collection.name]
        self.indexed = is_indexed(documents, self._collection.time_index)
        self._events = MongodbEventReader(documents, self._collection, replicated=replicated)
        self._database = database

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        return self._witness.establish(self._connected(), named)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._witness.renew(self._connected(), committed)

    def change_feed(self) -> ChangeStream | None:
        """Return the change stream; raise `SetupError` if it is required and not offered."""
        if self._ordering != "watermark" and has_change_streams(self._documents()):
            return self._stream
        if self._ordering == "change_stream":
            raise SetupError(
                f"journal {self.display_name}: the server has no change streams",
                "run it as a replica set (one member is enough), or set `ordering: auto`",
                code="database-settings",
            )
        return None

    def now_ms(self) -> int:
        """Return the primary's clock."""
        self._connected()
        time: datetime = self._client.hello()["localTime"]
        return int((time.replace(tzinfo=UTC) - _EPOCH).total_seconds() * 1_000)

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        time, pid, last = (key for key, _ in self._collection.time_index)
        wanted: dict[str, Any] = {time: {"$gte": _EARLIEST_MS, "$lte": until_ms}}
        if after is not None:
            wanted[time]["$gte"] = after[0]
            of_same_time = [{pid: {"$gt": after[1]}}, {pid: after[1], last: {"$gt": after[2]}}]
            wanted["$or"] = [{time: {"$gt": after[0]}}, *of_same_time]
        with mongodb_errors("reading the index by time"):
            events = self._documents()
            found = events.find(wanted, {"_id": 0, time: 1, pid: 1, last: 1})
            found = found.sort(self._collection.time_index).limit(limit)
            documents = list(found)
        keys = [
            (_whole(document[time]), entity, number)
            for document, (entity, number) in zip(documents, self._keys(documents), strict=True)
        ]
        return IndexRead(keys, keys[-1] if len(keys) == limit else None)

    def entities(self, after: str) -> EntitiesListed:
        """List entities; `after` is the previous page's last one, prefixed with ``=``."""
        start = after[1:] if after else None
        with mongodb_errors("listing entities"):
            known, end = self._entities_with_events(start)
            if self._collection.records_deletions:
                deleted, end = self._deletions.listed(start or "", end, _LISTED)
                known |= {pid: max(to, known.get(pid, 0)) for pid, to in deleted.items()}
        return EntitiesListed(list(known.items()), "" if end is None else f"={end}")

    def _entities_with_events(self, after: str | None) -> tuple[dict[str, int], str | None]:
        """Return one page of last sequence numbers, and its last entity if more may follow."""
        pid, last = (key for key, _ in self._collection.entity_index)
        events = self._documents()
        found = events.find(
            {} if after is None else {pid: {"$gt": after}}, {"_id": 0, pid: 1, last: 1}
        )
        keys = list(found.sort(self._collection.entity_index).limit(_LISTED))
        known = dict(self._keys(keys))
        if len(keys) < _LISTED:
            return known, None
        end = keys[-1][pid]  # it may have more keys, which the next page skips
        highest = events.find({pid: end}, {"_id": 0, last: 1}).sort(last, -1).limit(1)
        known.update((end, int(key[last])) for key in highest)
        return known, end

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        self._connected()
        return self._events.read(ranges, limits, thorough=thorough)

    def sample_tags(self, row_limit: int) -> Iterator[Sequence[str]]:
        newest = [(key, -1) for key, _ in self._collection.time_index]
        with mongodb_errors("looking for tags"):
            found = self._documents().find({}, {"tags": 1, "events.tags": 1})
            if self.indexed:
                found = found.sort(newest)
            yield from chain.from_iterable(map(self._collection.tags, found.limit(row_limit)))

    def interrupt(self) -> None:
        """Do nothing: every request has a time-out."""

    def close(self) -> None:
        self._database = None
        self._stream.close()
        self._client.close()

    def _keys(self, documents: Iterable[Document]) -> Iterator[tuple[str, int]]:
        """Yield each entity and last sequence number; without them a document cannot be parked."""
        pid, last = self._collection.fields.persistence_id, self._collection.fields.last
        valid: set[str] = set()
        for document in documents:
            entity, number = document.get(pid), document.get(last)
            if not isinstance(entity, str) or (entity not in valid and usable_id(entity) != entity):
                raise self._invalid_key(document)
            if not (isinstance(number, _NUMBERS) and abs(number) < _NUMBER_LIMIT):
                raise self._invalid_key(document)
            valid.add(entity)
            yield entity, int(number)

    def _invalid_key(self, document: Document) -> OperatorError:
        pid, last = self._collection.fields.persistence_id, self._collection.fields.last
        return OperatorError(
            f"journal {self.display_name}: {self._collection.name} has a document without a valid "
            f"id of at most {MAX_ID_BYTES} bytes in {pid}, or a number in {last}: "
            f"{shortened(str(dict(document)))}",
            "fix it, or move it to another collection",
            code="event-unreadable",
        )

    def _documents(self) -> Documents:
        return self._connected()[self._collection.name]

    def _connected(self) -> MongodbDatabase:
        if self._database is None:
            raise not_connected(self.display_name)
        return self._database


def _whole(number: float | Decimal128) -> int:
    return int(number.to_decimal() if isinstance(number, Decimal128) else number)
