"""Classify the errors of a read model's database, and translate them into those of bridge."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from sqlalchemy.exc import (
    DBAPIError,
    InterfaceError,
    OperationalError,
    PendingRollbackError,
    ProgrammingError,
)
from sqlalchemy.exc import TimeoutError as PoolTimeoutError

from bridge.drivers.engines import MYSQL_PACKAGES, connection_error
from bridge.drivers.failures import Refusal, network_error, outage, refused
from bridge.errors import BridgeError, SetupError, UnavailableError
from bridge.projections.stores.base import BusyError, CommitFailedError, ConflictError, causes
from bridge.redact import redact

__all__ = [
    "code_of",
    "is_busy",
    "is_conflict",
    "is_duplicate",
    "is_gone",
    "is_lock_timeout",
    "is_protocol_error",
    "is_refused_sql",
    "is_transient",
    "translate_commit_errors",
    "translate_errors",
]

_CONFLICT: Final = ("40001", "40P01", "mysql 1020", "mysql 1213")
"""A row has changed since the snapshot, or a deadlock."""

_LOCK_TIMEOUT: Final = ("55P03", "mysql 1205", "mysql 3572")
_REFUSED_SQL: Final = ("0A", "42", "mysql 1064", "mysql 1142", "mysql 1221")
"""A statement's form is wrong or not supported, or the role lacks a privilege for it."""

_BUSY: Final = (*_CONFLICT, *_LOCK_TIMEOUT, "SQLITE_BUSY", "SQLITE_LOCKED")
_DUPLICATE: Final = ("23505", "mysql 1062")

_SESSION_ENDED: Final = (
    *("57P", "25P03"),  # by an administrator, a crash or an idle time-out
    *("mysql 1053", "mysql 1927", "mysql 4031"),
    *("08003", "mysql 2006", "mysql 2013", "mysql 2055"),  # as the driver reports it
)

_OUTAGE_CLASSES: Final = ("08", "53", "55", "57", "58")
"""SQLSTATE classes for the connection, resources, an object's state, a shutdown, and I/O."""

_REFUSALS: Final[Mapping[str, Refusal]] = {"28": "database-login", "3D": "database-unknown"}
_MISSING_TABLE: Final = ("42P01", "3F000", "mysql 1146")
_PACKET_TOO_LARGE: Final = "mysql 1153"
_INVALID_CONNECTION: Final = "8s2b"
"""SQLAlchemy's code for the use of a connection whose loss was reported before."""


def code_of(error: BaseException) -> str:
    """Return the SQLSTATE, SQLite's error name, or ``mysql`` and a number; empty if it has none."""
    origin = _origin(error)
    if _package(origin) in MYSQL_PACKAGES:
        return f"mysql {origin.args[0]}" if origin.args and isinstance(origin.args[0], int) else ""
    return str(getattr(origin, "sqlstate", None) or getattr(origin, "sqlite_errorname", ""))


def is_busy(error: BaseException) -> bool:
    """Return whether a statement met a deadlock, a serialization failure or a lock time-out."""
    return code_of(error).startswith(_BUSY)


def is_lock_timeout(error: BaseException) -> bool:
    """Return whether a statement has given up waiting for a lock, or was told not to wait."""
    return code_of(error) in _LOCK_TIMEOUT


def is_refused_sql(error: BaseException) -> bool:
    """Return whether a server has refused a statement, whatever the rows are."""
    return code_of(error).startswith(_REFUSED_SQL)


def is_conflict(error: BaseException) -> bool:
    """Return whether an error, or one of its causes, is a deadlock or a serialization failure."""
    return any(code_of(cause) in _CONFLICT for cause in causes(error))


def is_duplicate(error: BaseException) -> bool:
    """Return whether a server has refused a key as a duplicate."""
    return any(code_of(cause) in _DUPLICATE for cause in causes(error))


