"""The `Installer` for MongoDB, and its checks of a collection."""

import json
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial

from bridge.journals.mongodb.change_stream import has_change_streams, majority_commit_point
from bridge.journals.mongodb.client import (
    MongodbClient,
    MongodbDatabase,
    is_indexed,
    mongodb_errors,
)
from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.deletions import MongodbDeletions
from bridge.journals.mongodb.state import STATE, MongodbState
from bridge.journals.ports.findings import Finding, Inspection, error, refuse, warning
from bridge.journals.ports.journal import Installer
from bridge.journals.ports.risks import Risk
from bridge.journals.shared.messages import holds_events, refuse_role
from bridge.journals.watermark.install import noting_deletions

__all__ = ["MongodbInstaller"]

_TIME_INDEX = "bridge_by_time"

_FOLLOW = (
    "run MongoDB as a replica set (one member is enough) with `ordering: auto`, so that the relay "
    "follows the change stream"
)

_refuse_role = partial(
    refuse_role, database="MongoDB", instead="grant readWrite on the journal's database"
)


class MongodbInstaller(Installer):
    """Creates the indexes for the relay (app, journal); collections are created implicitly.

    Args:
        ordering: as for `MongodbStore`.
    """

    def __init__(
        self,
        relay: tuple[str, str],
        url: str,
        collection: MongodbCollection,
        ordering: str = "auto",
    ) -> None:
        self._ordering = ordering
        self._relay = relay
        self._url = url
        self._collection = collection
        self._state = MongodbState(relay, collection.name)

    def plan(self, relay_role: str | None) -> Sequence[str]:
        _refuse_role(relay_role)
        with self._database() as database:
            missing = self._missing(database)
        return [
            f"db.{self._collection.name}.createIndex({json.dumps(dict(keys))}, "
            f"{json.dumps({'name': name})})"
            for name, keys in missing.items()
        ]

    def install(self, relay_role: str | None) -> None:
        _refuse_role(relay_role)
        with self._database() as database:
            for name, keys in self._missing(database).items():
                database[self._collection.name].create_index(keys, name=name)
        if self._collection.records_deletions:
            with noting_deletions(), self._database() as database:
                events = database[self._collection.name]
                if self._ordering != "watermark" and has_change_streams(events):
                    self._state.note_feed_start(database, majority_commit_point(events))
                self._deletions(database).note_at_init()

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        _refuse_role(relay_role)
        events = f"db.{self._collection.name}"
        if self._collection.layout == "bridge":
            remove = f"{events}.drop()" + ("" if drop_events else " // only if it is empty")
        else:
            remove = f"{events}.dropIndex({json.dumps(_TIME_INDEX)})"
        forget = json.dumps({"_id": {"$regex": self._own_state}})
        return [
            remove,
            f"db.{STATE}.deleteMany({forget})",
            f"db.{STATE}.drop() // only if it is empty",
        ]

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        _refuse_role(relay_role)
        with self._database() as database:
            events = database[self._collection.name]
            if self._collection.layout != "bridge":
                if _TIME_INDEX in events.index_information():
                    events.drop_index(_TIME_INDEX)
            elif not drop_events and events.find_one() is not None:
                raise holds_events(self._collection.name)
            else:
                events.drop()
            self._deletions(database).forget()
            self._state.forget(database)
            if database[STATE].find_one() is None:
                database[STATE].drop()

    def inspect(self) -> Inspection:
        with self._database() as database:
            return Inspection(tuple(_findings(database, self._collection)))

    def risks(self) -> Sequence[Risk]:
        """Implement `SeesRisks`."""
        collection = self._collection
        with self._database() as database:
            if not collection.records_deletions or (
                self._ordering != "watermark" and has_change_streams(database[collection.name])
            ):
                return []
            if database[collection.metadata].find_one({"deletedTo": {"$gt": 0}}) is None:
                return []
        what = (
            f"the application deletes events of {collection.name} ({collection.metadata} says so), "
            "and without the change stream those that the relay has not read are lost"
        )
        return [Risk("deleted-events", what, _FOLLOW)]

    def is_in_use(self) -> bool:
        """Implement `SeesRisks`."""
        with self._database() as database:
            own = {"_id": {"$regex": self._own_state}}
            return database[STATE].find_one(own) is not None

    @property
    def _own_state(self) -> str:
        """The pattern for the ids of this relay's documents in `bridge_state`."""
        return f"^{'/'.join(self._relay)}(/|$)"

    def _missing(self, database: MongodbDatabase) -> dict[str, list[tuple[str, int]]]:
        """Return the keys of the indexes to create, by name."""
        refuse([layout_problem(database, self._collection)])
        wanted = {_TIME_INDEX: self._collection.time_index}
        if self._collection.layout == "bridge":
            wanted["bridge_by_entity"] = self._collection.entity_index
        events = database[self._collection.name]
        return {name: keys for name, keys in wanted.items() if not is_indexed(events, keys)}

    def _deletions(self, database: MongodbDatabase) -> MongodbDeletions:
        return MongodbDeletions(self._relay, self._collection, lambda: database)

    @contextmanager
    def _database(self) -> Iterator[MongodbDatabase]:
        with (
            closing(MongodbClient(self._url)) as client,
            mongodb_errors(f"journal {self._relay[1]}"),
        ):
            yield client.database()


def layout_problem(database: MongodbDatabase, collection: MongodbCollection) -> Finding | None:
    """Return why a collection does not fit the layout; one that `init` creates may be absent."""
    hint = "correct database, layout and table in the configuration"
    event = database[collection.name].find_one()
    if event is None:
        if collection.layout == "bridge" or collection.name in database.list_collection_names():
            return None
        return error(f"there is no collection {collection.name} in database {database.name}", hint)
    try:
        collection.rows(event)
    except (AttributeError, KeyError, TypeError, ValueError) as e:
        what = f"collection {collection.name} does not have layout {collection.layout}: {e!r}"
        return error(what, hint)
    return None


def _findings(database: MongodbDatabase, collection: MongodbCollection) -> Iterator[Finding]:
    problem = layout_problem(database, collection)
    if problem is not None:
        yield problem
        return
    events = database[collection.name]
    if not is_indexed(events, collection.entity_index):
        yield error(
            f"{collection.name} has no index by entity and number",
            "run `bridge init`; with layout actor-ts the application creates it",
        )
    elif not is_indexed(events, collection.time_index):
        yield warning(
            f"{collection.name} has no index by time: events are found by scanning every entity",
            "run `bridge init`",
        )
