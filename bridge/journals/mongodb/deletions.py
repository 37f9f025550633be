"""The deletions that actor-ts records in MongoDB, and their state at `bridge init`."""

from collections.abc import Callable, Iterable, Sequence

from bridge.core.watermark.requests import Deletion, DeletionsRead
from bridge.journals.mongodb.client import Document, Documents, MongodbDatabase, mongodb_errors
from bridge.journals.mongodb.collection import MongodbCollection
from bridge.journals.mongodb.state import STATE
from bridge.journals.shared.rows.mapper import usable_id
from bridge.journals.watermark.events import deleted_number

__all__ = ["MongodbDeletions"]

_NOTED_AT_ONCE = 5_000


class MongodbDeletions:
    """A `DeletionReader` for the journal of `relay`, (app, journal).

    `bridge init` copies each entity's `deletedTo` to a document of `bridge_state`, whose id is a
    prefix and the persistence id. The prefix alone marks the copy as complete.

    Args:
        database: returns the database on the current connection.
    """

    def __init__(
        self,
        relay: tuple[str, str],
        collection: MongodbCollection,
        database: Callable[[], MongodbDatabase],
    ) -> None:
        self._prefix = "/".join((*relay, "deleted", ""))
        self._collection = collection
        self._database = database

    def read(self, persistence_ids: Sequence[str]) -> DeletionsRead:
        with mongodb_errors("querying deleted events"):
            deleted = _numbers(self._recorded.find({"_id": {"$in": list(persistence_ids)}}))
            ids = [self._prefix + pid for pid in ("", *deleted)]
            notes = list(self._state.find({"_id": {"$in": ids}})) if deleted else []
        noted = {note["_id"].removeprefix(self._prefix): note["deletedTo"] for note in notes}
        default = 0 if "" in noted else None
        return DeletionsRead(
            {pid: Deletion(to, noted.get(pid, default)) for pid, to in deleted.items()}
        )

    def listed(
        self, after: str, up_to: str | None, limit: int
    ) -> tuple[dict[str, int], str | None]:
        """Return the deletions of the entities in a range of ids; None stands for no upper end.

        Also returns the end of the range that was covered, which is lower if `limit` is reached.
        """
        ids = {"$gt": after} if up_to is None else {"$gt": after, "$lte": up_to}
        documents = list(self._recorded.find({"_id": ids}).sort("_id").limit(limit))
        return _numbers(documents), documents[-1]["_id"] if len(documents) == limit else up_to

    def note_at_init(self) -> None:
        """Copy the deletions, unless an earlier `bridge init` has done so."""
        if self._state.find_one({"_id": self._prefix}) is not None:
            return
        self.forget()  # what an interrupted attempt has left
        after: str | None = ""
        while after is not None:
            deleted, after = self.listed(after, None, _NOTED_AT_ONCE)
            self._note(deleted)
        self._note({"": 0})

    def forget(self) -> None:
        """Delete the copy, its marker first."""
        self._state.delete_one({"_id": self._prefix})
        # The prefix ends with "/", and "0" is the next character.
        self._state.delete_many({"_id": {"$gt": self._prefix, "$lt": f"{self._prefix[:-1]}0"}})

    def _note(self, deleted: dict[str, int]) -> None:
        notes = [{"_id": self._prefix + pid, "deletedTo": to} for pid, to in deleted.items()]
        if notes:
            self._state.insert_many(notes, ordered=False)

    @property
    def _recorded(self) -> Documents:
        return self._database()[self._collection.metadata]

    @property
    def _state(self) -> Documents:
        return self._database()[STATE]


def _numbers(documents: Iterable[Document]) -> dict[str, int]:
    """Return each entity's `deletedTo`, without the documents that name no entity or event."""
    numbers = {document["_id"]: deleted_number(document.get("deletedTo")) for document in documents}
    return {pid: to for pid, to in numbers.items() if to and usable_id(pid) == pid}
