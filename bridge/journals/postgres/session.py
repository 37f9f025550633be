"""Connections to PostgreSQL, and its errors as ours."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

import psycopg
from psycopg import ClientCursor, Connection, Cursor
from psycopg.conninfo import conninfo_to_dict
from psycopg.rows import TupleRow

from bridge.drivers import postgres
from bridge.drivers.failures import mark_reached, outage, was_reached
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.redact import redact

__all__ = ["connect", "database_errors", "interrupt"]

CANCEL_TIMEOUT_S = 2.0

MAX_QUOTED = 1_000
"""Characters of a server's error that are shown."""

_SETUP_TIMEOUT_S = 30
_SETTINGS = (
    # A generic plan cannot know how few rows a window holds and may scan the whole table.
    "SET plan_cache_mode = force_custom_plan",
    "SET jit = off",
    # Each statement has to see what was committed while the one before it waited for a lock.
    "SET default_transaction_isolation = 'read committed'",
    "SET client_min_messages = warning",
)


def connect(
    url: str, application_name: str, *, replication: bool = False, timeout_s: float | None = None
) -> Connection[TupleRow]:
    """Open an autocommit connection for the reading side.

    Args:
        url: SQLAlchemy or libpq form; a driver in the scheme is ignored.
        replication: speak the protocol of logical replication, too; it knows no parameters, which
            are written into the statements.
        timeout_s: replaces the usual limit for a response.
    """
    with database_errors(f"connecting to {redact(url)}", reached=was_reached(url)):
        # The rest as it is: SQLAlchemy would undo the escape of a space, libpq refuses one.
        options = postgres.with_defaults(
            conninfo_to_dict(f"postgresql://{url.partition('://')[2]}")
        )
        options["application_name"] = application_name
        options["replication"] = "database" if replication else None
        conn = postgres.Connection.connect(
            autocommit=True,
            cursor_factory=ClientCursor if replication else Cursor,
            # A prepared statement fails for ever when a column of the journal changes its type.
            prepare_threshold=None,
            **options,
        )
        mark_reached(url)
        # A pooler accepts the login even while it has no server to pass statements to.
        conn.timeout_s = _SETUP_TIMEOUT_S
        try:
            for setting in _SETTINGS:
                conn.execute(setting)
        except BaseException:
            conn.close()
            raise
        conn.timeout_s = timeout_s
        return conn


def interrupt(*connections: Connection[TupleRow] | None) -> None:
    """Make statements that other threads wait for fail soon."""
    for conn in connections:
        if conn is not None:
            with suppress(psycopg.Error):
                conn.cancel_safe(timeout=CANCEL_TIMEOUT_S)


@contextmanager
def database_errors(doing: str, *, reached: bool = True) -> Iterator[None]:
    """Turn errors of the driver into errors that say what the caller must do."""
    try:
        yield
    except psycopg.Error as e:
        raise _error(e, doing, reached=reached) from None


def _error(error: psycopg.Error, doing: str, *, reached: bool) -> BridgeError:
    # PostgreSQL may quote a whole event.
    what = f"PostgreSQL: {doing}: {redact(str(error).strip()[:MAX_QUOTED])}"
    if found := postgres.connection_error(error, what, reached=reached):
        return found
    match error:
        case psycopg.errors.UndefinedTable() | psycopg.errors.UndefinedColumn():
            return SetupError(
                what, "run `bridge init`, or correct schema, table and layout", code="journal-unfit"
            )
        case psycopg.InternalError():
            return outage(what)
        case _:
            return OperatorError(
                what, "`bridge check --connect` inspects the journal", code="database-error"
            )
