"""Keep the keys of the events that were purged last, so that their payloads need not stay.

The keys refill the dedupe window when a relay starts, and show that a missing event was purged
rather than lost in a restore. They are a ring of small rows in `bridge_state`, so a purge rewrites
little.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import groupby

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import RowKey
from bridge.core.relay.effects import Attached
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import RECENT_EVENTS, JournalReader

__all__ = ["PurgedKey", "ReaderWithPurgedKeys", "appended", "keys_in"]

_COUNT = "keys"
"""The row with the number of keys that were ever appended."""
_ROW_KEYS = 200
_ROWS = RECENT_EVENTS // _ROW_KEYS + 1


class PurgedKey(RowKey):
    """The key of an event whose copy was purged."""

    __slots__ = ()


def appended(stored: Callable[[str], str | None], keys: Sequence[RowKey]) -> dict[str, str]:
    """Return the rows to write, by key, that append `keys` to the ring; `stored` reads a row."""
    count = int(stored(_COUNT) or 0)
    rows = {_COUNT: str(count + len(keys))}
    for row, numbered in groupby(enumerate(keys, count), lambda pair: pair[0] // _ROW_KEYS):
        begun = json.loads(stored(_name(row)) or "[]") if row * _ROW_KEYS < count else []
        rows[_name(row)] = json.dumps(
            [*begun, *(key for _, key in numbered)], separators=(",", ":")
        )
    return rows


def keys_in(rows: Mapping[str, str]) -> list[RowKey]:
    """Return the keys of the ring, oldest first."""
    last = (int(rows.get(_COUNT, 0)) - 1) // _ROW_KEYS
    names = map(_name, range(max(0, last + 1 - _ROWS), last + 1))
    return [PurgedKey(*key) for name in names for key in json.loads(rows.get(name, "[]"))]


def _name(row: int) -> str:
    return f"keys {row % _ROWS}"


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
