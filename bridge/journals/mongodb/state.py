"""Identity of a journal in MongoDB, and the witness that a restored copy of it lacks."""

from collections.abc import Mapping
from typing import Any

from pymongo.database import Database

from bridge.core.model.cursor import JournalIdentity
from bridge.errors import SetupError, UnavailableError
from bridge.journals.mongodb.client import mongodb_errors
from bridge.journals.shared.witness import new_token, renewed, require_same

__all__ = ["STATE", "StateKeeper"]

STATE = "bridge_state"
"""The collection that relays write to."""


class StateKeeper:
    """Reads and writes `bridge_state` for one shard of one journal.

    Args:
        relay: (app, journal).
        events: name of the journal's collection.
    """

    def __init__(self, relay: tuple[str, str], events: str, shard: int) -> None:
        self._relay = relay
        self._events = events
        self._shard = shard
        self._established = ""

    def establish(
        self, database: Database[dict[str, Any]], named: JournalIdentity | None
    ) -> JournalIdentity:
        """Make sure that it is the journal that a cursor names; without one write a witness."""
        self._established = self._system(database)
        found = JournalIdentity(self._established, 0, None)
        if named is None:
            return self.renew(database, found)
        require_same(self._relay, named, found, set(self._witnesses(database).values()))
        return named

    def require_unchanged(self, database: Database[dict[str, Any]]) -> None:
        """Raise unless the collection is the one that was established last."""
        if self._system(database) != self._established:
            raise UnavailableError(
                f"MongoDB: another collection has taken the name {self._events}",
                "the relay compares it with its cursor, and says what to do",
                code="database-unavailable",
            )

    def renew(
        self, database: Database[dict[str, Any]], committed: JournalIdentity
    ) -> JournalIdentity:
        """See :meth:`bridge.journals.ports.journal.JournalReader.renew_witness`."""
        present = self._witnesses(database)
        identity, values = renewed(committed, present, self._shard, new_token())
        if values:
            with mongodb_errors("writing a witness"):  # in one document: they change together
                mine = {"_id": "/".join(self._relay)}
                database[STATE].update_one(mine, {"$set": values}, upsert=True)
        return identity

    def _system(self, database: Database[dict[str, Any]]) -> str:
        """The id of the journal's collection: another one when it was made anew.

        Servers that only speak the protocol may have none; then the witness alone tells.
        """
        with mongodb_errors("asking for the journal's collection"):
            found = list(database.list_collections(filter={"name": self._events}))
        if not found:
            raise SetupError(
                f"MongoDB: there is no collection {self._events} in the url's database",
                "run `bridge init`, or correct database and table",
                code="journal-unfit",
            )
        uuid = found[0].get("info", {}).get("uuid", "")
        return uuid.hex() if isinstance(uuid, bytes) else str(uuid)

    def _witnesses(self, database: Database[dict[str, Any]]) -> Mapping[str, str]:
        with mongodb_errors("reading the witness"):
            found = database[STATE].find_one({"_id": "/".join(self._relay)}) or {}
        return {key: value for key, value in found.items() if key.startswith("witness")}
