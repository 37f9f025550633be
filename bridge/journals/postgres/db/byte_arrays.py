"""Send many values as one array of bytea, several times as fast as psycopg sends a list."""

from collections.abc import Sequence
from struct import Struct
from typing import NamedTuple

from psycopg import pq
from psycopg.adapt import Dumper
from psycopg.postgres import types as builtin_types

__all__ = ["ByteArray", "ByteArrayDumper"]

_BYTEA = builtin_types["bytea"]
_ARRAY_HEADER = Struct("!5i")  # dimensions, may hold NULL, element type, length, lower bound
_LENGTH = Struct("!i")
_NULL = _LENGTH.pack(-1)


class ByteArray(NamedTuple):
    """A parameter, on a connection that has registered the `ByteArrayDumper`."""

    elements: Sequence[bytes | None]


class ByteArrayDumper(Dumper):
    """Writes PostgreSQL's binary format of an array."""

    format = pq.Format.BINARY
    oid = _BYTEA.array_oid

    def dump(self, obj: ByteArray) -> bytes:
        parts = [_ARRAY_HEADER.pack(1, 1, _BYTEA.oid, len(obj.elements), 1)]
        pack = _LENGTH.pack
        for value in obj.elements:
            parts += (_NULL,) if value is None else (pack(len(value)), value)
        return b"".join(parts)
