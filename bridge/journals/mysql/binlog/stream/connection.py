"""A replication connection that yields the binary log's changes of one table.

mysql-replication only requests the dump. Its events are read and decoded here, because the library
holds each one in memory, fails on unknown column types, and reconnects from its first position.
"""

import secrets
import ssl
import time
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import pymysql
from pymysqlreplication import BinLogStreamReader

from bridge.core.model.gtids import GtidState
from bridge.drivers import mysql
from bridge.drivers.failures import outage, refused
from bridge.drivers.renewable_url import current_login, current_url
from bridge.drivers.session_settings import mysql_settings
from bridge.drivers.urls import sqlalchemy_url
from bridge.errors import BridgeError, UnavailableError
from bridge.journals.log.silence import LogSilence, is_readable
from bridge.journals.mysql.binlog.events.wire import BinlogEventReader
from bridge.journals.mysql.binlog.gtid_range import GoneError
from bridge.journals.mysql.binlog.stream.changes import BeginEntry, Entry, InsertEntry, Interpreter
from bridge.journals.mysql.binlog.stream.committed_rows import Step
from bridge.journals.mysql.binlog.stream.runs import RunReader
from bridge.journals.mysql.db.session import MysqlSession, connect_options
from bridge.redact import redact

__all__ = ["BinlogStream"]

HEARTBEAT_S = 10

_BUFFER_BYTES = 262_144
"""With PyMySQL's 8 kB, the thread would wait for the interpreter lock after every few rows."""

_GONE = 1236
_SERVER_LOST = 2013
_ACCESS_DENIED = frozenset({1045, 1227})

_NO_TRANSACTION = "00000000-0000-0000-0000-000000000001:1"
"""Stands for MySQL's empty GTID set, with which the library would start at the current file."""


def _server_id() -> int:
    """Return a server id for the dump; the server disconnects an earlier reader with the same id.

    So each connection gets its own, from the upper half of the range, which real servers avoid.
    """
    return 0x8000_0000 | secrets.randbits(31)


