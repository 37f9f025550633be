"""End the WAL senders of former relays: that of a frozen one holds up the server's shutdown."""

import hashlib
from contextlib import suppress
from typing import Any

from psycopg import Connection, errors

from bridge.journals.postgres.db.statements import load

__all__ = ["copy_prefix", "end_holder", "end_readers"]


def copy_prefix(slot: str, shard: int) -> str:
    """Return how the names begin of the copies that a shard's relays make of a slot."""
    return f"bridge_{hashlib.sha256(f'{slot}/{shard}'.encode()).hexdigest()[:12]}_"


def end_readers(conn: Connection[Any], prefix: str) -> None:
    """End the senders of a shard's former relays, if the role may."""
    _end(conn, "end_readers", prefix)


def end_holder(conn: Connection[Any], slot: str) -> None:
    """End the sender with which a former relay holds the slot, if the role may."""
    _end(conn, "end_holder", slot)


def _end(conn: Connection[Any], statement: str, name: str) -> None:
    with suppress(errors.InsufficientPrivilege):  # `wal_sender_timeout` ends it then
        conn.execute(load("senders")[statement], [name])
