"""Describes a journal collection and converts its documents to events."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import Any

from bridge.core.model.rows import JournalRow, new_row
from bridge.core.watermark.requests import EventRange
from bridge.journals.shared.rows.mapper import manifest
from bridge.journals.watermark.events import converted

__all__ = ["Fields", "MongodbCollection"]

_MAX_APPEND = 1_000_000
"""More events than a document of 16 MB can hold."""

_NAME_AND_VALUE = itemgetter("name", "value")


@dataclass(frozen=True, slots=True)
class Fields:
    """The field names of a layout.

    Attributes:
        first, last: the first and last sequence number in the document. They are the same field if
            a document holds one event.
        time: the indexed timestamp, in epoch milliseconds.
    """

    persistence_id: str
    first: str
    last: str
    time: str


_FIELDS = {
    # One document per append, so an append is atomic without a transaction.
    "bridge": Fields("persistence_id", "first", "last", "appended_ms"),
    # One document per event. The events of an append are inserted one by one.
    "actor-ts": Fields("persistenceId", "sequenceNr", "sequenceNr", "timestamp"),
}


@dataclass(frozen=True, slots=True)
class MongodbCollection:
    """A journal's collection.

    Attributes:
        layout: ``bridge`` or ``actor-ts``.
        metadata_name: overrides the default name of actor-ts's metadata collection.
    """

    layout: str
    name: str
    metadata_name: str | None = None

    @property
    def metadata(self) -> str:
        """The collection in which actor-ts records deletions."""
        return self.metadata_name or f"{self.name}_meta"

    @property
    def records_deletions(self) -> bool:
        """Whether the application records in `metadata` how far it has deleted each entity."""
        return self.layout == "actor-ts"

    @property
    def fields(self) -> Fields:
        """The field names of this layout."""
        return _FIELDS[self.layout]

    @property
    def entity_index(self) -> list[tuple[str, int]]:
        """Keys of the index on entity and sequence number. With actor-ts, the application owns
        it.
        """
        return [(self.fields.persistence_id, 1), (self.fields.last, 1)]

    @property
    def time_index(self) -> list[tuple[str, int]]:
        """Keys of the index by time."""
        return [(self.fields.time, 1), *self.entity_index]

    def ending_in(self, ranges: Iterable[EventRange]) -> dict[str, Any]:
        """Return an index filter for documents whose last event is in one of the ranges.

        Entities with the same sequence numbers share a clause, because the server plans each.
        """
        entities: dict[tuple[int, int], list[str]] = defaultdict(list)
        for pid, first, last in ranges:
            entities[first, last].append(pid)
        fields = self.fields
        clauses = [
            {
                fields.persistence_id: {"$in": pids} if len(pids) > 1 else pids[0],
                fields.last: {"$gte": first, "$lte": last},
            }
            for (first, last), pids in entities.items()
        ]
        return {"$or": clauses} if len(clauses) > 1 else clauses[0]

    def rows(self, document: dict[str, Any]) -> list[JournalRow]:
        """Return a document's events, with an `UnreadableRow` for each one that is malformed.

        Raises:
            KeyError, TypeError, ValueError, ArithmeticError: the document has no valid persistence
                id or sequence numbers.
        """
        fields = self.fields
        pid = document[fields.persistence_id]
        first, last = document[fields.first], document[fields.last]
        if not isinstance(pid, str) or not 0 <= last - first < _MAX_APPEND:
            raise ValueError("its persistence id or sequence numbers are invalid")
        if self.layout == "actor-ts":
            return [converted(pid, int(last), _foreign_row, document)]
        return [converted(pid, nr, _own_row, (document, nr)) for nr in range(first, last + 1)]

    def tags(self, document: dict[str, Any]) -> Iterator[Sequence[str]]:
        """Yield each event's tags, skipping values that are not strings."""
        events = [document] if self.layout == "actor-ts" else document.get("events")
        for event in events if isinstance(events, list) else ():
            tags = event.get("tags") if isinstance(event, dict) else None
            yield [tag for tag in tags if isinstance(tag, str)] if isinstance(tags, list) else ()


def _own_row(numbered: tuple[dict[str, Any], int]) -> JournalRow:
    document, number = numbered
    event = document["events"][number - document["first"]]
    payload, tags, time_ms = event["payload"], _tags(event["tags"]), event["timestamp_ms"]
    kind, content_type = event["event_type"], event["content_type"]
    pairs = tuple(sorted(map(_NAME_AND_VALUE, event["metadata"])))
    pid = document["persistence_id"]
    return new_row((pid, number, payload, tags, time_ms, kind, content_type, pairs, ()))


def _tags(found: object) -> tuple[str, ...]:
    if isinstance(found, list):
        return tuple(dict.fromkeys(filter(None, found)))
    if found is not None:
        raise TypeError("its tags are not an array")
    return ()


def _foreign_row(document: dict[str, Any]) -> JournalRow:
    """Convert an actor-ts document. JavaScript numbers may be stored as floats."""
    text = document["payload"]
    data = None if text is None else text.encode()
    pid, number = document["persistenceId"], int(document["sequenceNr"])
    tags, time_ms = _tags(document.get("tags")), int(document["timestamp"])
    return new_row((pid, number, data, tags, time_ms, manifest(data), "application/json", (), ()))
