"""What to read in MongoDB, and how its documents become events."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import EventRange
from bridge.journals.shared.row_mapper import manifest
from bridge.journals.watermark.events import converted

__all__ = ["Fields", "MongodbCollection"]

_MAX_APPEND = 1_000_000
"""More events than a document of 16 MB can hold."""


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
        """The events of a document; an `UnreadableRow` for each that is none of this layout.

        Raises:
            KeyError, TypeError, ValueError, ArithmeticError: it names no entity or no numbers.
        """
        fields = self.fields
        pid, first, last = (
            document[key] for key in (fields.persistence_id, fields.first, fields.last)
        )
        if not isinstance(pid, str) or not 0 <= last - first < _MAX_APPEND:
            raise ValueError("its entity or its numbers are unusable")
        if self.layout == "actor-ts":
            yield converted(pid, int(last), partial(_foreign_row, document))
            return
        for number in range(first, last + 1):
            yield converted(pid, number, partial(_own_row, document, number))

    def tags(self, document: dict[str, Any]) -> Iterator[Sequence[str]]:
        """The tags of each event of a document, as far as they are strings."""
        events = [document] if self.layout == "actor-ts" else document.get("events")
        for event in events if isinstance(events, list) else ():
            tags = event.get("tags") if isinstance(event, dict) else None
            yield [tag for tag in tags if isinstance(tag, str)] if isinstance(tags, list) else ()


def _own_row(document: dict[str, Any], number: int) -> JournalRow:
    event = document["events"][number - document["first"]]
    return JournalRow(
        document["persistence_id"],
        number,
        event["payload"],
        _tags(event["tags"]),
        event["timestamp_ms"],
        event["event_type"],
        event["content_type"],
        tuple(sorted((pair["name"], pair["value"]) for pair in event["metadata"])),
        (),
    )


def _tags(found: object) -> tuple[str, ...]:
    if not isinstance(found, list | None):
        raise TypeError("its tags are no array")
    return tuple(dict.fromkeys(tag for tag in found or () if tag))


def _foreign_row(document: dict[str, Any]) -> JournalRow:
    """JavaScript's numbers may come as floats."""
    text = document["payload"]
    data = None if text is None else text.encode()
    return JournalRow(
        document["persistenceId"],
        int(document["sequenceNr"]),
        data,
        _tags(document.get("tags")),
        int(document["timestamp"]),
        manifest(data),
        "application/json",
        (),
        (),
    )
