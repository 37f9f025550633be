"""Parse the messages of PostgreSQL's replication protocol and its `pgoutput` plugin.

It covers what an insert-only publication sends in protocol version 1: whole transactions in commit
order, with values in text format.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import count
from struct import Struct
from typing import Any

__all__ = [
    "BEGIN",
    "COMMIT",
    "COPIED_BYTES",
    "HEAD",
    "MESSAGES",
    "Begin",
    "Commit",
    "Insert",
    "Keepalive",
    "Message",
    "RelationMessage",
    "begin_of",
    "columns_of",
    "commit_of",
    "head_of",
    "is_transactional",
    "message_of",
    "parse",
    "status_update",
    "values_of",
]


@dataclass(slots=True)
class Keepalive:
    """All commits before `lsn` have been sent. `requests_reply`: the server requests a reply."""

    lsn: int
    requests_reply: bool


@dataclass(slots=True)
class Begin:
    """The start of a transaction that was committed at `lsn`, and at `time_ms`."""

    lsn: int
    time_ms: int = 0


@dataclass(slots=True)
class Commit:
    """The end of a transaction; `lsn` is the end of its commit record."""

    lsn: int


@dataclass(slots=True)
class RelationMessage:
    """Describes the rows of one relation from here on.

    Attributes:
        columns: the name of each, in the database's encoding, and the oid of its type.
        schema, name: in the database's encoding.
    """

    oid: int
    columns: tuple[tuple[bytes, int], ...]
    schema: bytes = b""
    name: bytes = b""


@dataclass(slots=True)
class Insert:
    """A row of a relation; `values_of` reads it from the whole message.

    A logical decoding message counts as a row of `MESSAGES`, which `message_of` reads.
    """

    relation: int
    message: bytes | memoryview


MESSAGES = 0
"""No relation has this oid."""

Message = Keepalive | Begin | Commit | RelationMessage | Insert

_KEEPALIVE = Struct("!cqqb")  # kind, LSN, clock, reply requested
_STATUS_UPDATE = Struct("!cqqqqb")  # kind, LSN written, flushed and applied, clock, reply requested
_HEADER = 25  # before the plugin's message: kind, two LSNs, clock
_LSN = Struct("!q")
_BEGIN = Struct("!qq")
_EPOCH_MS = 946_684_800_000  # the server counts from the year 2000
_PREFIX = _HEADER + 10  # of a logical decoding message, after its flags and LSN
_COUNT = Struct("!h")
_length_at = Struct("!xi").unpack_from  # after the kind of a value
_OID = Struct("!I")
_KIND, _VALUES = _HEADER, _HEADER + 8  # values follow the table's oid, "N" and their count
_IS_KEEPALIVE, _IS_INSERT, _IS_BEGIN, _IS_COMMIT, _IS_PRINTED = b"kIBCt"
_Data = bytes | memoryview

COPIED_BYTES = 65_536
"""Up to this size, a copy of a message is faster to read than a view."""

HEAD = slice(_KIND, _KIND + 5)
"""The kind of a message, such as `BEGIN` or `COMMIT`, and for an insert also its relation."""

BEGIN, COMMIT = b"B", b"C"


def parse(data: _Data) -> Message | None:
    """Parse one message of the copy stream; return None for one that is irrelevant to rows.

    Raises:
        ValueError: an insert-only publication does not send this kind of message.
    """
    if data[0] == _IS_KEEPALIVE:
        _, lsn, _, requests_reply = _KEEPALIVE.unpack(data)
        return Keepalive(lsn, bool(requests_reply))
    kind = data[_KIND]
    if kind == _IS_INSERT:
        return Insert(_OID.unpack_from(data, _KIND + 1)[0], data)
    if kind == _IS_BEGIN:
        return Begin(*begin_of(data))
    if kind == _IS_COMMIT:
        return Commit(commit_of(data))
    return _rare(bytes([kind]), data)


def _rare(kind: bytes, data: _Data) -> RelationMessage | Insert | None:
    match kind:
        case b"R":
            return _relation(bytes(data))
        case b"M":
            return Insert(MESSAGES, data)
        case b"O" | b"Y":  # origin, type
            return None
        case b"U" | b"D" | b"T":  # the publication was changed, which its catalog entry shows
            return None
        case _:
            raise ValueError(f"unknown message {kind!r}")


def status_update(lsn: int, *, requests_reply: bool = False, flushed: int = 0) -> bytes:
    """Encode a standby status update; optionally request a `Keepalive`.

    Args:
        lsn: has been received.
        flushed: the slot may advance to it; 0 for no position.
    """
    return _STATUS_UPDATE.pack(b"r", lsn, flushed, 0, 0, requests_reply)


def begin_of(data: _Data) -> tuple[int, int]:
    """Return the fields of a `Begin`."""
    lsn, time_us = _BEGIN.unpack_from(data, _KIND + 1)
    return lsn, time_us // 1000 + _EPOCH_MS


def commit_of(data: _Data) -> int:
    """Return the LSN of a `Commit`."""
    lsn: int = _LSN.unpack_from(data, _KIND + 10)[0]
    return lsn


def head_of(relation: int) -> bytes:
    """Return the `HEAD` of a relation's inserts."""
    return b"I" + _OID.pack(relation)


def columns_of(
    messages: Sequence[_Data], slots: Iterable[Sequence[int | None]], width: int
) -> list[list[Any]]:
    """Return `width` columns of the values in some inserts.

    Each is a slice of its message, so a view if that is one, or None for NULL. An insert has every
    value in full, also those that the table keeps in TOAST.

    Args:
        slots: for each message and each column of its relation, where the value goes; None leaves
            it out.
    """
    values: list[Any] = [None] * (width * len(messages))
    for first, data, row_slots in zip(count(0, width), messages, slots, strict=False):
        at = _VALUES
        for slot in row_slots:
            if data[at] != _IS_PRINTED:
                at += 1
                continue
            [length] = _length_at(data, at)
            start = at + 5
            at = start + length
            if slot is not None:
                values[first + slot] = data[start:at]
    return [values[slot::width] for slot in range(width)]


def values_of(message: _Data, slots: Sequence[int | None], width: int) -> list[Any]:
    """Do as `columns_of` for one insert."""
    return [value for [value] in columns_of([message], [slots], width)]


def is_transactional(row: Insert) -> bool:
    """Return False for a logical decoding message that is sent outside its transaction."""
    return row.relation != MESSAGES or bool(row.message[_KIND + 1] & 1)


def message_of(row: Insert, prefix: bytes) -> bytes | memoryview | None:
    """Return the content of a logical decoding message; None if it has another prefix."""
    end = _PREFIX + len(prefix) + 1
    return row.message[end + 4 :] if row.message[_PREFIX:end] == prefix + b"\0" else None


def _relation(data: bytes) -> RelationMessage:
    """Parse a Relation message, which starts with oid, schema, name and replica identity."""
    schema, name, _ = data[_KIND + 5 :].split(b"\0", 2)
    at = _KIND + 5 + len(schema) + len(name) + 3
    [width] = _COUNT.unpack_from(data, at)
    at += 2
    columns = []
    for _ in range(width):
        end = data.index(0, at + 1)
        columns.append((data[at + 1 : end], _OID.unpack_from(data, end + 1)[0]))
        at = end + 9
    return RelationMessage(_OID.unpack_from(data, _KIND + 1)[0], tuple(columns), schema, name)
