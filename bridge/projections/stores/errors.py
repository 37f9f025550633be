"""Translate SQLAlchemy's exceptions into the errors of :mod:`bridge.errors`."""

from collections.abc import Iterator
from contextlib import contextmanager

from sqlalchemy.exc import (
    DBAPIError,
    InterfaceError,
    OperationalError,
    PendingRollbackError,
    ProgrammingError,
)
from sqlalchemy.exc import TimeoutError as PoolTimeoutError

from bridge.drivers.engines import connection_error
from bridge.drivers.failures import network_error, outage
from bridge.errors import BridgeError, SetupError, UnavailableError
from bridge.projections.stores.base import CommitFailedError
from bridge.redact import redact

__all__ = ["is_gone", "translate_commit_errors", "translate_errors"]

_REFUSED_CLASSES = ("28", "3D", "42")
"""SQLSTATE classes for a wrong password, a missing database, and a missing privilege or table."""


_GONE_CLASSES = ("08", "57P", "25P03")
"""SQLSTATE classes for a session ended by the network, an administrator or an idle time-out."""


def is_gone(error: BaseException) -> bool:
    """Return whether the connection is broken, so that its transaction is rolled back."""
    if not isinstance(error, DBAPIError):
        return False
    state = str(getattr(error.orig, "sqlstate", None))
    return error.connection_invalidated or state.startswith(_GONE_CLASSES)


@contextmanager
def translate_errors(doing: str, *, reached: bool = True) -> Iterator[None]:
    """Translate outages and setup errors of the database.

    Other errors, such as a deferred constraint, are caused by the handler and pass through.

    Args:
        reached: see :func:`bridge.drivers.failures.network_error`.
    """
    try:
        yield
    except (DBAPIError, OSError, PoolTimeoutError) as e:
        error = _error(e, doing, reached=reached)
        if error is None:
            raise
        raise error from e


@contextmanager
def translate_commit_errors() -> Iterator[None]:
    """Translate errors of a commit, at which deferred constraints and triggers run.

    Raises:
        CommitFailedError: it looks like an outage. Other errors stay those of the driver.
    """
    doing = "committing to the read model"
    try:
        yield
    except PendingRollbackError as e:  # a handler caught the error of a broken connection
        lost = outage(f"read model: {doing}: the connection was lost")
        raise CommitFailedError(lost.what, lost.hint, code=lost.code) from e
    except DBAPIError as e:
        error = _error(e, doing, reached=True)
        if not isinstance(error, UnavailableError):
            raise
        if getattr(e.orig, "sqlite_errorname", "").startswith("SQLITE_BUSY"):
            raise error from e  # another process holds the file
        raise CommitFailedError(error.what, error.hint, code=error.code) from e


def _error(
    error: DBAPIError | OSError | PoolTimeoutError, doing: str, *, reached: bool
) -> BridgeError | None:
    what = f"read model: {doing}: {_reason(error)}"
    origin = error.orig if isinstance(error, DBAPIError) else error
    if found := connection_error(origin, what, reached=reached):
        return found
    if _is_unavailable(error):
        return network_error(what, reached=reached)
    if isinstance(error, DBAPIError) and _is_refusal(error):
        return SetupError(
            what,
            "grant the projection's role the privilege named in the message",
            code="database-privilege",
        )
    return None


def _is_unavailable(error: DBAPIError | OSError | PoolTimeoutError) -> bool:
    """Return whether the database is down or busy, so that a retry may succeed."""
    if not isinstance(error, DBAPIError):
        return True
    if _is_refusal(error):
        return False
    return is_gone(error) or isinstance(error, OperationalError | InterfaceError)


def _is_refusal(error: DBAPIError) -> bool:
    state = getattr(error.orig, "sqlstate", None)
    if state is None:  # SQLite, and a connection that was never made
        return isinstance(error, ProgrammingError)
    return str(state).startswith(_REFUSED_CLASSES)


def _reason(error: BaseException) -> str:
    """Return the driver's message, without the statement and its parameters."""
    origin = error.orig if isinstance(error, DBAPIError) else error
    lines = str(origin).strip().splitlines() or [type(origin).__name__]
    # Later lines of a server error may quote rows; those of a connection error list other hosts.
    return lines[0] if getattr(origin, "sqlstate", None) else redact(" ".join(lines))
