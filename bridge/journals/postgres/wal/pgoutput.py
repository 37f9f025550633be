"""Messages of PostgreSQL's replication protocol and of its output plugin `pgoutput`, parsed.

Only what a publication of inserts sends, in version 1 of the plugin's protocol: whole transactions,
in the order of their commits. Values come as texts, as the server would print them.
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
    "standing",
]


class Keepalive(NamedTuple):
    """All that was committed before `lsn` has been sent. `asks`: the server wants an answer."""

    lsn: int
    asks: bool


class Begin(NamedTuple):
    """A transaction that was committed at `lsn`; its rows follow."""

    lsn: int


class Commit(NamedTuple):
    """Its last row has been sent; its commit ends at `lsn`."""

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

_ALIVE = Struct("!cqqb")  # kind, LSN, clock, whether an answer is wanted
_STANDING = Struct("!cqqqqb")  # kind, LSN written, flushed and applied, clock, answer wanted
_HEADER = 25  # of what the plugin says: kind, two LSNs, clock
_LSN = Struct("!q")
_COUNT = Struct("!h")
_LENGTH = Struct("!i")
_OID = Struct("!I")
_COPIED_BYTES = 65_536  # up to this size, a copy of a message is faster to read than a view
_KIND, _INSERTED = _HEADER, _HEADER + 6  # behind it: table, "N"

NULL = _LENGTH.pack(-1)


def parse(view: memoryview) -> Message | None:
    """One message of the copy stream; None for what says nothing about rows.

    Raises:
        ValueError: it is none of the messages that a publication of inserts causes.
    """
    data = bytes(view[:_COPIED_BYTES])
    if data[:1] == b"k":
        _, lsn, _, asks = _ALIVE.unpack(data)
        return Keepalive(lsn, bool(asks))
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
        case b"O" | b"Y" | b"M":  # where it came from, a type, a message of somebody's own
            return None
        case b"U" | b"D" | b"T":  # the publication was changed, which its catalog entry shows
            return None
        case kind:
            raise ValueError(f"unknown message {kind!r}")


def standing(lsn: int, *, asks: bool) -> bytes:
    """What a reader answers: it needs nothing before `lsn` any more. `asks` for an `Keepalive`."""
    return _STANDING.pack(b"r", lsn, lsn, lsn, 0, asks)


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
    """The table's oid, schema, name and replica identity come first."""
    at = data.index(0, data.index(0, _KIND + 5) + 1) + 2
    [count] = _COUNT.unpack_from(data, at)
    at += 2
    columns = []
    for _ in range(count):
        end = data.index(0, at + 1)
        columns.append((data[at + 1 : end], _OID.unpack_from(data, end + 1)[0]))
        at = end + 9
    return RelationMessage(_OID.unpack_from(data, _KIND + 1)[0], tuple(columns))
