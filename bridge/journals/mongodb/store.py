"""The `UnorderedStore` for MongoDB."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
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
from bridge.journals.mongodb.change_stream import ChangeStream
from bridge.journals.mongodb.client import (
    Document,
    Documents,
    MongodbClient,
    MongodbDatabase,
    is_indexed,
    mongodb_errors,
)
from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.event_reader import MongodbEventReader
from bridge.journals.mongodb.state import MongodbState
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.shared.rows.mapper import usable_id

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
        self._stream = ChangeStream(
            self._documents, collection, lambda: self._state.require_unchanged(self._connected())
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
        if self._ordering != "watermark" and self._stream.is_offered():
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
            (_whole(one[time]), entity, number)
            for one, (entity, number) in zip(documents, self._keys(documents), strict=True)
        ]
        return IndexRead(keys, keys[-1] if len(keys) == limit else None)

    def entities(self, after: str) -> EntitiesListed:
        """List entities; `after` is the previous page's last one, prefixed with ``=``."""
        pid, last = (key for key, _ in self._collection.entity_index)
        with mongodb_errors("listing entities"):
            events = self._documents()
            found = events.find(
                {pid: {"$gt": after[1:]}} if after else {}, {"_id": 0, pid: 1, last: 1}
            )
            keys = list(found.sort(self._collection.entity_index).limit(_LISTED))
            known = dict(self._keys(keys))
            if len(keys) < _LISTED:
                return EntitiesListed(list(known.items()), "")
            end = keys[-1][pid]  # it may have more keys, which the next page skips
            highest = events.find({pid: end}, {"_id": 0, last: 1}).sort(last, -1).limit(1)
            known.update((end, int(one[last])) for one in highest)
        return EntitiesListed(list(known.items()), f"={end}")

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        self._connected()
        # first, so that a missing event is known as deleted
        deleted = self._deleted(ranges) if thorough else {}
        responses = self._events.read(ranges, limits, thorough=thorough)
        if not deleted:
            return responses
        return [
            replace(response, deleted_to=deleted.get(wanted.persistence_id, 0))
            for wanted, response in zip(ranges, responses, strict=False)
        ]

    def sample_tags(self, row_limit: int) -> Iterator[Sequence[str]]:
        newest = [(key, -1) for key, _ in self._collection.time_index]
        with mongodb_errors("looking for tags"):
            found = self._documents().find({}, {"tags": 1, "events.tags": 1})
            if self.indexed:
                found = found.sort(newest)
            yield from chain.from_iterable(map(self._collection.tags, found.limit(row_limit)))

    def _deleted(self, ranges: Sequence[EventRange]) -> Mapping[str, int]:
        """Return the sequence number up to which the application has deleted each entity."""
        if self._collection.layout != "actor-ts":
            return {}
        entities = [wanted.persistence_id for wanted in ranges]
        with mongodb_errors("querying deleted events"):
            found = self._connected()[self._collection.metadata].find({"_id": {"$in": entities}})
            return {one["_id"]: int(one.get("deletedTo") or 0) for one in found}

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
