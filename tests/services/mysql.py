"""A MySQL or MariaDB server for tests."""

import os
import uuid
from collections.abc import Mapping
from contextlib import suppress
from types import TracebackType
from typing import Any, Protocol, Self
from urllib.parse import unquote, urlsplit, urlunsplit

import pymysql

from tests.services.ports import ReservedPort
from tests.services.processes import ServerStartError, wait_until_started
from tests.services.runners import Runner
from tests.waiting import wait_until

__all__ = [
    "READABLE_LOG",
    "USES_MYSQLCLIENT",
    "MysqlFactory",
    "MysqlServer",
    "connect_mysql",
    "database_of",
    "local_url",
    "numbers",
]

READABLE_LOG = {"binlog-row-metadata": "FULL", "sync-binlog": "1"}
"""Settings of a server for the ordering `binlog`."""

_READY_LIMIT_S = 120.0
_SESSIONS = "SELECT id FROM information_schema.processlist WHERE db = %s"
_FOLLOW_MARIADB = (
    "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = %s, MASTER_USER = 'root',"
    " MASTER_USE_GTID = slave_pos"
)
_FOLLOW_MYSQL = (
    "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = %s,"
    " SOURCE_USER = 'root', SOURCE_AUTO_POSITION = 1"
)

USES_MYSQLCLIENT = os.environ.get("BRIDGE_TEST_MYSQLCLIENT") == "1"
"""Whether the URLs of local servers name mysqlclient."""

type MysqlConnection = "pymysql.Connection[Any]"


def local_url(port: int) -> str:
    """Return a local server's URL. PyMySQL would read all certificates for each connection."""
    if USES_MYSQLCLIENT:
        return f"mysql+mysqldb://root@127.0.0.1:{port}"
    return f"mysql://root@127.0.0.1:{port}?ssl_disabled=true"


def database_of(url: str) -> str:
    """Return the database name in a URL."""
    return urlsplit(url).path.removeprefix("/")


def numbers(count: int | str) -> str:
    """Return SQL, valid on both servers, for a table with a column `seq` from 1 to `count`."""
    array = f"CONCAT('[0', REPEAT(',0', {count} - 1), ']')"
    return f"JSON_TABLE({array}, '$[*]' COLUMNS (seq FOR ORDINALITY)) AS numbers"


def connect_mysql(url: str) -> MysqlConnection:
    """A session in autocommit; the URL may name a database."""
    parts = urlsplit(url)
    return pymysql.connect(
        host=parts.hostname or "127.0.0.1",
        port=parts.port or 3306,
        user=unquote(parts.username or "root"),
        password=unquote(parts.password or ""),
        database=database_of(url) or None,
        ssl_disabled="ssl_disabled" in parts.query,
        autocommit=True,
        charset="utf8mb4",
        connect_timeout=5,
    )


class MysqlServer:
    """A running server and the databases that tests create on it. A context manager.

    Attributes:
        port: TCP port; the same after every restart.
    """

    def __init__(self, base_url: str, runner: Runner, reserved: ReservedPort | None = None) -> None:
        self._base = urlsplit(base_url)
        self._runner = runner
        self._reserved = reserved
        self._closed = False
        self.port = self._base.port or 3306

    def url(self, database: str = "") -> str:
        """Return the URL of a database, or of the server alone."""
        return urlunsplit(self._base._replace(path=f"/{database}"))

    def create_database(self, prefix: str = "test") -> str:
        """Create an empty database with a name of its own; returns its URL."""
        name = f"{prefix}_{uuid.uuid4().hex[:12]}"
        self.run(f"CREATE DATABASE {name} CHARACTER SET utf8mb4")
        return self.url(name)

    def drop_database(self, url: str) -> None:
        """Drop a database with its sessions, and prepared transactions whose id begins with it."""
        name = database_of(url)
        for (session,) in self.run(_SESSIONS, name):
            with suppress(pymysql.OperationalError):  # it has ended by itself
                self.run("KILL %s", session)
        for _, _, _, gid in self.run("XA RECOVER"):
            if os.fsdecode(gid).startswith(name):  # bytes from MariaDB, str from MySQL
                self.run("XA ROLLBACK %s", gid)
        self.run(f"DROP DATABASE {name}")

    def run(self, statement: str, *params: object) -> Any:
        """Run one statement in a new session and return its rows."""
        with connect_mysql(self.url()) as connection, connection.cursor() as cursor:
            cursor.execute(statement, params)
            return cursor.fetchall()

    @property
    def is_mariadb(self) -> bool:
        """True for MariaDB, False for MySQL."""
        return "MariaDB" in self.run("SELECT VERSION()")[0][0]

    def logged(self) -> str:
        """The transactions that were logged, as the server lists them."""
        variable = "gtid_binlog_pos" if self.is_mariadb else "gtid_executed"
        return str(self.run(f"SELECT @@GLOBAL.{variable}")[0][0])

    def follow(self, port: int) -> None:
        """Become a replica of the server at that port."""
        statement = _FOLLOW_MARIADB if self.is_mariadb else _FOLLOW_MYSQL
        self.run(statement, port)
        self.run("START REPLICA")

    def promote(self) -> None:
        """Stop replicating."""
        self.run("STOP REPLICA")
        self.run("RESET REPLICA ALL")

    def reset_log(self) -> None:
        """Remove the binary log and reset the GTID numbering."""
        self.run("RESET MASTER" if self.is_mariadb else "RESET BINARY LOGS AND GTIDS")

    def purge_log(self) -> None:
        """Rotate the binary log, and purge all older files once they have no readers."""
        self.run("FLUSH BINARY LOGS")
        newest = self.run("SHOW BINARY LOGS")[-1][0]

        def purged() -> bool:
            self.run("PURGE BINARY LOGS TO %s", newest)
            return bool(self.run("SHOW BINARY LOGS")[0][0] == newest)

        wait_until(purged, _READY_LIMIT_S, "the binary log is purged")

    def start(self) -> None:
        """Start the server (after a `kill`: with crash recovery) and wait until it serves."""
        self._runner.start()
        wait_until_started(self._serves, _READY_LIMIT_S, f"the server serves on port {self.port}")

    def stop(self) -> None:
        """Orderly shutdown."""
        self._runner.stop()

    def kill(self) -> None:
        """Crash: SIGKILL."""
        self._runner.kill()

    def close(self) -> None:
        """End the server and remove its data; a second call does nothing."""
        if self._closed:
            return
        self._closed = True
        self._runner.close()
        if self._reserved is not None:
            self._reserved.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def _serves(self) -> bool:
        if not self._runner.running:
            raise ServerStartError(f"the server ended at start:\n{self._runner.log_tail()}")
        try:
            connect_mysql(self.url()).close()
        except pymysql.OperationalError:
            return False
        return True


class MysqlFactory(Protocol):
    """Starts a disposable server; settings are options of its command line."""

    def __call__(self, settings: Mapping[str, str] | None = None) -> MysqlServer:
        """Start one and wait until it serves."""
        ...
