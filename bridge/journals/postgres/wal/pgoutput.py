"""Parse the messages of PostgreSQL's replication protocol and its `pgoutput` plugin.

It covers what an insert-only publication sends in protocol version 1: whole transactions in commit
order, with values in text format.
"""

from collections.abc import Sequence
from struct import Struct
from typing import NamedTuple

__all__ = [
    "NULL",
    "Begin",
    "Commit",
    "Insert",
    "Keepalive",
    "Message",
    "RelationMessage",
    "element",
    "elements",
    "parse",
    "status_update",
]


class Keepalive(NamedTuple):
    """All commits before `lsn` have been sent. `requests_reply`: the server requests a reply."""

    lsn: int
    requests_reply: bool


class Begin(NamedTuple):
    """The start of a transaction that was committed at `lsn`."""

    lsn: int


class Commit(NamedTuple):
    """The end of a transaction; `lsn` is the end of its commit record."""

    lsn: int


class RelationMessage(NamedTuple):
    """Describes the rows of one relation from here on.

    Attributes:
        columns: the name of each, in the database's encoding, and the oid of its type.
    """

    oid: int
    columns: tuple[tuple[bytes, int], ...]


class Insert(NamedTuple):
    """A row of a relation; `elements` reads it from the whole message."""

    relation: int
    message: bytes | memoryview


Message = Keepalive | Begin | Commit | RelationMessage | Insert

_KEEPALIVE = Struct("!cqqb")  # kind, LSN, clock, reply requested
_STATUS_UPDATE = Struct("!cqqqqb")  # kind, LSN written, flushed and applied, clock, reply requested
_HEADER = 25  # before the plugin's message: kind, two LSNs, clock
_LSN = Struct("!q")
_COUNT = Struct("!h")
_LENGTH = Struct("!i")
_OID = Struct("!I")
_COPIED_BYTES = 65_536  # up to this size, a copy of a message is faster to read than a view
_KIND, _INSERTED = _HEADER, _HEADER + 6  # the tuple follows the table's oid and "N"

NULL = _LENGTH.pack(-1)


def parse(view: memoryview) -> Message | None:
    """Parse one message of the copy stream; return None for one that is irrelevant to rows.

    Raises:
        ValueError: an insert-only publication does not send this kind of message.
    """
    data = bytes(view[:_COPIED_BYTES])
    if data[:1] == b"k":
        _, lsn, _, requests_reply = _KEEPALIVE.unpack(data)
        return Keepalive(lsn, bool(requests_reply))
    match data[_KIND : _KIND + 1]:
        case b"I":
            whole = data if len(data) == len(view) else view
            return Insert(_OID.unpack_from(data, _KIND + 1)[0], whole)
        case b"B":
            return Begin(_LSN.unpack_from(data, _KIND + 1)[0])
        case b"C":
            return Commit(_LSN.unpack_from(data, _KIND + 10)[0])
        case b"R":
            return _relation(bytes(view))
        case b"O" | b"Y" | b"M":  # origin, type, logical decoding message
            return None
        case b"U" | b"D" | b"T":  # the publication was changed, which its catalog entry shows
            return None
        case kind:
            raise ValueError(f"unknown message {kind!r}")


def status_update(lsn: int, *, requests_reply: bool) -> bytes:
    """Encode a standby status update that confirms `lsn`; optionally request a `Keepalive`."""
    return _STATUS_UPDATE.pack(b"r", lsn, lsn, lsn, 0, requests_reply)


def elements(
    row: Insert, slots: Sequence[int | None], width: int, max_bytes: int
) -> tuple[list[bytes], list[tuple[int, memoryview]]]:
    """Return `width` values of a row, each with its length in front, or `NULL`.

    An insert has every value in full, also those that the table keeps in TOAST.

    Args:
        slots: for each column of the relation, where its value goes; None leaves it out.
        max_bytes: a longer value is not copied, but returned as a view with its slot.
    """
    data, at = row.message, _INSERTED + _COUNT.size
    values, large = [NULL] * width, []
    for slot in slots:
        if data[at] != 0x74:  # t: a printed value follows
            at += 1
            continue
        [length] = _LENGTH.unpack_from(data, at + 1)
        end = at + 5 + length
        if slot is not None and length <= max_bytes:
            values[slot] = bytes(data[at + 1 : end])
        elif slot is not None:
            large.append((slot, memoryview(data)[at + 5 : end]))
        at = end
    return values, large


def element(value: bytes | memoryview) -> bytes:
    """Return a value in the form of `elements`."""
    return _LENGTH.pack(len(value)) + value


def _relation(data: bytes) -> RelationMessage:
    """Parse a Relation message, which starts with oid, schema, name and replica identity."""
    at = data.index(0, data.index(0, _KIND + 5) + 1) + 2
    [count] = _COUNT.unpack_from(data, at)
    at += 2
    columns = []
    for _ in range(count):
        end = data.index(0, at + 1)
        columns.append((data[at + 1 : end], _OID.unpack_from(data, end + 1)[0]))
        at = end + 9
    return RelationMessage(_OID.unpack_from(data, _KIND + 1)[0], tuple(columns))
