"""A reader's way along the write-ahead log, in the order of commits.

The journal's replication slot belongs to nobody: each reader takes a temporary copy of it, which
ends with its connection. So several may read at a time, nobody waits for a dead one to let go, and
what a reader has confirmed says nothing about what is published.
"""

import secrets
import time
from select import select

import psycopg
from psycopg import sql

from bridge.drivers import failures
from bridge.errors import UnavailableError
from bridge.journals.postgres.db.session import connect, database_errors
from bridge.journals.postgres.wal.pgoutput import Keepalive, Message, parse, standing

__all__ = ["WalStream", "lsn_text"]

SILENCE_MS = 300_000
"""How long the server bears a reader that is silent: while brokers are away nothing is read."""

_CONFIRM_S = 5.0
"""How often the server is told what the copy of the slot needs no more."""

_START_POLL_S = 1.0


def lsn_text(lsn: int) -> str:
    """A place in the log as PostgreSQL writes it."""
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


class WalStream:
    """Begins with the first transaction that was committed at `begin` or behind it.

    Args:
        slot: name of the journal's slot, and of its publication.
    """

    def __init__(self, url: str, label: str, slot: str, begin: int) -> None:
        self._conn = connect(url, label, replication=True)
        self._confirmed_at = time.monotonic()
        self._asked_at: float | None = None  # of the oldest request without a response
        copy = f"bridge_{secrets.token_hex(12)}"
        start = sql.SQL(
            "START_REPLICATION SLOT {} LOGICAL {} (proto_version '1', publication_names {})"
        ).format(
            sql.Identifier(copy),
            sql.SQL(lsn_text(begin)),
            sql.Literal(sql.Identifier(slot).as_string(None)),
        )
        try:
            with database_errors("reading the write-ahead log"):
                self._conn.execute(f"SET wal_sender_timeout = {SILENCE_MS}")
                self._conn.execute(
                    "SELECT pg_catalog.pg_copy_logical_replication_slot(%s, %s, true)", (slot, copy)
                )
                # No conversion: one byte without a Unicode character would end the stream for good.
                self._conn.execute("SET client_encoding = SQL_ASCII")
                self._pg = self._conn.pgconn
                self._pg.send_query(start.as_string(None).encode())
                while self._pg.flush() or self._pg.is_busy():
                    self._asked_at = self._asked_at or time.monotonic()
                    self._arrives(_START_POLL_S)
                result = self._pg.get_result()
            if result is None or result.status != psycopg.pq.ExecStatus.COPY_BOTH:
                raise self._ended(result.error_message if result else b"")
        except BaseException:
            self._conn.close()
            raise

    def next(self, patience_s: float) -> Message | None:
        """The next message; None when there is none for that long."""
        while True:
            with database_errors("reading the write-ahead log"):
                size, data = self._pg.get_copy_data(1)
                if size == 0:
                    if not self._arrives(patience_s):
                        return None
                    continue
            if size < 0:
                found = self._pg.get_result()
                raise self._ended(found.error_message if found else b"")
            if (message := parse(data)) is not None:
                return message

    def answer(self, message: Keepalive, reached: int) -> None:
        """Tell the server that all before `reached` was read, if it asks or it is time to."""
        now = time.monotonic()
        if message.asks or now - self._confirmed_at > _CONFIRM_S:
            self._send(reached, asks=False)
            self._confirmed_at = now

    def ask(self, reached: int) -> None:
        """Ask how far the server is; an `Keepalive` says it."""
        self._send(reached, asks=True)
        self._asked_at = self._asked_at or time.monotonic()

    def close(self) -> None:
        """End it; the server drops the copy of the slot."""
        self._conn.close()

    def _send(self, reached: int, *, asks: bool) -> None:
        with database_errors("reading the write-ahead log"):
            self._pg.put_copy_data(standing(reached, asks=asks))
            self._pg.flush()

    def _arrives(self, patience_s: float) -> bool:
        if not select([self._pg.socket], [], [], patience_s)[0]:
            limit_s = failures.RESPONSE_TIMEOUT_S
            if self._asked_at is not None and time.monotonic() - self._asked_at > limit_s:
                raise psycopg.OperationalError(f"the server did not respond within {limit_s:g} s")
            return False
        self._asked_at = None
        self._pg.consume_input()
        return True

    @staticmethod
    def _ended(said: bytes) -> UnavailableError:
        return failures.outage(
            f"PostgreSQL does not send its write-ahead log: {said.decode(errors='replace')}",
            "each shard's relay, and each command that looks at the "
            "journal, takes one of max_replication_slots and one of max_wal_senders",
        )
