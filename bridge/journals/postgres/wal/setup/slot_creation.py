"""Create a journal's slot, with an exact boundary between the backfill and the stream.

The slot exports a snapshot that sees exactly the transactions committed before the first one that
it will stream. The events in that snapshot are recorded in `bridge_before`.
"""

import time
from contextlib import closing, suppress
from dataclasses import replace

import psycopg
from psycopg import Rollback, sql

from bridge.core.model.positions import WalPosition
from bridge.errors import SetupError
from bridge.journals.log.gap import LOG_GAP_KEY
from bridge.journals.log.numbering import NUMBERING_KEY, Numbering
from bridge.journals.postgres.db.connection import connect
from bridge.journals.postgres.db.durability import lsn, lsn_text
from bridge.journals.postgres.db.table_expressions import stored_source
from bridge.journals.postgres.wal.publication.table_watch import partitions_entry
from bridge.journals.postgres.wal.publication.undone_changes import VERSIONS_KEY, versions_entry
from bridge.journals.postgres.wal.setup.listing import NumberListing, listing_of
from bridge.journals.postgres.wal.setup.message_seal import lockout_statement
from bridge.journals.postgres.wal.setup.queue_table import queue_statement
from bridge.journals.postgres.wal.setup.seal_record import seal_record
from bridge.journals.postgres.wal.slot import PUBLICATION_KEY, Slot, WalDatabase, require_slot
from bridge.journals.postgres.wal.stream.connection import NoPublicationError
from bridge.journals.postgres.wal.stream.conversion import UnfitRowsError

__all__ = [
    "OVERTAKEN_KEY",
    "create_publication",
    "create_slot",
    "drop_slot",
    "enable_failover",
    "failover_statements",
    "relist_rows",
    "removal_statements",
    "slot_statements",
]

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


def slot_statements(database: WalDatabase, url: str) -> tuple[str, ...]:
    """Return the statements that `create_publication` and `create_slot` execute."""
    creation = _creation(database)
    drops = () if creation == _KEEP else _DROP
    first = tuple(map(database.statement, (*_PUBLICATION, *drops, creation, "forget_before")))
    return (*first, listing_of(database, url).statement())


def removal_statements(database: WalDatabase) -> tuple[str, ...]:
    """Return the statements that drop everything that those two create, and a seal."""
    drops = [database.statement(name) for name in (*_DROP, "drop_publication", "drop_before")]
    drops.append(queue_statement(database.table, "drop_queue"))
    if database.table.message_prefix:
        return (*drops, lockout_statement(database, "let_in"))
    return (*drops, database.statement("unseal"))


def create_publication(database: WalDatabase) -> None:
    """Recreate the publication, which must precede the slot; the role must own the table."""
    with database.conn.transaction():  # no slot can be read past a row that was written without it
        for statement in _PUBLICATION:
            database.execute(statement)


def drop_slot(database: WalDatabase) -> None:
    """Drop the slot if it exists, even if a relay holds it."""
    for statement in _DROP:
        database.execute(statement)


def create_slot(database: WalDatabase, url: str, start: str) -> Slot:
    """List a new backfill, and create the slot unless it can be read; writers are not blocked.

    Args:
        database: on an autocommit connection whose role may replicate.
        start: decides which events without sequence numbers are in the backfill.

    Raises:
        SetupError: a transaction that was open did not end in time.
    """
    if (creation := _creation(database)) != _KEEP:
        drop_slot(database)
    partitions = partitions_entry(database)  # the slot's snapshot sees at least their rows
    versions = versions_entry(database)
    with closing(connect(url, "bridge install", replication=True)) as walsender:
        walsender.execute(f"SET lock_timeout = '{OPEN_TRANSACTION_TIMEOUT_S}s'")
        try:
            created = walsender.execute(database.statement(creation).encode()).fetchone()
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
            numbering = _note_before(database, url, snapshot, start)
            walsender.close()  # frees a temporary slot
            listed_at = lsn(consistent_point)
            began = resume_slot(database, url, listed_at) if creation == _KEEP else listed_at
            has_backfill = database.execute("has_backfill").rowcount
            now = database.slot_status()
            slot = Slot(database.slot, began, now.publication or "")
            with database.conn.transaction():
                database.write_state("slot", slot.text)
                database.write_state(PUBLICATION_KEY, now.version or "")
                if numbering is not None:
                    database.write_state(NUMBERING_KEY, numbering.text)
                database.write_state(OVERTAKEN_KEY, str(listed_at if has_backfill else 0))
                database.write_state("partitions", partitions)
                database.write_state(VERSIONS_KEY, versions)
                database.execute("forget_lost")
        except BaseException:
            database.conn.rollback()
            if creation != _KEEP:
                database.execute("drop_slot")  # it would retain WAL forever
            raise
    return slot


