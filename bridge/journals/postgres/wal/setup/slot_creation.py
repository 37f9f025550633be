"""Create a journal's slot, with an exact boundary between the backfill and the stream.

The slot exports a snapshot that sees exactly the transactions committed before the first one that
it will stream. The events in that snapshot are recorded in `bridge_before`.
"""

import time
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import Any

import psycopg
from psycopg import Connection, Rollback, sql

from bridge.core.model.positions import WalPosition
from bridge.errors import SetupError
from bridge.journals.ports.outbox_table import MARKS_KEY
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.connection import connect
from bridge.journals.postgres.db.durability import lsn, lsn_text
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import STATE_TABLE
from bridge.journals.postgres.db.table_expressions import stored_source
from bridge.journals.postgres.wal.publication.table_watch import partitions_entry
from bridge.journals.postgres.wal.publication.undone_changes import VERSIONS_KEY, versions_entry
from bridge.journals.postgres.wal.publication.unlisted_tables import record_unlisted
from bridge.journals.postgres.wal.setup.message_seal import lockout_statement
from bridge.journals.postgres.wal.slot import (
    PUBLICATION_KEY,
    Slot,
    WalNames,
    numbering_of,
    read_state,
    recorded,
    require_slot,
    slot_status,
    write_state,
)
from bridge.journals.postgres.wal.stream.backlog import pending_digests, pending_rows
from bridge.journals.postgres.wal.stream.connection import NoPublicationError
from bridge.journals.postgres.wal.stream.conversion import UnfitRowsError
from bridge.journals.shared.log.gap import LOG_GAP_KEY
from bridge.journals.shared.log.numbering import NUMBERING_KEY, Numbering, digested_columns
from bridge.journals.shared.log.old_rows import MAX_SUMMED_ROWS, OLD_ROWS_KEY, OldRows, plan_listing
from bridge.journals.shared.poller_note import parse_note, sent_up_to
from bridge.logs import get_logger

__all__ = [
    "OVERTAKEN_KEY",
    "create_publication",
    "create_slot",
    "drop_slot",
    "enable_failover",
    "failover_statements",
    "relist_rows",
    "removal_statements",
    "resume_slot",
    "slot_statements",
]

_log = get_logger("bridge.journals")

OPEN_TRANSACTION_TIMEOUT_S = 60
"""How long slot creation waits for each open transaction."""

_END_IT = "end it (pg_stat_activity and pg_prepared_xacts show it) or wait, then run `bridge init`"

_FAILOVER_SLOTS = 170_000
"""The first server version whose standbys can synchronize a slot."""

_KEEP = "export_snapshot"
_DROP = ("free_slot", "drop_slot")
_PUBLICATION = ("drop_publication", "create_publication")
OVERTAKEN_KEY = "overtaken_before"
"""In `bridge_state`: the backfill may be newer than events that were committed before this LSN."""


def slot_statements(conn: Connection[Any], names: WalNames) -> tuple[str, ...]:
    """Return the statements that `create_publication` and `create_slot` execute."""
    creation = _creation(conn, names)
    drops = () if creation == _KEEP else _DROP
    first = tuple(map(names.statement, (*_PUBLICATION, *drops, creation, "forget_before")))
    if not names.table.numbers_events:
        return (*first, names.statement("note_before"))
    rows = sql.SQL(names.statement("backfill_rows", floor=sql.SQL("$2")))
    return (*first, names.statement("number_before", base=sql.SQL("$1"), rows=rows))


def removal_statements(names: WalNames) -> tuple[str, ...]:
    """Return the statements that drop everything that those two create, and a seal."""
    drops = map(names.statement, (*_DROP, "drop_publication", "drop_before"))
    if names.table.message_prefix:
        return (*drops, lockout_statement(names, "let_in"))
    return (*drops, names.statement("unseal"))


def create_publication(conn: Connection[Any], names: WalNames) -> None:
    """Recreate the publication, which must precede the slot; the role must own the table."""
    with conn.transaction():  # no slot can be read past a row that was written without it
        for statement in _PUBLICATION:
            conn.execute(names.statement(statement).encode())


def drop_slot(conn: Connection[Any], names: WalNames) -> None:
    """Drop the slot if it exists, even if a relay holds it."""
    for statement in _DROP:
        conn.execute(names.statement(statement).encode())


