"""Keep the server's WAL senders for bridge from harming it.

`synchronous_standby_names` may match any replication client, and a sender then counts as a standby
while its client reports a flush position. And the sender of a frozen relay holds up a shutdown.
"""

import hashlib
import re
import time
from contextlib import suppress
from typing import Any, Final

from psycopg import Connection, errors

from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.wal.slot import SlotStatus
from bridge.journals.postgres.wal.stream.reader import WalReader

__all__ = ["FlushLimit", "SlotCopy", "copy_prefix", "end_holder", "end_readers"]

_MAY_MATCH: Final = re.compile(r'\*|"bridge ', re.IGNORECASE)
"""The names of bridge's connections begin with that word, and need quotes."""
REPLACE_AFTER_S = 60.0
REPLACE_AFTER_BYTES = 16_777_216
"""A copy that cannot be advanced is replaced at these limits: a new one decodes some WAL again."""


class FlushLimit:
    """Finds the flush position that a sender may be given.

    The setting can change before the position arrives. So no commit at or before it may still wait
    for a standby. A waiting commit holds the lock on its transaction id, which any role can see.
    """

    def __init__(self) -> None:
        self._wanted = self._settled = 0
        self._open: set[str] = set()  # when `_wanted` was flushed already

    def allowed(self, conn: Connection[Any], wanted: int) -> int | None:
        """Return an LSN up to `wanted`, a flushed one; None if the setting may match a sender."""
        [(names,)] = conn.execute("SELECT pg_catalog.current_setting('synchronous_standby_names')")
        if _MAY_MATCH.search(names):
            return None
        if not names:  # no commit waits
            return wanted
        now = {xid for (xid,) in conn.execute(load("senders")["open_transactions"].encode())}
        if self._open.isdisjoint(now):
            self._settled = self._wanted if now else wanted
            self._wanted, self._open = wanted, now
        return min(wanted, self._settled)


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


class SlotCopy:
    """Keeps a reader's copy of the slot from retaining WAL that the slot itself has released."""

    def __init__(self, made_from: SlotStatus) -> None:
        self._made_at = time.monotonic()
        self._seen = self._followed = made_from
        self._limit = FlushLimit()
        self._confirmed = made_from.confirmed or 0

    def follow(self, now: SlotStatus, conn: Connection[Any], reader: WalReader) -> bool:
        """Advance the copy after the journal's slot; return False if it must be replaced."""
        if now.confirmed and now.confirmed != self._seen.confirmed:
            self._seen = now
            allowed = self._limit.allowed(conn, now.confirmed) or 0
            if allowed > self._confirmed:
                reader.confirm(allowed)
                self._followed, self._confirmed = now, allowed
        is_old = time.monotonic() - self._made_at >= REPLACE_AFTER_S
        return (
            not is_old
            or _first_kept(self._seen) - _first_kept(self._followed) < REPLACE_AFTER_BYTES
        )


def _first_kept(slot: SlotStatus) -> int:
    return slot.flushed - (slot.retained or 0)
