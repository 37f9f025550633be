"""Journals in MongoDB, written to as applications do it."""

from abc import abstractmethod
from collections.abc import Mapping
from typing import Any, ClassVar

from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.installer import MongodbInstaller
from bridge.journals.mongodb.store import MongodbStore
from tests.contracts.journal_subject import APP, NAME
from tests.journals.unordered import Row, UnorderedSubject
from tests.services.mongodb import MongodbServer

__all__ = ["SUBJECTS", "ActorTsSubject", "BridgeSubject", "MongodbSubject"]


class MongodbSubject(UnorderedSubject):
    """An empty journal in a database of its own."""

    layout: ClassVar[str]
    events: ClassVar[str]
    ordering = "auto"

    def __init__(self, server: MongodbServer, url: str) -> None:
        super().__init__()
        self.url = url
        self.database = server.database(url)
        self.collection = MongodbCollection(self.layout, self.events)
        self._copy: list[dict[str, Any]] = []
        self.create()

    def create(self) -> None:
        self.installer().install(None)

    def installer(self) -> MongodbInstaller:
        return MongodbInstaller((APP, NAME), self.url, self.collection, self.ordering)

    def make_store(self) -> MongodbStore:
        return MongodbStore((APP, NAME), self.url, self.collection, ordering=self.ordering)

    @abstractmethod
    def document(self, row: Row) -> dict[str, Any]:
        """Return the document that stores one event."""

    def write(self, row: Row) -> None:
        self.database[self.events].insert_one(self.document(row))

    def save_copy(self) -> None:
        """Back up only the relay's state, which alone distinguishes an old copy from a new one."""
        self._copy = list(self.database["bridge_state"].find())

    def restore_copy(self) -> None:
        self.database["bridge_state"].delete_many({})
        self.database["bridge_state"].insert_many(self._copy)


class BridgeSubject(MongodbSubject):
    """Layout `bridge`."""

    layout, events = "bridge", "bridge_events"

    def document(self, row: Row) -> dict[str, Any]:
        pid, nr, payload, tags, timestamp_ms = row
        event = {
            "event_type": "T",
            "content_type": "text/plain",
            "payload": payload,
            "tags": list(tags),
            "metadata": [],
            "timestamp_ms": timestamp_ms,
        }
        numbers = {"persistence_id": pid, "first": nr, "last": nr, "appended_ms": timestamp_ms}
        return {"_id": f"{pid}/{nr}", **numbers, "events": [event]}


class ActorTsSubject(MongodbSubject):
    """Layout `actor-ts`, as the framework creates it."""

    layout, events = "actor-ts", "events"

    def create(self) -> None:
        entity = [("persistenceId", 1), ("sequenceNr", 1)]
        self.database[self.events].create_index(entity, unique=True)
        self.database[self.events].create_index([("tags", 1), ("timestamp", 1)])
        super().create()

    def compact(self, pid: str, last: int) -> None:
        """Delete an entity's events up to a sequence number, as after a snapshot."""
        self.database[self.events].delete_many({"persistenceId": pid, "sequenceNr": {"$lte": last}})
        raised = {"$max": {"deletedTo": float(last)}}
        self.database["events_meta"].update_one({"_id": pid}, raised, upsert=True)

    def undelete(self, pid: str, last: int) -> None:
        self.database["events_meta"].update_one({"_id": pid}, {"$set": {"deletedTo": last}})

    def init_again(self) -> None:
        self.installer().uninstall(None, drop_events=False)
        self.installer().install(None)

    def document(self, row: Row) -> dict[str, Any]:
        pid, nr, payload, tags, timestamp_ms = row
        event = {
            "persistenceId": pid,
            "sequenceNr": nr,
            "payload": None if payload is None else payload.decode(),
            "timestamp": float(timestamp_ms),  # as JavaScript's driver writes large numbers
        }
        return event | ({"tags": list(tags)} if tags else {})


SUBJECTS: Mapping[str, type[MongodbSubject]] = {
    subject.layout: subject for subject in (BridgeSubject, ActorTsSubject)
}
