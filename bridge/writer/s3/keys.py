"""The object keys of a journal of layout `bridge`, and how to parse a listing of them.

Keys are relative to the journal's prefix::

    journal.json                          format and id of the journal
    events/{entity}/{countdown}.json      one append; an entity's newest one is listed first
    index/{100 s}/{ms},{entity},{last}    empty; there was an append at this time
    state/…                               the relays' state
"""

import hashlib
import re
from typing import NamedTuple

__all__ = [
    "EVENTS",
    "INDEX",
    "MANIFEST",
    "SIZE_UNIT",
    "STATE",
    "IndexEntry",
    "ListedAppend",
    "append_key",
    "entity_folder",
    "entity_name",
    "persistence_id_of",
]

MANIFEST, EVENTS, INDEX, STATE = "journal.json", "events/", "index/", "state/"

SIZE_UNIT = 1_000
"""An append's size modulo this is its number of events, so that a listing shows that number.

The key cannot hold it: concurrent appends must collide on one key, whatever their event counts.
"""

_NAME_MAX = 200
"""Servers that keep objects as files allow 255 bytes between two slashes."""

_HASHED = "=="
_COUNTDOWN_FROM = 10**19 - 1
_TIME_MAX_MS = 10**13 - 1
_NAME = r"(==[0-9a-f]{64}|(?:[A-Za-z0-9_-]|=[0-9a-f]{2})+)"
_APPEND_KEY = re.compile(rf"{EVENTS}{_NAME}/([0-9]{{19}})\.json")
_INDEX_KEY = re.compile(rf"{INDEX}([0-9]{{8}})/([0-9]{{5}}),{_NAME},([0-9]{{19}})")


def entity_name(persistence_id: str) -> str:
    """Return an id's form in keys: unusual bytes escaped as ``=hh``, or a hash if it is long."""
    raw = persistence_id.encode()
    name = re.sub(rb"[^A-Za-z0-9_-]", lambda found: b"=%02x" % ord(found[0]), raw).decode()
    return name if len(name) <= _NAME_MAX else _HASHED + hashlib.sha256(raw).hexdigest()


def persistence_id_of(name: str) -> str | None:
    """Invert `entity_name`. Return None for a hash: only the objects hold that id."""
    raw = re.sub(rb"=([0-9a-f]{2})", lambda found: bytes([int(found[1], 16)]), name.encode())
    persistence_id = raw.decode(errors="replace")
    return persistence_id if entity_name(persistence_id) == name else None


def entity_folder(name: str) -> str:
    """Return the key prefix of an entity's appends."""
    return f"{EVENTS}{name}/"


def append_key(name: str, first: int) -> str:
    """Return the key of the append that starts at `first`. Number 0 sorts after all others."""
    return f"{entity_folder(name)}{_COUNTDOWN_FROM - first:019d}.json"


class ListedAppend(NamedTuple):
    """An append as a listing shows it.

    Attributes:
        name: see `entity_name`.
        first, last: the sequence numbers of its events.
        size: in bytes.
    """

    name: str
    first: int
    last: int
    size: int

    @classmethod
    def of(cls, key: str, size: int) -> ListedAppend | None:
        """Parse a key, or return None. A corrupt append counts as one event, so it is read."""
        found = _APPEND_KEY.fullmatch(key)
        if found is None:
            return None
        first = _COUNTDOWN_FROM - int(found[2])
        return cls(found[1], first, first + max(size % SIZE_UNIT, 1) - 1, size)


class IndexEntry(NamedTuple):
    """An index entry. Entries sort like their keys, because a comma sorts before every name.

    Attributes:
        time_ms: the writer's clock, since 1970-01-01 UTC.
        name: see `entity_name`.
        last: the sequence number of the append's last event.
    """

    time_ms: int
    name: str
    last: int

    @classmethod
    def of(cls, key: str, size: int) -> IndexEntry | None:
        """Parse a key, or return None if the object is not an index entry."""
        found = None if size else _INDEX_KEY.fullmatch(key)
        return None if found is None else cls(int(found[1] + found[2]), found[3], int(found[4]))

    @property
    def key(self) -> str:
        """The entry's key. Times before 1970 or after 2286 are clamped."""
        bucket, rest_ms = divmod(min(max(self.time_ms, 0), _TIME_MAX_MS), 100_000)
        return f"{INDEX}{bucket:08d}/{rest_ms:05d},{self.name},{self.last:019d}"