class BinlogStream:
    """Reads forward from a GTID set; used by one thread at a time, except for `interrupt`.

    Args:
        interpreter: a new one.
        state: the transactions to skip.
        silence: limits the wait for the server.
        runs: a new one; without it, `run` finds none.

    Raises:
        GoneError: the server does not have the log from there on.
    """

    def __init__(
        self,
        url: str,
        interpreter: Interpreter,
        state: GtidState,
        *,
        is_mariadb: bool,
        silence: LogSilence,
        runs: RunReader | None = None,
    ) -> None:
        self._runs = runs
        self._silence = silence
        self._url = url = current_url(url)
        self._display_name = interpreter.display_name
        self._connections: list[Any] = []
        self._interpreter = interpreter
        self._arrived = deque[Entry]()
        self._events = BinlogEventReader(partial(_receive, self._connections, silence))
        library = BinLogStreamReader(
            connection_settings=_settings(url, silence.limit_s),
            server_id=_server_id(),
            is_mariadb=is_mariadb,
            auto_position=str(state) or ("" if is_mariadb else _NO_TRANSACTION),
            blocking=True,
            slave_heartbeat=HEARTBEAT_S,
            enable_logging=False,
            pymysql_wrapper=self._connect,
        )
        try:
            silence.begin()
            self._await_first_event(library)
            silence.end()
        except BaseException:
            self.close()
            raise
        finally:
            vars(library).clear()  # it forms reference cycles with its connections and this stream

    def next(self, *, with_rows: bool = True) -> Entry:
        """Wait for the next change; see `Interpreter.entry`."""
        entry = self._arrived.popleft() if self._arrived else None
        try:
            while entry is None:
                entry = self._interpreter.entry(self._events.next(), with_rows=with_rows)
        except pymysql.Error as e:
            raise self._error(e) from None
        return entry

    def next_after(self, entry: Entry | None, *, with_rows: bool = True) -> Entry:
        """Do as `next`. After an entry with rows, the next may stand for many inserts."""
        if self._runs and with_rows and isinstance(entry, InsertEntry) and entry.rows:
            more = self._runs.more_inserts(self._events, self._interpreter.descriptions)
            return more or self.next()
        return self.next(with_rows=with_rows)

    def put_back(self, entry: Entry) -> None:
        """Make `next` return this entry again."""
        self._arrived.appendleft(entry)

    def run(self, taken: GtidState, until: GtidState) -> Step | None:
        """Between transactions, do as `RunReader.read`."""
        if self._runs is None or self._arrived:
            return None
        return self._runs.read(self._events, taken, until)

    def arrives(self, until_s: float, wakeup: int) -> bool:
        """Between transactions, wait until the next one begins; `next` returns what was read.

        Returns False at the monotonic time `until_s`, or once `wakeup` is readable.
        """
        try:
            while not (self._arrived and isinstance(self._arrived[-1], BeginEntry)):
                left_s = until_s - time.monotonic()
                if left_s <= 0 or not self._has_input(left_s, wakeup):
                    return False
                if (entry := self._interpreter.entry(self._events.next())) is not None:
                    self._arrived.append(entry)
        except pymysql.Error as e:
            raise self._error(e) from None
        return True

    def interrupt(self) -> None:
        """Kill the session in which another thread waits for the log."""
        doing = f"interrupting the reading for journal {self._display_name}"
        with MysqlSession(current_login(self._url), doing) as other:
            other.rows(f"KILL {self._connections[0].thread_id()}")

    def close(self) -> None:
        """Close the connections; a second call does nothing."""
        self._silence.give_up()
        self._events.close()
        for connection in self._connections:
            if connection.open:
                connection.close()

    def _has_input(self, timeout_s: float, wakeup: int) -> bool:
        if not self._events.input.is_empty:
            return True
        return _becomes_readable(self._connections[0], timeout_s, wakeup)

    def _connect(self, **settings: Any) -> Any:
        """Allow one connection for the dump and one for the library's queries, but no reconnect."""
        if len(self._connections) == 2:
            raise self._lost("the connection was lost")
        try:
            self._connections.append(mysql.connect(pymysql, settings))
        except pymysql.Error as e:  # here, access is denied to the login, and not to the log
            raise self._error(e, logged_in=False) from None
        connection = self._connections[-1]
        mysql.require_internals(connection, "_rfile", "_sock")
        with connection.cursor() as cursor:
            for statement in mysql_settings(autocommit=True):
                cursor.execute(statement)
        return connection

    def _await_first_event(self, library: Any) -> None:
        """Wait for the server to refuse the dump, or to name its first file."""
        try:
            first = library.fetchone()
        except pymysql.Error as e:
            raise self._error(e) from None
        if first is None:
            raise self._lost("the server has ended the session")
        vars(first).clear()  # it holds a connection, in a reference cycle with its packet

    def _lost(self, why: str) -> UnavailableError:
        return outage(f"MySQL: reading the binary log for journal {self._display_name}: {why}")

    def _error(self, error: Any, *, logged_in: bool = True) -> BridgeError:
        code = error.args[0] if error.args else None
        what = (
            f"MySQL: reading the binary log for journal {self._display_name}: {redact(str(error))}"
        )
        if code == _GONE:
            return GoneError(what)
        if logged_in and code in _ACCESS_DENIED:
            hint = (
                "grant REPLICATION SLAVE on *.*, or name the relay's user with `bridge init "
                "--relay-role`"
            )
            return refused("database-privilege", what, hint)
        # The journal's session has connected before this stream does.
        return mysql.connection_error(error, what, reached=True) or outage(what)


def _receive(connections: list[Any], silence: LogSilence) -> bytes:
    """Wait for the next bytes; raise the error that PyMySQL would if none come."""
    lost = "Lost connection to MySQL server during query"
    with silence.waiting():
        try:
            received: bytes = connections[0]._rfile.read1(_BUFFER_BYTES)
        except OSError as e:
            raise pymysql.OperationalError(_SERVER_LOST, f"{lost} ({e})") from e
        if not received:
            raise pymysql.OperationalError(_SERVER_LOST, lost)
    return received


def _becomes_readable(connection: Any, timeout_s: float, wakeup: int) -> bool:
    """Wait until a read would return or fail. PyMySQL's buffer, or TLS's, may hold the input."""
    sock = connection._sock
    if sock is None:
        return True
    limit_s, was_readable = sock.gettimeout(), False
    sock.setblocking(False)
    try:
        while True:
            with suppress(ssl.SSLWantReadError):  # a record of the protocol, or a part of one
                if connection._rfile.peek(1) or was_readable:  # the latter at the end of the file
                    return True
            if not (was_readable := is_readable(sock.fileno(), timeout_s, wakeup)):
                return False
    except OSError:
        return True
    finally:
        sock.settimeout(limit_s)


def _settings(url: str, timeout_s: float) -> Mapping[str, Any]:
    """Return PyMySQL's arguments, whichever driver the journal's queries use."""
    options = connect_options(
        sqlalchemy_url(url, "the journal's URL").set(drivername="mysql+pymysql")
    )
    return {**options, "charset": "utf8mb4", "read_timeout": timeout_s}