def create_slot(conn: Connection[Any], url: str, names: WalNames, start: str) -> Slot:
    """List a new backfill, and create the slot unless it can be read; writers are not blocked.

    Args:
        conn: autocommit connection; its role may replicate.
        start: decides which events without sequence numbers are in the backfill.

    Raises:
        SetupError: a transaction that was open did not end in time.
    """
    if (creation := _creation(conn, names)) != _KEEP:
        drop_slot(conn, names)
    partitions = partitions_entry(conn, names)  # the slot's snapshot sees at least their rows
    versions = versions_entry(conn, names)
    with closing(connect(url, "bridge install", replication=True)) as walsender:
        walsender.execute(f"SET lock_timeout = '{OPEN_TRANSACTION_TIMEOUT_S}s'")
        try:
            created = walsender.execute(names.statement(creation).encode()).fetchone()
        except psycopg.errors.LockNotAvailable as e:
            raise SetupError(
                "a replication slot begins only when each transaction that is open in the server "
                f"has ended, and one did not within {OPEN_TRANSACTION_TIMEOUT_S} s "
                f"({e.diag.context})",
                _END_IT,
                code="transaction-blocks",
            ) from None
        if created is None:
            raise SetupError("PostgreSQL created no replication slot", "try again")
        _, consistent_point, snapshot, *_ = created
        try:
            numbering = _note_before(conn, names, snapshot, start)
            walsender.close()  # frees a temporary slot
            listed_at = lsn(consistent_point)
            began = resume_slot(conn, url, names, listed_at) if creation == _KEEP else listed_at
            has_backfill = conn.execute(names.statement("has_backfill").encode()).rowcount
            now = slot_status(conn, names)
            slot = Slot(names.slot, began, now.publication or "")
            with conn.transaction():
                write_state(conn, names, "slot", slot.text)
                write_state(conn, names, PUBLICATION_KEY, now.version or "")
                if numbering is not None:
                    write_state(conn, names, NUMBERING_KEY, numbering.text)
                write_state(conn, names, OVERTAKEN_KEY, str(listed_at if has_backfill else 0))
                write_state(conn, names, "partitions", partitions)
                write_state(conn, names, VERSIONS_KEY, versions)
                conn.execute(names.statement("forget_lost").encode())
        except BaseException:
            conn.rollback()
            if creation != _KEEP:
                conn.execute(names.statement("drop_slot").encode())  # it would retain WAL forever
            raise
    return slot


def relist_rows(conn: Connection[Any], url: str, names: WalNames, start: str, used: int) -> None:
    """If the slot has advanced, move the boundary between the backfill and the stream to there.

    The backfill gets the rows of a snapshot, except those that the stream has: it is read after the
    snapshot, so it has all that were committed since the boundary.

    It gets new sequence numbers. So this is also done if a restored database would repeat `used`.
    """
    slot, confirmed = require_slot(conn, names.table)[1], slot_status(conn, names).confirmed or 0
    earlier = numbering_of(conn, names)
    if earlier is None or earlier.start != start:
        return
    if used <= earlier.last and (confirmed <= slot.began or not names.table.tables):
        return
    conn.execute(names.statement("begin_as_of").encode())
    for statement in ("unfiltered", "forget_backfill"):
        conn.execute(names.statement(statement).encode())
    numbering = _number_before(conn, names, start)
    for keys in pending_digests(url, names.table, WalPosition(confirmed)):
        conn.execute(names.statement("forget_logged", keys=sql.Literal(keys)).encode())
    write_state(conn, names, "slot", replace(slot, began=confirmed).text)
    write_state(conn, names, NUMBERING_KEY, numbering.text)
    conn.execute("COMMIT")


def failover_statements(conn: Connection[Any], names: WalNames) -> tuple[str, ...]:
    """Return the statements that `enable_failover` executes."""
    if slot_status(conn, names).failover is not False:
        return ()
    return names.statement("free_slot"), names.statement("enable_failover")


def enable_failover(conn: Connection[Any], url: str, names: WalNames) -> None:
    """Make an existing slot a failover slot, if the server has those; it keeps its position."""
    if statements := failover_statements(conn, names):
        with closing(connect(url, "bridge install", replication=True)) as walsender:
            for statement in statements:
                walsender.execute(statement.encode())