def is_gone(error: BaseException) -> bool:
    """Return whether the connection is broken, so that its transaction is rolled back."""
    if isinstance(error, PendingRollbackError):
        return error.code == _INVALID_CONNECTION
    if isinstance(error, DBAPIError) and error.connection_invalidated:
        return True
    return code_of(error).startswith(_SESSION_ENDED)


def is_protocol_error(error: BaseException) -> bool:
    """Return whether asyncpg failed by itself, as it does on an unread notice of disconnection."""
    return _of_asyncpg(error) and not code_of(error)


def is_transient(error: BaseException) -> bool:
    """Return whether an error, or one of its causes, is a lock conflict or a lost connection."""
    for cause in causes(error):
        if code_of(cause) == _PACKET_TOO_LARGE:  # it ends the connection at every attempt
            return False
        if is_busy(cause) or is_gone(cause):
            return True
    return False


@contextmanager
def translate_errors(doing: str, *, reached: bool = True) -> Iterator[None]:
    """Translate lock conflicts, outages and setup errors of the database.

    Other errors, such as a deferred constraint, are caused by the handler and pass through.

    Args:
        reached: see :func:`bridge.drivers.failures.network_error`.
    """
    try:
        yield
    except Exception as e:
        error = _translated(e, doing, reached=reached)
        if error is None:
            raise
        raise error from e


@contextmanager
def translate_commit_errors() -> Iterator[None]:
    """Translate errors of a commit, at which deferred constraints and triggers run.

    Raises:
        BusyError: the transaction is rolled back because of another one.
        CommitFailedError: it looks like an outage. Other errors stay those of the driver.
    """
    try:
        yield
    except Exception as e:
        error = _translated(e, "committing to the read model", reached=True)
        if not isinstance(error, UnavailableError):
            raise
        if isinstance(error, BusyError):
            raise error from e
        raise CommitFailedError(error.what, error.hint, code=error.code) from e


def _translated(error: Exception, doing: str, *, reached: bool) -> BridgeError | None:
    if isinstance(error, PendingRollbackError):  # a handler caught the error of the connection
        return outage(f"read model: {doing}: the connection was lost")
    # SQLAlchemy does not wrap all errors of asyncpg.
    if not isinstance(error, DBAPIError | OSError | PoolTimeoutError) and not _of_asyncpg(error):
        return None
    what, code = f"read model: {doing}: {_reason(error)}", code_of(error)
    if is_busy(error):
        busy = ConflictError if is_conflict(error) else BusyError
        return busy(what, "another transaction holds a lock", code="database-unavailable")
    if found := connection_error(_origin(error), what, reached=reached) or _refusal(error, what):
        return found
    is_outage = (
        isinstance(error, OSError | PoolTimeoutError | OperationalError | InterfaceError)
        or is_gone(error)
        or code.startswith(_OUTAGE_CLASSES)
        or is_protocol_error(error)
    )
    return network_error(what, reached=reached) if is_outage else None


def _refusal(error: Exception, what: str) -> SetupError | None:
    code = code_of(error)
    if code[:2] in _REFUSALS:
        return refused(_REFUSALS[code[:2]], what)
    if code in _MISSING_TABLE:
        hint = "create the schema if it is missing, and start the projection to create its tables"
        return refused("database-privilege", what, hint)
    if code.startswith("42") or (not code and isinstance(error, ProgrammingError)):
        hint = "grant the projection's role the privilege named in the message"
        return refused("database-privilege", what, hint)
    return None


def _origin(error: BaseException) -> BaseException:
    return error.orig if isinstance(error, DBAPIError) and error.orig is not None else error


def _package(error: BaseException) -> str:
    return type(error).__module__.partition(".")[0]


def _of_asyncpg(error: BaseException) -> bool:
    return _package(error) == "asyncpg"


def _reason(error: BaseException) -> str:
    """Return the driver's message, without the statement and its parameters."""
    origin = _origin(error)
    lines = str(origin).strip().splitlines() or [type(origin).__name__]
    # Later lines of a server error may quote rows; those of a connection error list other hosts.
    return lines[0] if getattr(origin, "sqlstate", None) else redact(" ".join(lines))