def relist_rows(database: WalDatabase, url: str, start: str, used: int, *, is_stale: bool) -> None:
    """If the slot has advanced, move the boundary between the backfill and the stream to there.

    The backfill gets the rows of a snapshot, except those that the stream has: it is read after the
    snapshot, so it has all that were committed since the boundary.

    It gets new sequence numbers. So this is also done if a restored database would repeat `used`.

    Args:
        is_stale: the backfill is published, and lists rows that have been changed or deleted.
    """
    _, slot = require_slot(database.conn, database.table)
    confirmed = database.slot_status().confirmed or 0
    earlier = database.numbering()
    if earlier is None or earlier.start != start:
        return
    has_advanced = confirmed > slot.began and bool(database.table.tables)
    if not (has_advanced or is_stale or used > earlier.last):
        return
    database.execute("begin_as_of")
    for statement in ("unfiltered", "forget_backfill"):
        database.execute(statement)
    listing = NumberListing(database, url)
    numbering = listing.write(start)
    listing.unlist_logged(WalPosition(confirmed))
    database.write_state("slot", replace(slot, began=confirmed).text)
    database.write_state(NUMBERING_KEY, numbering.text)
    database.conn.execute("COMMIT")


def failover_statements(database: WalDatabase) -> tuple[str, ...]:
    """Return the statements that `enable_failover` executes."""
    if database.slot_status().failover is not False:
        return ()
    return database.statement("free_slot"), database.statement("enable_failover")


def enable_failover(database: WalDatabase, url: str) -> None:
    """Make an existing slot a failover slot, if the server has those; it keeps its position."""
    if statements := failover_statements(database):
        with closing(connect(url, "bridge install", replication=True)) as walsender:
            for statement in statements:
                walsender.execute(statement.encode())


def _creation(database: WalDatabase) -> str:
    if database.installed_slot() and database.slot_status().kept not in (None, "lost"):
        return _KEEP
    has_failover = database.conn.info.server_version >= _FAILOVER_SLOTS
    return "create_failover_slot" if has_failover else "create_slot"


def _note_before(database: WalDatabase, url: str, snapshot: str, start: str) -> Numbering | None:
    database.execute("begin_as_of")
    database.execute("as_of", snapshot=sql.Literal(snapshot))
    _await_commits(database)
    database.execute("unfiltered")
    _forget_before(database)
    numbering = listing_of(database, url).write(start)
    database.conn.execute("COMMIT")
    return numbering


def _forget_before(database: WalDatabase) -> None:
    """Empty the list and the queue, unless the journal is sealed: its cursors go on counting.

    So the numbers of its first backfill stay valid too, but the new list replaces them with numbers
    that no cursor will pass. They become receipts, which `bridge init` then moves to the queue.
    """
    table, sealed = database.table, seal_record(database)
    if sealed is None or (table.delete_after_ms is None and not table.mark_sent):
        database.execute("forget_before")
        database.conn.execute(queue_statement(table, "forget_queue").encode())
        return
    last = sql.Literal(min(sealed.last_numbers.values()))
    database.execute("backfill_to_receipts", last=last, stored=stored_source(database.table))
    database.execute("forget_backfill")


def _await_commits(database: WalDatabase) -> None:
    """Wait until every transaction that the snapshot sees as committed is visible to all sessions.

    A slot's snapshot is built from the WAL, which has a commit before the rest of the server knows
    of it. While that commit waits for a standby, the backfill would be read without its rows. For a
    moment its rows would even look aborted, and be marked so permanently ("Race conditions in
    logical decoding", pgsql-hackers, January 2026).
    """
    deadline = time.monotonic() + OPEN_TRANSACTION_TIMEOUT_S
    while waiting := database.execute("committing").fetchone():
        if time.monotonic() > deadline:
            raise SetupError(
                f"transaction {waiting[0]} is committed, but did not end within "
                f"{OPEN_TRANSACTION_TIMEOUT_S} s: it may be waiting for a synchronous standby",
                _END_IT,
                code="transaction-blocks",
            )
        database.conn.execute("SELECT pg_sleep(0.05)")  # in the server, where a stop can cancel it


def resume_slot(database: WalDatabase, url: str, listed_at: int) -> int:
    """Return the stream's first LSN, given that of the snapshot which `bridge_before` lists.

    The table cannot replace events whose rows were deleted. If the slot has any, it is read again.
    """
    start = WalPosition(database.slot_status().confirmed or 0)
    # WAL that cannot be decoded is skipped only as a part of a gap that is reported.
    skipped = (NoPublicationError, UnfitRowsError) if database.read_state(LOG_GAP_KEY) else ()
    with suppress(*skipped), database.conn.transaction():
        if not listing_of(database, url).unlist_logged(start, listed_at):
            raise Rollback
        return start.lsn
    for name in ("free_slot", "advance"):
        database.execute(name, lsn=sql.Literal(lsn_text(listed_at)))
    return listed_at
