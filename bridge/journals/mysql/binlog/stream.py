"""The server's binary log, as what it does to one table.

The library requests the log. Its events are read and decoded here: the library would hold each one
in memory, fail at column types that it does not know, and connect again from where it began.
"""

import logging
import secrets
from collections.abc import Mapping
from typing import Any

import pymysql
from pymysqlreplication import BinLogStreamReader
from sqlalchemy.engine import make_url

from bridge.core.model.gtids import GtidState
from bridge.drivers import mysql
from bridge.drivers.failures import outage, refused
from bridge.errors import BridgeError, UnavailableError
from bridge.journals.mysql.binlog.changes import Entry, Interpreter
from bridge.journals.mysql.binlog.gtid_range import GoneError
from bridge.journals.mysql.binlog.rows import RowDecoder
from bridge.journals.mysql.binlog.wire import BinlogEventReader
from bridge.journals.mysql.db.session import connect, connect_options
from bridge.redact import redact

__all__ = ["BinlogStream"]

ANSWER_TIMEOUT_S = 300
"""The server is silent while it looks for the beginning in a large file."""

HEARTBEAT_S = 10

# It warns of connecting anew, which it is kept from here.
logging.getLogger("pymysqlreplication").setLevel(logging.ERROR)

_GONE = 1236
_NO_RIGHT = frozenset({1045, 1227})


def _server_id() -> int:
    """An id to read the log under: the server ends whoever reads under that of another one.

    So each connection has its own, from the upper half of the numbers, where no real server's is.
    """
    return 0x8000_0000 | secrets.randbits(31)


class BinlogStream:
    """Reads on from a place; used by one thread at a time, but for `interrupt`.

    Args:
        url: address of the server.
        table: database and name, as the server stores them.
        state: all that these transactions did is left out.

    Raises:
        GoneError: the server does not have the log from there on.
    """

    def __init__(
        self,
        url: str,
        table: tuple[str, str],
        state: GtidState,
        decoder: RowDecoder,
        *,
        is_mariadb: bool,
    ) -> None:
        self._url = url
        self._shown = ".".join(table)
        self._connections: list[Any] = []
        self._interpreter = Interpreter(table, decoder)
        library = BinLogStreamReader(
            connection_settings=_settings(url),
            server_id=_server_id(),
            is_mariadb=is_mariadb,
            auto_position=str(state),
            blocking=True,
            slave_heartbeat=HEARTBEAT_S,
            enable_logging=False,
            pymysql_wrapper=self._connect,
        )
        try:
            self._await_first_event(library)
        except BaseException:
            self.close()
            raise
        self._events = BinlogEventReader(self._connections[0]._read_bytes)

    def next(self) -> Entry:
        """What comes next; waits for it."""
        try:
            while (entry := self._interpreter.entry(self._events.next())) is None:
                pass
        except pymysql.Error as e:
            raise self._error(e) from None
        return entry

    def interrupt(self) -> None:
        """End the session in which another thread waits for the log."""
        with connect(self._url, f"interrupting the reading for journal {self._shown}") as other:
            other.rows(f"KILL {self._connections[0].thread_id()}")

    def close(self) -> None:
        """Release the connections; a second call does nothing."""
        for connection in self._connections:
            if connection.open:
                connection.close()

    def _connect(self, **settings: Any) -> Any:
        """One connection for the log and one for what the library asks; never a third."""
        if len(self._connections) == 2:
            raise self._lost("the connection was lost")
        self._connections.append(mysql.connect(pymysql, settings))
        return self._connections[-1]

    def _await_first_event(self, library: Any) -> None:
        """The server refuses at once, or names the file."""
        try:
            first = library.fetchone()
        except pymysql.Error as e:
            raise self._error(e) from None
        if first is None:
            raise self._lost("the server has ended the session")

    def _lost(self, why: str) -> UnavailableError:
        return outage(f"MySQL: reading the binary log for journal {self._shown}: {why}")

    def _error(self, error: Any) -> BridgeError:
        code = error.args[0] if error.args else None
        what = f"MySQL: reading the binary log for journal {self._shown}: {redact(str(error))}"
        if code == _GONE:
            return GoneError(what)
        if code in _NO_RIGHT:
            hint = "run `bridge init` as a user that may grant REPLICATION SLAVE"
            return refused("database-privilege", what, hint)
        # The journal's session has connected before this stream does.
        return mysql.connection_error(error, what, reached=True) or outage(what)


def _settings(url: str) -> Mapping[str, Any]:
    """How PyMySQL connects, whichever driver the journal is read with."""
    options = connect_options(make_url(url).set(drivername="mysql+pymysql"))
    return {**options, "charset": "utf8mb4", "read_timeout": ANSWER_TIMEOUT_S}
