"""Keep the keys of the events that were purged last, so that their payloads need not stay.

The keys refill the dedupe window when a relay starts, and show that a missing event was purged
rather than lost in a restore. They are a ring of small rows in `bridge_state`, so a purge rewrites
little. A second ring has the digests of events with sequence numbers of their own, to tell a row
that is inserted again from a new event with the same number.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Any, NamedTuple

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import RowKey
from bridge.core.relay.effects import Attached
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import RECENT_EVENTS, JournalReader
from bridge.layouts import Layout

__all__ = [
    "DIGESTS",
    "CopyDigest",
    "PurgedKey",
    "ReaderWithPurgedKeys",
    "appended",
    "digested_names",
    "digests_in",
    "keys_in",
]

_KEYS, DIGESTS = "keys", "digests"
"""The names of the rings. The row of that name counts the entries that were ever appended."""
_ROW_KEYS = 200
_ROWS = RECENT_EVENTS // _ROW_KEYS + 1


class PurgedKey(RowKey):
    """The key of an event whose copy was purged."""

    __slots__ = ()


class CopyDigest(NamedTuple):
    """A copy's key, the database's digest of its `digested_names`, and its time."""

    persistence_id: str
    sequence_nr: int
    digest: str
    timestamp_ms: int | None


def digested_names(layout: Layout) -> list[str]:
    """Return the columns of a copy in which a row that is inserted again equals the first."""
    tags = ["tags"] if layout.tag_column else []
    return [
        "payload",
        "event_type",
        "metadata",
        *tags,
        *(["timestamp"] if layout.timestamp else []),
    ]


def appended(
    stored: Callable[[str], str | None], entries: Sequence[tuple[Any, ...]], ring: str = _KEYS
) -> dict[str, str]:
    """Return the rows to write, by key, that append `entries` to a ring; `stored` reads a row."""
    count = int(stored(ring) or 0)
    rows = {ring: str(count + len(entries))}
    for row, numbered in groupby(enumerate(entries, count), lambda pair: pair[0] // _ROW_KEYS):
        begun = json.loads(stored(_name(ring, row)) or "[]") if row * _ROW_KEYS < count else []
        rows[_name(ring, row)] = json.dumps(
            [*begun, *(entry for _, entry in numbered)], separators=(",", ":")
        )
    return rows


def keys_in(rows: Mapping[str, str]) -> list[RowKey]:
    """Return the keys of the events that were purged last, oldest first."""
    return [PurgedKey(*key) for key in _entries(rows, _KEYS)]


def digests_in(rows: Mapping[str, str]) -> list[CopyDigest]:
    """Return the digests of the events that were purged last, oldest first."""
    return list(map(CopyDigest._make, _entries(rows, DIGESTS)))


def _entries(rows: Mapping[str, str], ring: str) -> list[list[Any]]:
    last = (int(rows.get(ring, 0)) - 1) // _ROW_KEYS
    names = (_name(ring, row) for row in range(max(0, last + 1 - _ROWS), last + 1))
    return [entry for name in names for entry in json.loads(rows.get(name, "[]"))]


def _name(ring: str, row: int) -> str:
    return f"{ring} {row % _ROWS}"


class ReaderWithPurgedKeys(ForwardingReader):
    """A `JournalReader` of an outbox, whose recent events include those that were purged."""

    def __init__(self, reader: JournalReader, purged_keys: Callable[[], Sequence[RowKey]]) -> None:
        super().__init__(reader)
        self._purged_keys = purged_keys

    def attach(self, cursor: Cursor | None) -> Attached:
        attached = self._reader.attach(cursor)
        if isinstance(attached.position, BackfillPosition):
            return attached  # a backfill publishes purged events again
        return replace(attached, recent=[*self._purged_keys(), *attached.recent][-RECENT_EVENTS:])
