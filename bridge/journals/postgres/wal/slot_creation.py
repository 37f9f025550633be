"""Making a journal's slot: what was there before it is told from what comes, to the row.

The slot and a snapshot of the database are made together: the snapshot sees exactly what was
committed before the first transaction that the slot will give. Which events those are is noted.
"""

import time
from contextlib import closing
from typing import Any

import psycopg
from psycopg import Connection, sql

from bridge.errors import SetupError
from bridge.journals.postgres.db.durability import lsn
from bridge.journals.postgres.db.session import connect
from bridge.journals.postgres.wal.publication_watch import note, partitions_entry
from bridge.journals.postgres.wal.slot import Slot, WalNames, look

__all__ = ["create_publication", "create_slot", "removal_statements", "slot_statements"]

PATIENCE_S = 60
"""How long each transaction that is open when the slot is made may take to end."""

_END_IT = "end it (pg_stat_activity and pg_prepared_xacts show it) or wait, then run `bridge init`"

_PUBLICATION = ("drop_slot", "drop_publication", "create_publication")
_BEFORE = ("forget_before", "note_before")


def slot_statements(names: WalNames) -> tuple[str, ...]:
    """What `create_slot` executes."""
    return tuple(map(names.statement, (*_PUBLICATION, "create_slot", *_BEFORE)))


def removal_statements(names: WalNames) -> tuple[str, ...]:
    """What takes away everything that `create_slot` has made."""
    return tuple(map(names.statement, ("drop_slot", "drop_publication", "drop_before")))


def create_publication(conn: Connection[Any], names: WalNames) -> None:
    """Make it, in the place of an earlier one, before the slot; the role has to own the table."""
    for statement in _PUBLICATION:
        conn.execute(names.statement(statement).encode())


def create_slot(conn: Connection[Any], url: str, names: WalNames) -> Slot:
    """Make it, in the place of an earlier one; writers go on.

    Args:
        conn: autocommit connection; its role may replicate.

    Raises:
        SetupError: a transaction that was open did not end in time.
    """
    conn.execute(names.statement("drop_slot").encode())
    partitions = partitions_entry(conn, names)  # the slot's snapshot sees at least their rows
    with closing(connect(url, "bridge install", replication=True)) as maker:
        maker.execute(f"SET lock_timeout = '{PATIENCE_S}s'")
        try:
            made = maker.execute(names.statement("create_slot").encode()).fetchone()
        except psycopg.errors.LockNotAvailable as e:
            raise SetupError(
                "a replication slot begins only when each transaction that is open in the server "
                f"has ended, and one did not within {PATIENCE_S} s ({e.diag.context})",
                _END_IT,
                code="transaction-blocks",
            ) from None
        if made is None:
            raise SetupError("PostgreSQL has made no replication slot", "try again")
        try:
            _note_before(conn, names, made[2])
            slot = Slot(names.slot, lsn(made[1]), look(conn, names).publication or "")
            with conn.transaction():
                note(conn, names, "slot", slot.text)
                note(conn, names, "partitions", partitions)
                conn.execute(names.statement("forget_lost").encode())
        except BaseException:
            conn.rollback()
            conn.execute(names.statement("drop_slot").encode())  # it would hold the log for ever
            raise
    return slot


def _note_before(conn: Connection[Any], names: WalNames, snapshot: str) -> None:
    conn.execute(names.statement("begin_as_of").encode())
    conn.execute(names.statement("as_of", snapshot=sql.Literal(snapshot)).encode())
    _await_commits(conn, names)
    for statement in ("unfiltered", *_BEFORE):
        conn.execute(names.statement(statement).encode())
    conn.execute("COMMIT")


def _await_commits(conn: Connection[Any], names: WalNames) -> None:
    """Return when all that is committed for the snapshot is so for everybody.

    A slot's snapshot goes by the log, in which a commit stands before the rest of the server knows
    of it. While it waits for a standby, the history would be read without its rows. And for a
    moment its rows would even pass for aborted, and be marked so for good ("Race conditions in
    logical decoding", pgsql-hackers, January 2026).
    """
    deadline = time.monotonic() + PATIENCE_S
    while waiting := conn.execute(names.statement("committing").encode()).fetchone():
        if time.monotonic() > deadline:
            raise SetupError(
                f"transaction {waiting[0]} is committed, but did not end within {PATIENCE_S} s: "
                "it may be waiting for a synchronous standby",
                _END_IT,
                code="transaction-blocks",
            )
        conn.execute("SELECT pg_sleep(0.05)")  # in the server, where a stop can cancel it
