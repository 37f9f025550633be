"""What to read in MongoDB, and how its documents become events."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from bridge.core.rows import JournalRow
from bridge.core.store_questions import EventRange
from bridge.journals.layouts import manifest

__all__ = ["Fields", "MongodbCollection"]


@dataclass(frozen=True, slots=True)
class Fields:
    """Where a document has its keys.

    Attributes:
        first, last: numbers of its events; the same field where a document is one event.
        time: by which the index finds it, milliseconds since 1970.
    """

    persistence_id: str
    first: str
    last: str
    time: str


_FIELDS = {
    # A document is an append: it is stored as a whole or not at all, without a transaction.
    "bridge": Fields("persistence_id", "first", "last", "appended_ms"),
    # A document is an event. Those of one append are inserted one after the other.
    "actor-ts": Fields("persistenceId", "sequenceNr", "sequenceNr", "timestamp"),
}


@dataclass(frozen=True, slots=True)
class MongodbCollection:
    """A journal's collection.

    Attributes:
        layout: ``bridge`` or ``actor-ts``.
        metadata_name: another name than actor-ts's own for the collection beside it.
    """

    layout: str
    name: str
    metadata_name: str | None = None

    @property
    def metadata(self) -> str:
        """The collection in which actor-ts notes what it has deleted."""
        return self.metadata_name or "events_meta"

    @property
    def fields(self) -> Fields:
        """Where its documents have their keys."""
        return _FIELDS[self.layout]

    @property
    def entity_index(self) -> list[tuple[str, int]]:
        """Keys of the index by entity and number; with actor-ts it is the application's own."""
        return [(self.fields.persistence_id, 1), (self.fields.last, 1)]

    @property
    def time_index(self) -> list[tuple[str, int]]:
        """Keys of the index by time."""
        return [(self.fields.time, 1), *self.entity_index]

    def ending_in(self, wanted: EventRange) -> dict[str, Any]:
        """The filter for documents whose last event is in a range: a range of the index."""
        numbers = {"$gte": wanted.first, "$lte": wanted.last}
        return {self.fields.persistence_id: wanted.persistence_id, self.fields.last: numbers}

    def rows(self, document: dict[str, Any]) -> Iterator[JournalRow]:
        """The events of a document.

        Raises:
            KeyError, TypeError, ValueError, AttributeError: it is none of this layout.
        """
        if self.layout == "actor-ts":
            yield _foreign_row(document)
            return
        for number, event in enumerate(document["events"], document["first"]):
            yield JournalRow(
                document["persistence_id"],
                number,
                event["payload"],
                tuple(event["tags"]),
                event["timestamp_ms"],
                event["event_type"],
                event["content_type"],
                tuple(sorted((pair["name"], pair["value"]) for pair in event["metadata"])),
                (),
            )

    def tags(self, document: dict[str, Any]) -> Iterator[Sequence[str]]:
        """The tags of each event of a document."""
        events = [document] if self.layout == "actor-ts" else document["events"]
        return (event.get("tags") or () for event in events)


def _foreign_row(document: dict[str, Any]) -> JournalRow:
    """JavaScript's numbers may come as floats."""
    text = document["payload"]
    data = None if text is None else text.encode()
    return JournalRow(
        document["persistenceId"],
        int(document["sequenceNr"]),
        data,
        tuple(dict.fromkeys(tag for tag in document.get("tags") or () if tag)),
        int(document["timestamp"]),
        manifest(data),
        "application/json",
        (),
        (),
    )
