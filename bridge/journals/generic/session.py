"""One connection through SQLAlchemy, with its dialect's settings and any driver's errors."""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final

from sqlalchemy import Connection, create_engine, event
from sqlalchemy.exc import (
    ArgumentError,
    DBAPIError,
    IntegrityError,
    InterfaceError,
    NoSuchModuleError,
    OperationalError,
    ProgrammingError,
)
from sqlalchemy.pool import NullPool

from bridge.config.backends.sql import GENERIC_PREFIX
from bridge.drivers.engines import connection_error, limit_waits, require_extra, set_up_mysql
from bridge.drivers.failures import mark_reached, network_error, was_reached
from bridge.drivers.renewable_url import current_url
from bridge.drivers.session_settings import (
    END_IF_FROZEN,
    POSTGRES_DEFAULTS,
    STAY_OPEN,
    UNTIL_FROZEN,
    local_settings,
    postgres_settings,
)
from bridge.drivers.urls import sqlalchemy_url
from bridge.errors import BridgeError, ConfigError, OperatorError, SetupError
from bridge.journals.generic.values import as_text
from bridge.redact import redact

__all__ = ["GenericSession"]

_READ_ONLY: Final = re.compile(r"read-only (transaction|option|access)|is read-only", re.IGNORECASE)
"""How PostgreSQL, MySQL, Oracle and SQL Server refuse a write to a standby."""


class GenericSession:
    """A connection for one thread at a time; a `transaction` sees what was committed at its start.

    Args:
        url: a SQLAlchemy URL, optionally prefixed with ``generic+``.
        doing: names the task in errors.

    Attributes:
        server: the dialect's settings.
    """

    def __init__(self, url: str, doing: str) -> None:
        self._url = url = current_url(url)
        self._doing = doing
        parsed = sqlalchemy_url(url.removeprefix(GENERIC_PREFIX), "the journal's URL")
        self.server = server = _SERVERS.get(parsed.get_backend_name(), Server())
        options = {"isolation_level": server.isolation} if server.isolation else {}
        require_extra(parsed)
        try:
            self._engine = create_engine(parsed, poolclass=NullPool, **options)
        except (ImportError, NoSuchModuleError) as e:
            raise ConfigError(
                f"the driver of {parsed.drivername} is not installed: {e}",
                "install it beside bridge, or name another one in the journal's url",
                code="extra-missing",
            ) from None
        except (ArgumentError, ValueError) as e:
            raise ConfigError(
                f"the journal's URL: {redact(str(e))}", "correct the URL's query string"
            ) from None
        limit_waits(self._engine)
        if self._engine.dialect.name == "sqlite":
            event.listen(self._engine, "begin", _begin)
        elif server is _MYSQL:
            set_up_mysql(self._engine)
        event.listen(self._engine, "connect", self._set_up)
        with self._errors():
            self._connection = self._engine.connect()
        mark_reached(url)

    def _set_up(self, driver: Any, _: object) -> None:
        if self._engine.dialect.name == "sqlite":
            driver.text_factory = as_text  # else invalid UTF-8 fails the statement
        if self.server.on_connect is not None:
            cursor = driver.cursor()
            cursor.execute(self.server.on_connect)
            cursor.close()
            driver.commit()

    @property
    def dialect(self) -> str:
        """The database's kind, as SQLAlchemy names it."""
        return self._engine.dialect.name

    @contextmanager
    def transaction(self) -> Iterator[Connection]:
        """Run the block in a transaction, which is rolled back if the block raises."""
        try:
            with self._errors(), self._connection.begin():
                if self.server.on_begin is not None:
                    self._connection.exec_driver_sql(self.server.on_begin)
                yield self._connection
        finally:
            if self.server.on_end is not None and not self._connection.invalidated:
                with suppress(DBAPIError), self._connection.begin():
                    self._connection.exec_driver_sql(self.server.on_end)

    def require_primary(self) -> None:
        """Raise `SetupError` on a server that is known to be read-only; it may lag behind."""
        if self.server.is_read_only is not None:
            with self.transaction() as connection:
                if connection.exec_driver_sql(self.server.is_read_only).scalar():
                    raise _not_primary(f"{self.dialect}: {self._doing}: the server is read-only")

    def interrupt(self) -> None:
        """Make the statement that another thread is running fail soon."""
        with suppress(Exception):  # the session is discarded, whatever the driver raises
            driver: Any = self._connection.connection.driver_connection
            for name in ("interrupt", "cancel", "close"):
                if hasattr(driver, name):
                    getattr(driver, name)()
                    return

    def close(self) -> None:
        with suppress(DBAPIError):  # it is broken already
            self._connection.close()
        self._engine.dispose()

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except IntegrityError:
            raise  # the writing caller handles it
        except DBAPIError as e:
            doing = f"{self._engine.dialect.name}: {self._doing}"
            raise _error(e, doing, reached=was_reached(self._url)) from None


def _begin(connection: Connection) -> None:
    """Begin explicitly: `sqlite3` does so only before a write."""
    connection.exec_driver_sql("BEGIN")


def _not_primary(what: str) -> SetupError:
    hint = "point the journal's url at the primary, which can be written to"
    return SetupError(what, hint, code="database-not-primary")


def _error(error: DBAPIError, doing: str, *, reached: bool) -> BridgeError:
    what = f"{doing}: {redact(str(error.orig))}"
    if found := connection_error(error.orig, what, reached=reached):
        return found
    if _READ_ONLY.search(what):
        return _not_primary(what)
    if error.connection_invalidated or isinstance(error, OperationalError | InterfaceError):
        hint = "check that the database is up, and the URL"
        return network_error(what, reached=reached, hint=hint)
    if isinstance(error, ProgrammingError):
        return SetupError(
            what,
            "run `bridge init`, or grant the user the privilege named in the message",
            code="journal-unfit",
        )
    return OperatorError(
        what, "`bridge check --connect` inspects the journal", code="database-error"
    )


@dataclass(frozen=True)
class Server:
    """The settings for one kind of server.

    Attributes:
        isolation: a level at which a reader sees one snapshot without waiting for writers; None if
            the default is such a level.
        on_connect: SQL that makes the relay's commits durable, or lifts statement time-outs.
        on_begin: the same for one transaction, where a pooler may share the session.
        on_end: undoes an `on_begin` that outlasts its transaction.
        flushes: a query that is true if every commit is flushed to disk; None if it always is.
        is_read_only: a query that is true on a standby; None if only a failed write shows that.
    """

    isolation: str | None = None
    on_connect: str | None = None
    flushes: str | None = None
    on_begin: str | None = None
    on_end: str | None = None
    is_read_only: str | None = None


_MYSQL: Final = Server(
    on_begin=END_IF_FROZEN,
    on_end=STAY_OPEN,
    flushes="SELECT @@GLOBAL.innodb_flush_log_at_trx_commit = 1",
    is_read_only="SELECT CAST(@@GLOBAL.read_only AS CHAR) NOT IN ('0', 'OFF')",
)
_SERVERS: Final[Mapping[str, Server]] = {
    "mssql": Server(isolation="SNAPSHOT"),
    "mysql": _MYSQL,
    "mariadb": _MYSQL,
    "postgresql": Server(
        on_begin=local_settings(
            {
                "synchronous_commit": "on",
                **postgres_settings(0),
                **POSTGRES_DEFAULTS,
                **UNTIL_FROZEN,
            }
        ),
        is_read_only="SELECT pg_is_in_recovery()",
    ),
    "sqlite": Server(on_connect="PRAGMA synchronous = EXTRA"),
}
