"""Connections to MySQL and MariaDB, and the errors of their drivers as ours."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from importlib.util import find_spec
from typing import Any

from sqlalchemy.engine import URL, make_url

from bridge.errors import BridgeError, ConfigError, OperatorError, SetupError, UnavailableError
from bridge.redact import redact

__all__ = ["BusyError", "Session", "connect"]

Rows = Sequence[tuple[Any, ...]]

CONNECT_TIMEOUT_S = 10
ANSWER_TIMEOUT_S = 900
"""After it the server is taken for lost. Sorting the history of a large journal takes minutes."""

_SETTINGS = (
    # The only level at which a server whose binary log has statements lets everybody write.
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
    # A trigger keeps the mode that it was made in: never let it cut a value short.
    "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'",
    "SET SESSION innodb_lock_wait_timeout = 5",
)

_WRONG_LOGIN = frozenset({1044, 1045, 1698, 1862, 2059, 2061})
# 1401 is MySQL's answer to XA RECOVER without the right; no other XA statement is used here.
_NO_RIGHT = frozenset({1142, 1143, 1227, 1370, 1401, 1419})
_NOTHING_THERE = frozenset({1054, 1146})
_READ_ONLY = frozenset({1290, 1792, 1836})
_BUSY = frozenset({1205, 1213, 1317, 1969, 3024})
_NO_DATABASE = 1049
_WRONG_PLACE = 1220  # in a file of the binary log


class BusyError(UnavailableError):
    """A statement has waited too long for a lock, or was interrupted; the session can go on."""


class Session:
    """One connection in autocommit, used by one thread at a time.

    Args:
        url: as SQLAlchemy reads it.
        doing: what it is for, as errors say it.
    """

    def __init__(self, url: URL, doing: str) -> None:
        self._url = url
        self._doing = doing
        self._dialect = url.get_dialect()()
        try:
            self._driver: Any = url.get_dialect().import_dbapi()
        except ImportError:
            raise ConfigError(
                f"the driver of {url.drivername} is not installed",
                "pip install 'journal-bridge[mysql]'",
            ) from None
        _, options = self._dialect.create_connect_args(url)
        with self._errors():
            self._connection = self._connect(options)
        self.id: int = self._connection.thread_id()

    @cached_property
    def version(self) -> str:
        """What the server says; the greeting of a connection may be that of a proxy."""
        return str(self.value("SELECT VERSION()"))

    @property
    def is_mariadb(self) -> bool:
        """Else the server is MySQL."""
        return "MariaDB" in self.version

    def _connect(self, options: Mapping[str, Any]) -> Any:
        defaults = {"connect_timeout": CONNECT_TIMEOUT_S, "read_timeout": ANSWER_TIMEOUT_S}
        fixed = {"charset": "utf8mb4", "autocommit": True}
        try:
            return self._driver.connect(**{**defaults, **options, **fixed})
        except TypeError as e:
            raise ConfigError(
                f"an option in the journal's url is not for {self._url.drivername}: {e}",
                "correct what is behind the question mark; mysql+pymysql:// chooses PyMySQL",
            ) from None

    def rows(self, statement: str, params: Mapping[str, object] | None = None) -> Rows:
        """Execute a statement with ``%(name)s`` parameters; its rows, none of a command."""
        with self._errors():
            cursor = self._connection.cursor()
            try:
                cursor.execute(statement, params or {})
                found: Rows = cursor.fetchall()
                return found
            finally:
                cursor.close()

    def changed(self, statement: str, params: Mapping[str, object]) -> int:
        """Execute a statement that changes rows; how many it has changed."""
        with self._errors():
            cursor = self._connection.cursor()
            try:
                cursor.execute(statement, params)
                return int(cursor.rowcount)
            finally:
                cursor.close()

    def value(self, statement: str, params: Mapping[str, object] | None = None) -> Any:
        """The first column of the only row."""
        return self.rows(statement, params)[0][0]

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """One transaction; rolled back when its body fails."""
        self.rows("START TRANSACTION")
        try:
            yield
            self.rows("COMMIT")
        except BaseException:
            with self._errors():
                self._connection.rollback()
            raise

    def interrupt(self) -> None:
        """End the statement that another thread executes here."""
        with Session(self._url, self._doing) as other:
            other.rows(f"KILL QUERY {self.id}")

    def close(self) -> None:
        """Release the connection; a second call does nothing."""
        if self._connection.open:
            self._connection.close()

    def __enter__(self) -> "Session":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextmanager
    def _errors(self) -> Iterator[None]:
        """Turn errors of the driver into errors that say what the caller must do."""
        try:
            yield
        except self._driver.Error as e:
            raise _error(e, self._doing, self._driver) from None


def connect(url: str, doing: str) -> Session:
    """Open a session for the reading side.

    Args:
        url: ``mysql://`` or ``mariadb://``: mysqlclient where it is installed, else PyMySQL.
            ``mysql+pymysql://`` always takes that.
        doing: what it is for, as errors say it.
    """
    session = Session(_with_driver(make_url(url)), doing)
    for setting in _SETTINGS:
        session.rows(setting)
    return session


def _with_driver(url: URL) -> URL:
    if "+" in url.drivername:
        return url
    return url.set(drivername="mysql+mysqldb" if find_spec("MySQLdb") else "mysql+pymysql")


def _error(error: Any, doing: str, driver: Any) -> BridgeError:
    code = error.args[0] if error.args else None
    what = f"MySQL: {doing}: {redact(str(error))}"
    if code in _WRONG_LOGIN:
        return SetupError(what, "correct user and password in the journal's url")
    if code == _NO_DATABASE:
        return SetupError(what, "correct the database in the journal's url")
    if code in _BUSY:
        return BusyError(what, "another transaction holds a lock; it goes on by itself")
    if code in _NO_RIGHT:
        return SetupError(what, "run `bridge init` as a user that may grant the missing right")
    if code in _NOTHING_THERE:
        return SetupError(what, "run `bridge init`, or correct database, table and layout")
    if code in _READ_ONLY:
        return SetupError(what, "point the journal's url at the primary, which can be written to")
    if code != _WRONG_PLACE and isinstance(
        error, driver.OperationalError | driver.InterfaceError | driver.InternalError
    ):
        return UnavailableError(what, "check that the database is up; it goes on by itself")
    return OperatorError(what, "`bridge check --connect` inspects the journal")
