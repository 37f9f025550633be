"""A logical replication connection that streams transactions in commit order.

No reader uses the journal's slot itself: each takes a temporary copy, which is dropped with its
connection. So several can read at once, none waits for a dead reader to release the slot, and a
reader's confirmed LSN says nothing about what is published.
"""

import secrets
import time
from select import select

import psycopg
from psycopg import sql

from bridge.drivers import failures
from bridge.errors import UnavailableError
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.durability import lsn_text
from bridge.journals.postgres.wal.pgoutput import Keepalive, Message, parse, status_update

__all__ = ["WalStream"]

SILENCE_MS = 300_000
"""`wal_sender_timeout`. It is long, because nothing is read while Kafka is down."""

_CONFIRM_S = 5.0
"""How often the copy of the slot is advanced."""

_START_POLL_S = 1.0


class WalStream:
    """Starts with the first transaction that was committed at or after `begin`.

    Args:
        slot: name of the journal's slot, and of its publication.
        copy: False uses the slot itself; only for `SlotHolder`.
        messages: also stream logical decoding messages.
        silence_ms: the server disconnects a client that does not reply for so long.
    """

    def __init__(
        self,
        url: str,
        label: str,
        slot: str,
        begin: int,
        *,
        copy: bool = True,
        messages: bool = False,
        silence_ms: int = SILENCE_MS,
    ) -> None:
        self._conn = connect(url, label, replication=True)
        self._confirmed_at = time.monotonic()
        self._asked_at: float | None = None  # of the oldest request without a response
        used = f"bridge_{secrets.token_hex(12)}" if copy else slot
        start = sql.SQL(
            "START_REPLICATION SLOT {} LOGICAL {} (proto_version '1', publication_names {}{})"
        ).format(
            sql.Identifier(used),
            sql.SQL(lsn_text(begin)),
            sql.Literal(sql.Identifier(slot).as_string(None)),
            sql.SQL(", messages 'true'" if messages else ""),
        )
        try:
            with database_errors("reading the write-ahead log"):
                self._conn.execute(f"SET wal_sender_timeout = {silence_ms}")
                if copy:
                    self._conn.execute(
                        "SELECT pg_catalog.pg_copy_logical_replication_slot(%s, %s, true)",
                        (slot, used),
                    )
                # No conversion: one byte without a Unicode character would break the stream
                # permanently.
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

    def next(self, timeout_s: float) -> Message | None:
        """Return the next message; None if none arrives in time."""
        while True:
            try:
                size, data = self._pg.get_copy_data(1)
                if size == 0:
                    # Waiting hands the interpreter lock to another thread, so look first.
                    self._pg.consume_input()
                    size, data = self._pg.get_copy_data(1)
                    if size == 0:
                        if not self._arrives(timeout_s):
                            return None
                        continue
                    self._asked_at = None
            except psycopg.Error:
                with database_errors("reading the write-ahead log"):  # too slow for each message
                    raise
            if size < 0:
                found = self._pg.get_result()
                raise self._ended(found.error_message if found else b"")
            if (message := parse(data)) is not None:
                return message

    def reply(self, message: Keepalive, reached: int) -> None:
        """Confirm `reached`, if the server requests a reply or one is due."""
        now = time.monotonic()
        if message.requests_reply or now - self._confirmed_at > _CONFIRM_S:
            self._send(status_update(reached, requests_reply=False))
            self._confirmed_at = now

    def request_reply(self, reached: int) -> None:
        """Request a `Keepalive` with the server's position."""
        self._send(status_update(reached, requests_reply=True))
        self._asked_at = self._asked_at or time.monotonic()

    def report(self, received: int, *, flushed: int) -> None:
        """Send both positions; see `status_update`."""
        self._send(status_update(received, requests_reply=False, flushed=flushed))

    def close(self) -> None:
        """Disconnect; the server drops the copy of the slot."""
        self._conn.close()

    def _send(self, message: bytes) -> None:
        with database_errors("reading the write-ahead log"):
            self._pg.put_copy_data(message)
            self._pg.flush()

    def _arrives(self, timeout_s: float) -> bool:
        if not select([self._pg.socket], [], [], timeout_s)[0]:
            limit_s = failures.RESPONSE_TIMEOUT_S
            if self._asked_at is not None and time.monotonic() - self._asked_at > limit_s:
                raise psycopg.OperationalError(f"the server did not respond within {limit_s:g} s")
            return False
        self._asked_at = None
        self._pg.consume_input()
        return True

    @staticmethod
    def _ended(reason: bytes) -> UnavailableError:
        return failures.outage(
            f"PostgreSQL does not send its write-ahead log: {reason.decode(errors='replace')}",
            "each shard's relay, and each command that queries the "
            "journal, takes one of max_replication_slots and one of max_wal_senders",
        )
