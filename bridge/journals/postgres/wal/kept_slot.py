"""Decide where the stream of an existing slot begins after a new backfill.

The table cannot replace the events whose rows were deleted. If the slot has any, it is read again.
"""

from contextlib import suppress
from typing import Any

from psycopg import Connection, Rollback, sql

from bridge.core.model.positions import WalPosition
from bridge.journals.postgres.db.durability import lsn_text
from bridge.journals.postgres.wal.backlog import pending_digests, pending_rows
from bridge.journals.postgres.wal.rows import UnfitRowsError
from bridge.journals.postgres.wal.slot import WalNames, read_state, slot_status
from bridge.journals.postgres.wal.stream import NoPublicationError
from bridge.journals.shared.log_gap import LOG_GAP_KEY

__all__ = ["OVERTAKEN_KEY", "resume_slot"]

OVERTAKEN_KEY = "overtaken_before"
"""In `bridge_state`: the backfill may be newer than events that were committed before this LSN."""


def resume_slot(conn: Connection[Any], url: str, names: WalNames, listed_at: int) -> int:
    """Return the stream's first LSN, given that of the snapshot which `bridge_before` lists."""
    start, table = WalPosition(slot_status(conn, names).confirmed or 0), names.table
    deleted = 0
    # WAL that cannot be decoded is skipped only as a part of a gap that is reported.
    skipped = (NoPublicationError, UnfitRowsError) if read_state(conn, names, LOG_GAP_KEY) else ()
    with suppress(*skipped), conn.transaction():
        if table.numbers_events:
            for keys in pending_digests(url, table, start, listed_at):
                forget = names.statement("forget_logged", keys=sql.Literal(keys))
                deleted += len(keys) - conn.execute(forget.encode()).rowcount
        else:
            for rows in pending_rows(url, "bridge install", table, start, listed_at):
                deleted += sum(not row.is_backfill for row in rows)
        if not deleted:
            raise Rollback
        return start.lsn
    for name in ("free_slot", "advance"):
        conn.execute(names.statement(name, lsn=sql.Literal(lsn_text(listed_at))).encode())
    return listed_at