def _creation(conn: Connection[Any], names: WalNames) -> str:
    is_recorded = catalog.relation(conn, names.table.home, STATE_TABLE) and recorded(conn, names)
    if is_recorded and slot_status(conn, names).kept not in (None, "lost"):
        return _KEEP
    return "create_failover_slot" if conn.info.server_version >= _FAILOVER_SLOTS else "create_slot"


def _note_before(
    conn: Connection[Any], names: WalNames, snapshot: str, start: str
) -> Numbering | None:
    conn.execute(names.statement("begin_as_of").encode())
    conn.execute(names.statement("as_of", snapshot=sql.Literal(snapshot)).encode())
    _await_commits(conn, names)
    for statement in ("unfiltered", "forget_before"):
        conn.execute(names.statement(statement).encode())
    numbering = _number_before(conn, names, start) if names.table.numbers_events else None
    if numbering is None:
        conn.execute(names.statement("note_before").encode())
    conn.execute("COMMIT")
    return numbering


def _number_before(conn: Connection[Any], names: WalNames, start: str) -> Numbering:
    """Number the backfill. With ``start: now``, it is what may be newer than the first slot."""
    [(base,)] = conn.execute(names.statement("clock_us").encode())
    listing = plan_listing(
        start,
        numbering_of(conn, names),
        OldRows.parse(read_state(conn, names, OLD_ROWS_KEY)),
        partial(_highest, conn, names),
        partial(_summed, conn, names),
    )
    write_state(conn, names, OLD_ROWS_KEY, listing.old.text)
    if listing.is_empty:
        return Numbering(start, base, listing.floor)
    if names.table.is_pattern:
        record_unlisted(conn, names)
    newest = sent_up_to(parse_note(read_state(conn, names, MARKS_KEY)), names.table.layout)
    stored = stored_source(names.table, "xmin", "cmin", sent_up_to=listing.marked_above(newest))
    floor = sql.Literal(listing.above)
    rows = sql.SQL(names.statement("backfill_rows", stored=stored, floor=floor))
    statement = names.statement("number_before", base=sql.Literal(base), rows=rows)
    count = conn.execute(statement.encode()).rowcount
    without_order = compose("state", "without_order", journal=rows)
    if count > 1 and conn.execute(without_order.encode()).rowcount:
        _log.warning("backfill_order_unknown", table=names.table.display_name)
    listed_by = digested_columns(names.table.layout) if count else None
    return Numbering(start, base + count, listing.floor, listed_by)


def _highest(conn: Connection[Any], names: WalNames) -> int | None:
    [(highest,)] = conn.execute(names.statement("floor").encode())
    return None if highest is None else int(highest)


def _summed(conn: Connection[Any], names: WalNames, floor: int) -> tuple[int, int]:
    bounds = {"floor": sql.Literal(floor), "limit": sql.Literal(MAX_SUMMED_ROWS)}
    [(count, total)] = conn.execute(names.statement("sum_old_rows", **bounds).encode())
    return int(count), int(total)


def _await_commits(conn: Connection[Any], names: WalNames) -> None:
    """Wait until every transaction that the snapshot sees as committed is visible to all sessions.

    A slot's snapshot is built from the WAL, which has a commit before the rest of the server knows
    of it. While that commit waits for a standby, the backfill would be read without its rows. For a
    moment its rows would even look aborted, and be marked so permanently ("Race conditions in
    logical decoding", pgsql-hackers, January 2026).
    """
    deadline = time.monotonic() + OPEN_TRANSACTION_TIMEOUT_S
    while waiting := conn.execute(names.statement("committing").encode()).fetchone():
        if time.monotonic() > deadline:
            raise SetupError(
                f"transaction {waiting[0]} is committed, but did not end within "
                f"{OPEN_TRANSACTION_TIMEOUT_S} s: it may be waiting for a synchronous standby",
                _END_IT,
                code="transaction-blocks",
            )
        conn.execute("SELECT pg_sleep(0.05)")  # in the server, where a stop can cancel it


def resume_slot(conn: Connection[Any], url: str, names: WalNames, listed_at: int) -> int:
    """Return the stream's first LSN, given that of the snapshot which `bridge_before` lists.

    The table cannot replace events whose rows were deleted. If the slot has any, it is read again.
    """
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
