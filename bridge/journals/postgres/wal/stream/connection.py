"""A logical replication connection that streams transactions in commit order.

No reader uses the journal's slot itself: each takes a temporary copy, which is dropped with its
connection. So several can read at once, none waits for a dead reader to release the slot, and a
reader's confirmed LSN says nothing about what is published.

Replies carry no flush position, with which the client could count as a synchronous standby.
"""

import secrets
import time
from collections.abc import Iterator

import psycopg
from psycopg import sql

from bridge.drivers import failures
from bridge.errors import UnavailableError
from bridge.journals.log.silence import LogSilence, is_readable
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.durability import lsn_text
from bridge.journals.postgres.wal.stream.pgoutput import COPIED_BYTES, Message, parse, status_update

__all__ = ["NoPublicationError", "WalStream"]

_REPLY_S = 1.0
"""How often a busy reader shows that it is alive, for the server's `wal_sender_timeout`."""

_START_POLL_S = 1.0
_UNDEFINED_OBJECT = b"42704"


class NoPublicationError(UnavailableError):
    """A row was written while the publication did not exist; the next attach names that cause."""


class WalStream:
    """Starts with the first transaction that was committed at or after `begin`.

    Args:
        slot: name of the journal's slot, and of its publication.
        copy: the beginning of the copy's name. None uses the slot itself; only for `SlotHolder`.
        messages: also stream logical decoding messages.
        silence: limits the wait for a response.
    """

    def __init__(
        self,
        url: str,
        label: str,
        slot: str,
        begin: int,
        *,
        copy: str | None = "bridge_",
        messages: bool = False,
        silence: LogSilence | None = None,
    ) -> None:
        self._silence = silence or LogSilence()
        self._conn = connect(url, label, replication=True, timeout_s=self._silence.limit_s)
        self._replied_at = time.monotonic()
        self._is_asked = True  # a request has had no response yet
        used = f"{copy}{secrets.token_hex(12)}" if copy else slot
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
                self._silence.begin()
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
                    self._is_asked = True
                    self._arrives(_START_POLL_S)
                result = self._pg.get_result()
            self._heard()
            if result is None or result.status != psycopg.pq.ExecStatus.COPY_BOTH:
                raise self._ended(result.error_message if result else b"")
        except BaseException:
            self.close()
            raise

    def next(self, timeout_s: float, wakeup: int | None = None) -> Message | None:
        """Return the next message; None if none arrives in time, or `wakeup` is readable."""
        while True:
            for data in self.arrived():
                if (message := parse(data)) is not None:
                    return message
            with database_errors("reading the write-ahead log"):
                if not self._arrives(timeout_s, wakeup):
                    return None

    def arrived(self) -> Iterator[bytes | memoryview]:
        """Yield the messages that need no waiting, unparsed. Only a large one is a view."""
        get_copy_data = self._pg.get_copy_data
        try:
            while True:
                size, view = get_copy_data(1)
                if size == 0:
                    # Waiting hands the interpreter lock to another thread, so look first.
                    self._pg.consume_input()
                    size, view = get_copy_data(1)
                    if size == 0:
                        return
                    self._heard()
                if size < 0:
                    raise self._end_of_stream()
                yield view.tobytes() if size <= COPIED_BYTES else view
        except psycopg.Error:
            with database_errors("reading the write-ahead log"):  # too slow for each message
                raise

    def reply(self, reached: int, *, requested: bool = False) -> None:
        """Report `reached` as received, if the server has requested a reply or one is due."""
        if requested or time.monotonic() - self._replied_at > _REPLY_S:
            self._send(status_update(reached))

    def request_reply(self, reached: int) -> None:
        """Request a `Keepalive` with the server's position."""
        self._send(status_update(reached, requests_reply=True))
        self._is_asked = True

    def confirm(self, lsn: int, reached: int) -> None:
        """Advance the slot in use, and withdraw the flush position at once. See `FlushLimit`."""
        # Beside a flush position, the received one would acknowledge `remote_write` commits.
        self._send(status_update(lsn, flushed=lsn), status_update(reached))

    def close(self) -> None:
        """Disconnect; the server drops the copy of the slot."""
        self._silence.give_up()
        self._conn.close()

    def _send(self, *messages: bytes) -> None:
        self._replied_at = time.monotonic()
        with database_errors("reading the write-ahead log"):
            for message in messages:
                self._pg.put_copy_data(message)
            self._pg.flush()

    def _arrives(self, timeout_s: float, wakeup: int | None = None) -> bool:
        silence = self._silence
        if self._is_asked:
            silence.begin()
        if not is_readable(self._pg.socket, timeout_s, wakeup):
            silence.suspend()
            if silence.silent_s > (limit_s := silence.limit_s):
                raise psycopg.OperationalError(f"the server did not respond within {limit_s:g} s")
            return False
        self._heard()
        self._pg.consume_input()
        return True

    def _heard(self) -> None:
        self._is_asked = False
        self._silence.end()

    def _end_of_stream(self) -> UnavailableError:
        found = self._pg.get_result()
        error = self._ended(found.error_message if found else b"")
        state = found and found.error_field(psycopg.pq.DiagnosticField.SQLSTATE)
        if state == _UNDEFINED_OBJECT:
            return NoPublicationError(error.what, code=error.code)
        return error

    @staticmethod
    def _ended(reason: bytes) -> UnavailableError:
        cause = reason.decode(errors="replace") or "it has ended the stream, as at a shutdown"
        return failures.outage(
            f"PostgreSQL does not send its write-ahead log: {cause}",
            "each shard's relay, and each command that queries the "
            "journal, takes one of max_replication_slots and one of max_wal_senders",
        )
