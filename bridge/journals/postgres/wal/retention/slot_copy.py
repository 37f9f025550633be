"""Advance the temporary copy of the slot from which a reader streams."""

import time
from typing import Any

from psycopg import Connection

from bridge.journals.postgres.wal.retention.flush_limit import FlushLimit
from bridge.journals.postgres.wal.slot import SlotStatus
from bridge.journals.postgres.wal.stream.reader import WalReader

__all__ = ["SlotCopy"]

REPLACE_AFTER_S = 60.0
REPLACE_AFTER_BYTES = 16_777_216
"""A copy that cannot be advanced is replaced at these limits: a new one decodes some WAL again."""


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
