"""The verify source for MongoDB, which reads document by document."""

from collections.abc import Iterator, Mapping
from typing import Any

from bridge.core.model.limits import stand_in_id
from bridge.journals.mongodb.client import MongodbClient, mongodb_errors
from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.ports.heads import HeadsView
from bridge.journals.watermark.verify import StoredEvent, UnorderedSource

__all__ = ["MongodbSource"]


class MongodbSource(UnorderedSource):
    def __init__(
        self,
        url: str,
        collection: MongodbCollection,
        heads: HeadsView | None,
        max_payload_bytes: int | None = None,
    ) -> None:
        super().__init__(collection.name, heads, max_payload_bytes)
        self._collection = collection
        self._client = MongodbClient(url)

    def all_events(self) -> Iterator[StoredEvent]:
        return self._query({})

    def events_of(self, persistence_id: str) -> Iterator[StoredEvent]:
        return self._query({self._pid: persistence_id})

    def entities(self) -> Iterator[bytes]:
        for event in self._documents({self._pid: {"$type": "string"}}, {self._pid: 1}):
            if isinstance(pid := event[self._pid], str):  # the filter also finds arrays
                yield pid.encode()

    def deleted_to(self, persistence_id: str, *, has_events: bool) -> int:  # noqa: ARG002
        """Return the entity's `deletedTo` from the metadata collection of actor-ts."""
        if self._collection.layout != "actor-ts":
            return 0
        wanted = {"_id": persistence_id, "deletedTo": {"$gt": 0, "$lt": 2**63 - 1}}
        with mongodb_errors(f"verifying {self._collection.name}"):
            found = self._client.database()[self._collection.metadata].find_one(wanted)
        return int(found["deletedTo"]) if found else 0

    def close(self) -> None:
        super().close()
        self._client.close()

    @property
    def _pid(self) -> str:
        return self._collection.fields.persistence_id

    def _query(self, wanted: Mapping[str, str]) -> Iterator[StoredEvent]:
        for found in self._documents(wanted, None):
            try:
                events = [self.stored(row) for row in self._collection.rows(found)]
            except ArithmeticError, KeyError, TypeError, ValueError:  # it has no usable key
                events = [(stand_in_id(ascii(found["_id"]).encode()), 0, None, None)]
            yield from events

    def _documents(
        self, wanted: Mapping[str, object], fields: Mapping[str, int] | None
    ) -> Iterator[dict[str, Any]]:
        with mongodb_errors(f"verifying {self._collection.name}"):
            yield from self._client.database()[self._collection.name].find(wanted, fields)
