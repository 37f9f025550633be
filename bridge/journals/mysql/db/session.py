"""Connect to MySQL or MariaDB, and translate the drivers' errors."""

import math
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, nullcontext, suppress
from functools import cached_property
from importlib import import_module
from typing import Any

from sqlalchemy.engine import URL

from bridge.drivers import mysql
from bridge.drivers.engines import require_extra
from bridge.drivers.failures import mark_reached, outage, was_reached
from bridge.drivers.renewable_url import current_login, current_url
from bridge.drivers.session_settings import END_IF_FROZEN, STAY_OPEN, mysql_settings
from bridge.drivers.urls import sqlalchemy_url
from bridge.errors import BridgeError, ConfigError, OperatorError, SetupError, UnavailableError
from bridge.journals.log.silence import LogSilence
from bridge.journals.ports.outbox_table import RowRefusedError
from bridge.redact import redact

__all__ = ["LockWaitError", "MysqlSession", "TooDeepError", "connect", "connect_options"]

Rows = Sequence[tuple[Any, ...]]

_UNKNOWN_OBJECT = frozenset({1054, 1146, 1305, 1360})  # also procedure and trigger
_READ_ONLY = frozenset({1290, 1792, 1836})
_BUSY = frozenset({1205, 1317, 1969, 3024, 3572})
_ROW_REFUSED = frozenset({1062, 1217, 1451, 1452, 1644, 3819, 4025})
"""By a unique key, a foreign key, a trigger's SIGNAL, or a CHECK of MySQL or MariaDB."""
_INSPECT = "`bridge check --connect` inspects the journal"
_TOO_DEEP = 3157
_PATTERN_LIMITS = (3698, 3699)
_WRONG_OFFSET = 1220  # no event starts at this offset of a binlog file


class LockWaitError(UnavailableError):
    """A statement timed out on a lock, or was interrupted; the session remains usable."""


class TooDeepError(OperatorError):
    """MySQL refused to parse a row's JSON; the session remains usable."""


class MysqlSession:
    """One autocommit connection with bridge's settings, used by one thread at a time.

    Args:
        doing: names its task in errors.
        silence: limits and reports the wait for each response, in place of the usual limit.
    """

    def __init__(self, journal_url: str, doing: str, silence: LogSilence | None = None) -> None:
        self._waiting = silence.waiting if silence else nullcontext
        self._url = journal_url
        self._doing = doing
        url = sqlalchemy_url(journal_url, "the journal's URL")
        self._key = url.render_as_string()
        require_extra(url)
        try:
            self._driver: Any = url.get_dialect().import_dbapi()
        except ImportError:
            raise ConfigError(
                f"the driver of {url.drivername} is not installed",
                "install it, or write mysql:// for the driver of the extra `mysql`",
                code="extra-missing",
            ) from None
        options = {**connect_options(url), "charset": "utf8mb4", "autocommit": True}
        if silence:
            options.setdefault("read_timeout", math.ceil(silence.limit_s))
        with self._errors():
            self._connection = mysql.connect(self._driver, options)
        mark_reached(self._key)
        self.id: int = self._connection.thread_id()
        with self.closed_on_error():
            for statement in mysql_settings(autocommit=True):
                self.rows(statement)

    @cached_property
    def version(self) -> str:
        """The server's version, from a query: the connection's greeting may be a proxy's."""
        return str(self.value("SELECT VERSION()"))

    @property
    def is_mariadb(self) -> bool:
        return "MariaDB" in self.version

    def rows(self, statement: str, params: Mapping[str, object] | None = None) -> Rows:
        """Execute a statement with ``%(name)s`` parameters, and return its rows."""
        with self._executed(statement, params) as cursor:
            found: Rows = cursor.fetchall()
            return found

    def undecoded_rows(self, statement: str) -> Rows:
        """Like `rows`, with bytes for strings: for text that is not ours, and may be invalid."""
        self.rows("SET character_set_results = binary")
        try:
            return self.rows(statement)
        finally:
            with suppress(BridgeError):  # the connection is lost, which the next statement shows
                self.rows("SET character_set_results = utf8mb4")

    def refusal(self, statement: str, numbers: Container[int]) -> str | None:
        """Execute a statement; return the message of an error with one of `numbers`, else None."""
        with self._errors():
            try:
                with closing(self._connection.cursor()) as cursor:
                    cursor.execute(statement, {})
                    while cursor.nextset():  # a procedure may fail after its first result
                        pass
            except self._driver.Error as error:
                if not error.args or error.args[0] not in numbers:
                    raise
                return redact(str(error.args[-1]))
        return None

    def changed(self, statement: str, params: Mapping[str, object]) -> int:
        """Execute a statement, and return how many rows it changed."""
        with self._executed(statement, params) as cursor:
            return int(cursor.rowcount)

    def describe(self, statement: str) -> Rows:
        """Return the names, types and widths of a query's columns."""
        with self._executed(statement, None) as cursor:
            return [(name, kind, width) for name, kind, _, width, *_ in cursor.description]

    def blocks(
        self, statement: str, size: int, params: Mapping[str, object] | None = None
    ) -> Iterator[Rows]:
        """Yield the rows of a query, `size` at a time; the session is busy until the last."""
        streaming = import_module(f"{self._driver.__name__}.cursors").SSCursor
        with self._executed(statement, params, streaming) as cursor:
            while block := cursor.fetchmany(size):
                yield block

    def value(self, statement: str, params: Mapping[str, object] | None = None) -> Any:
        """Execute a statement, and return the first column of its first row."""
        return self.rows(statement, params)[0][0]

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Run the block in a transaction, which is rolled back if the block raises."""
        self.rows("START TRANSACTION")
        try:
            yield
            self.rows("COMMIT")
        except BaseException:
            with self._errors():
                self._connection.rollback()
            raise

    @contextmanager
    def brief_transaction(self) -> Iterator[None]:
        """Like `transaction`, for one that locks the journal: it ends if this process freezes."""
        self.rows(END_IF_FROZEN)
        try:
            with self.transaction():
                yield
        finally:
            with suppress(BridgeError):  # the connection is lost, which the next statement shows
                self.rows(STAY_OPEN)

    def interrupt(self) -> None:
        """Kill the statement that another thread is running in this session."""
        with MysqlSession(current_login(self._url), self._doing) as other:
            other.rows(f"KILL QUERY {self.id}")

    def close(self) -> None:
        """Close the connection; a second call does nothing."""
        if self._connection.open:
            self._connection.close()

    @contextmanager
    def closed_on_error(self) -> Iterator[None]:
        """Close the session if the block, which sets it up, raises."""
        try:
            yield
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> MysqlSession:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextmanager
    def _executed(
        self, statement: str, params: Mapping[str, object] | None, kind: type | None = None
    ) -> Iterator[Any]:
        with self._errors(), closing(self._connection.cursor(kind)) as cursor:
            cursor.execute(statement, params or {})
            yield cursor

    @contextmanager
    def _errors(self) -> Iterator[None]:
        """Translate the driver's errors into those of `bridge.errors`."""
        try:
            with self._waiting():
                yield
        except self._driver.Error as e:
            raise _error(e, self._doing, self._driver, reached=was_reached(self._key)) from None


