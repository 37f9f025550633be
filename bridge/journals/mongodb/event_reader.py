"""Read the events of many entities with few queries, in bounded memory."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Any

from pymongo.read_concern import ReadConcern

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import EventRange, EventsRead, leading_ranges
from bridge.journals.mongodb.client import Documents, mongodb_errors
from bridge.journals.mongodb.collection import MongodbCollection
from bridge.logs import get_logger

__all__ = ["MongodbEventReader", "events_of"]

_log = get_logger("bridge.journals.mongodb")

_HIGHEST = 2**63 - 1
_NUMBER = attrgetter("sequence_nr")

_MAX_AT_ONCE = 1_024
"""Entities in one query."""

_MAX_CLAUSES = 128
"""Different ranges of sequence numbers in one query."""


class MongodbEventReader:
    """Reads events by entity and sequence number.

    Args:
        replicated: the server may be a deposed primary that does not know it yet. A thorough read
            is then linearizable, which makes it find out.
    """

    def __init__(
        self, documents: Documents, collection: MongodbCollection, *, replicated: bool
    ) -> None:
        self._ordinary = self._thorough = documents
        if replicated:
            self._thorough = documents.with_options(read_concern=ReadConcern("linearizable"))
        self._collection = collection
        self._at_once = _MAX_AT_ONCE

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        """Implement `UnorderedStore.read`.

        An entity yields no events from a document with invalid sequence numbers on, so only it
        waits.
        """
        documents = self._thorough if thorough else self._ordinary
        with mongodb_errors("reading events"):
            while True:
                some = self._some(ranges, limits.max_rows)
                if len(some) == 1:
                    self._at_once = min(2 * self._at_once, _MAX_AT_ONCE)
                    return [self._read_one(documents, some[0], limits)]
                responses = self._read_together(documents, some, limits)
                if responses:
                    self._at_once = min(self._at_once + 1, _MAX_AT_ONCE)
                    return responses
                self._at_once = max(1, len(some) // 4)  # the events are large

    def _some(self, ranges: Sequence[EventRange], max_rows: int) -> Sequence[EventRange]:
        """Return the first ranges that fit into one query and one page; at least one."""
        some = leading_ranges(ranges[: self._at_once], max_rows)
        clauses: set[tuple[int, int]] = set()
        for count, (_, first, last) in enumerate(some):
            clauses.add((first, last))
            if len(clauses) > _MAX_CLAUSES:
                return some[:count]
        return some

    def _read_one(self, documents: Documents, wanted: EventRange, limits: PageLimits) -> EventsRead:
        # The range may end inside a document.
        found = documents.find(self._collection.ending_in([wanted._replace(last=_HIGHEST)]))
        most = min(wanted.last - wanted.first, limits.max_rows) + 1
        rows: list[JournalRow] = []
        size = 0
        with found.sort(self._collection.entity_index).limit(most):
            for document in found:
                events = _within(events_of(self._collection, document) or (), wanted)
                if not events:
                    break
                if len(rows) >= limits.max_rows or size >= limits.max_bytes:
                    return EventsRead(rows, True)
                rows += events
                size += sum([len(row.payload or b"") for row in events])
        return EventsRead(rows, False)

    def _read_together(
        self, documents: Documents, ranges: Sequence[EventRange], limits: PageLimits
    ) -> list[EventsRead]:
        """Return the events of the first ranges; nothing if the query exceeds a page's bytes."""
        rows: dict[str, list[JournalRow]] = defaultdict(list)
        broken: set[str] = set()
        size = 0
        fields = self._collection.fields
        for document in documents.find(self._collection.ending_in(ranges)):
            events = events_of(self._collection, document)
            if events is None:
                broken.add(document[fields.persistence_id])
                continue
            rows[document[fields.persistence_id]] += events
            for row in events:
                size += len(row.payload or b"")
            if size > limits.max_bytes:
                return []
        responses = []
        for wanted in ranges:
            found = sorted(_within(rows[wanted.persistence_id], wanted), key=_NUMBER)
            ends = fields.first == fields.last or (found and found[-1].sequence_nr == wanted.last)
            if wanted.persistence_id in broken or not ends:
                responses.append(self._read_one(documents, wanted, limits))
                size += sum([len(row.payload or b"") for row in responses[-1].rows])
                if size > limits.max_bytes:
                    break
            else:
                responses.append(EventsRead(found, False))
        return responses


def events_of(collection: MongodbCollection, document: dict[str, Any]) -> list[JournalRow] | None:
    """Return a document's events; if its key is invalid, log an error and return None."""
    try:
        return collection.rows(document)
    except (ArithmeticError, KeyError, TypeError, ValueError) as e:
        pid = document.get(collection.fields.persistence_id)
        reason = f"{type(e).__name__}: {e}"
        _log.error("entity_cannot_be_read", entity=pid, document=document["_id"], error=reason)
        return None


def _within(rows: Iterable[JournalRow], wanted: EventRange) -> list[JournalRow]:
    _, first, last = wanted
    return [row for row in rows if first <= row.sequence_nr <= last]
