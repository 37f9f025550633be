"""Read the event that begins a transaction."""

import struct
import uuid

from bridge.core.model.gtids import Gtid, SourceGtid
from bridge.journals.mysql.binlog.events import kinds

__all__ = ["Origin", "gtid_fields", "gtid_of", "is_standalone"]

Origin = bytes | tuple[int, int]
"""A GTID without its number: MySQL's source, or MariaDB's domain and server."""

_MARIADB = struct.Struct("<QI")
_MYSQL = struct.Struct("<x16sQ17x7s")
_STANDALONE = 1
_COMMIT_TIME = 2**55 - 1  # the next bit is a flag


def gtid_fields(
    kind: int, server_id: int, time_s: int, data: bytes, body: int = 0
) -> tuple[Origin, int, int]:
    """Return the GTID's origin and number, and the commit time in milliseconds.

    Args:
        kind, server_id, time_s: from the event's header.
        body: where its body starts in `data`.
    """
    if kind == kinds.MARIADB_GTID:
        number, domain = _MARIADB.unpack_from(data, body)
        return (domain, server_id), number, time_s * 1000
    source, number, time = _MYSQL.unpack_from(data, body)
    return source, number, (int.from_bytes(time, "little") & _COMMIT_TIME) // 1000


def gtid_of(origin: Origin, number: int) -> Gtid | SourceGtid:
    """Return the GTID that has these fields."""
    if isinstance(origin, bytes):
        return SourceGtid(str(uuid.UUID(bytes=origin)), number)
    return Gtid(*origin, number)


def is_standalone(kind: int, body: bytes) -> bool:
    """Return whether no commit event follows. On MySQL, only a later BEGIN shows that one does."""
    return kind != kinds.MARIADB_GTID or bool(body[_MARIADB.size] & _STANDALONE)