def connect(url: str, doing: str, silence: LogSilence | None = None) -> MysqlSession:
    """Open a session, with the URL's current credentials.

    Args:
        url: ``mysql://`` and ``mariadb://`` use PyMySQL, and ``mysql+mysqldb://`` mysqlclient.
        doing, silence: see `MysqlSession`.
    """
    return MysqlSession(current_url(url), doing, silence)


def connect_options(url: URL) -> Mapping[str, Any]:
    """Return the arguments for the driver that a URL names.

    Raises:
        ConfigError: an option has a value of the wrong type.
    """
    try:
        return url.get_dialect()().create_connect_args(url)[1]
    except (TypeError, ValueError) as e:
        raise ConfigError(
            f"MySQL: an option in the URL has a wrong value: {e}",
            "correct the URL's query string",
        ) from None


def _error(error: Any, doing: str, driver: Any, *, reached: bool) -> BridgeError:
    code = error.args[0] if error.args else None
    what = f"MySQL: {doing}: {redact(str(error))}"
    if found := mysql.connection_error(error, what, reached=reached):
        return found
    if code in _BUSY:
        hint = "another transaction holds a lock: end it if this persists"
        return LockWaitError(what, hint, code="database-unavailable")
    if code in _ROW_REFUSED:
        return RowRefusedError(what, _INSPECT, code="database-error")
    if code == _TOO_DEEP:
        hint = "correct or delete the row whose JSON has more than 100 levels"
        return TooDeepError(what, hint, code="database-error")
    if code in _PATTERN_LIMITS:
        hint = "a row's JSON is too large: raise regexp_time_limit and regexp_stack_limit"
        return TooDeepError(what, hint, code="database-error")
    if code in _UNKNOWN_OBJECT:
        return SetupError(
            what, "run `bridge init`, or correct database, table and layout", code="journal-unfit"
        )
    if code in _READ_ONLY:
        return SetupError(
            what,
            "point the journal's url at the primary, which can be written to",
            code="database-not-primary",
        )
    if code != _WRONG_OFFSET and isinstance(
        error, driver.OperationalError | driver.InterfaceError | driver.InternalError
    ):
        return outage(what)
    return OperatorError(what, _INSPECT, code="database-error")
