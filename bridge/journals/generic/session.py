"""One connection through SQLAlchemy, and the errors of whatever driver as ours."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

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

from bridge.drivers.engines import connection_error, limit_waits, require_extra
from bridge.drivers.failures import mark_reached, network_error, was_reached
from bridge.drivers.urls import sqlalchemy_url
from bridge.errors import BridgeError, ConfigError, OperatorError, SetupError
from bridge.journals.generic.backend import GENERIC_PREFIX
from bridge.journals.generic.dialects import server_of
from bridge.journals.generic.values import as_text
from bridge.redact import redact

__all__ = ["GenericSession"]


class GenericSession:
    """Used by one thread at a time; a `transaction` sees what is committed when it begins.

    Args:
        url: as SQLAlchemy reads it, perhaps behind ``generic+``.
        doing: what it is for, as errors say it.

    Attributes:
        server: what is particular to it.
    """

    def __init__(self, url: str, doing: str) -> None:
        self._url = url
        self._doing = doing
        address = sqlalchemy_url(url.removeprefix(GENERIC_PREFIX), "the journal's URL")
        self.server = server = server_of(address.get_backend_name())
        if server.driver and "+" not in address.drivername:
            address = address.set(drivername=f"{address.drivername}+{server.driver}")
        options = {"isolation_level": server.isolation} if server.isolation else {}
        require_extra(address)
        try:
            self._engine = create_engine(address, poolclass=NullPool, **options)
        except (ImportError, NoSuchModuleError) as e:
            raise ConfigError(
                f"the driver of {address.drivername} is not installed: {e}",
                "install it beside bridge, or name another one in the journal's url",
                code="extra-missing",
            ) from None
        except (ArgumentError, ValueError) as e:
            raise ConfigError(
                f"the journal's URL: {redact(str(e))}", "correct what follows the question mark"
            ) from None
        limit_waits(self._engine)
        if self._engine.dialect.name == "sqlite":
            event.listen(self._engine, "begin", _begin)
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
        """A transaction of its own; rolled back when its body fails."""
        with self._errors(), self._connection.begin():
            if self.server.on_begin is not None:
                self._connection.exec_driver_sql(self.server.on_begin)
            yield self._connection

    def interrupt(self) -> None:
        """Make a statement that another thread executes here fail soon."""
        with suppress(Exception):  # whatever the driver thinks of it: the session is given up
            driver: Any = self._connection.connection.driver_connection
            for name in ("interrupt", "cancel", "close"):
                if hasattr(driver, name):
                    getattr(driver, name)()
                    return

    def close(self) -> None:
        """Release the connection."""
        with suppress(DBAPIError):  # it is broken already
            self._connection.close()
        self._engine.dispose()

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except IntegrityError:
            raise  # whoever writes knows what it means
        except DBAPIError as e:
            doing = f"{self._engine.dialect.name}: {self._doing}"
            raise _error(e, doing, reached=was_reached(self._url)) from None


def _begin(connection: Connection) -> None:
    """Python's driver for SQLite begins no transaction by itself before it writes."""
    connection.exec_driver_sql("BEGIN")


def _error(error: DBAPIError, doing: str, *, reached: bool) -> BridgeError:
    what = f"{doing}: {redact(str(error.orig))}"
    if found := connection_error(error.orig, what, reached=reached):
        return found
    if error.connection_invalidated or isinstance(error, OperationalError | InterfaceError):
        hint = "check that the database is up, and the URL"
        return network_error(what, reached=reached, hint=hint)
    if isinstance(error, ProgrammingError):
        return SetupError(
            what,
            "run `bridge init`, or give the user the right named in the message",
            code="journal-unfit",
        )
    return OperatorError(
        what, "`bridge check --connect` inspects the journal", code="database-error"
    )
