"""`bridge_state` in MongoDB: a `StateTable`."""

from collections.abc import Mapping

from bson import Timestamp

from bridge.core.model.cursor import JournalIdentity
from bridge.errors import SetupError, UnavailableError
from bridge.journals.mongodb.client import MongodbDatabase, mongodb_errors
from bridge.journals.ports.state import StateChange

__all__ = ["STATE", "MongodbState"]

STATE = "bridge_state"
"""The collection that relays write to."""


class MongodbState:
    """The document of one relay, (app, journal); `events` names the journal's collection."""

    def __init__(self, relay: tuple[str, str], events: str) -> None:
        self.relay = relay
        self._events = events
        self._key = {"_id": "/".join(relay)}
        self._feed_key = {"_id": "/".join((*relay, "feed"))}
        self._established = ""

    def identity(self, database: MongodbDatabase, _: JournalIdentity | None) -> JournalIdentity:
        self._established = self._system(database)
        return JournalIdentity(self._established, 0, None)

    def read(self, database: MongodbDatabase) -> Mapping[str, str]:
        with mongodb_errors("reading the witness"):
            return database[STATE].find_one(self._key) or {}

    def update(self, database: MongodbDatabase, change: StateChange) -> None:
        if values := change(self.read(database)):
            with mongodb_errors("writing a witness"):  # one document, so they change together
                database[STATE].update_one(self._key, {"$set": values}, upsert=True)

    def note_feed_start(self, database: MongodbDatabase, time: Timestamp) -> None:
        """Note where the change stream starts, unless that is noted for this collection."""
        if self.feed_start(database) is None:
            note = {"collection": self._system(database), "time": time}
            database[STATE].replace_one(self._feed_key, note, upsert=True)

    def feed_start(self, database: MongodbDatabase) -> Timestamp | None:
        """Return the noted start; None if it is that of another collection, as after a reload."""
        note = database[STATE].find_one({**self._feed_key, "collection": self._system(database)})
        return None if note is None else note["time"]

    def forget(self, database: MongodbDatabase) -> None:
        """Delete the witnesses and the start of the change stream."""
        database[STATE].delete_many({"$or": [self._key, self._feed_key]})

    def require_unchanged(self, database: MongodbDatabase) -> None:
        """Raise unless the collection is the one that `identity` saw last."""
        if self._system(database) != self._established:
            raise UnavailableError(
                f"MongoDB: another collection has taken the name {self._events}",
                "the relay reconnects and checks it against its cursor",
                code="database-unavailable",
            )

    def _system(self, database: MongodbDatabase) -> str:
        """Return the collection's UUID, which changes when it is recreated.

        Compatible servers may have none; then only the witness detects a replacement.
        """
        with mongodb_errors("looking up the journal's collection"):
            found = list(database.list_collections(filter={"name": self._events}))
        if not found:
            raise SetupError(
                f"MongoDB: there is no collection {self._events} in the url's database",
                "run `bridge init`, or correct database and table",
                code="journal-unfit",
            )
        uuid = found[0].get("info", {}).get("uuid", "")
        return uuid.hex() if isinstance(uuid, bytes) else str(uuid)
