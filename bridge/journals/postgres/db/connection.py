"""Connect to PostgreSQL, and translate psycopg's errors."""

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import psycopg
from psycopg import ClientCursor, Connection
from psycopg.rows import TupleRow

from bridge.drivers import postgres
from bridge.drivers.failures import mark_reached, outage, was_reached
from bridge.drivers.renewable_url import current_url
from bridge.drivers.session_settings import POSTGRES_DEFAULTS, postgres_settings
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.ports.findings import Finding
from bridge.journals.postgres.db.local_settings import LocalConnection, LocalCursor
from bridge.redact import redact

__all__ = ["check_primary", "connect", "database_errors", "interrupt", "is_pooled", "own_session"]

CANCEL_TIMEOUT_S = 2.0

MAX_QUOTED = 1_000
"""Characters of a server's error that are shown."""

_SETUP_TIMEOUT_S = 30

_PLACE_IN_STATEMENT = re.compile(r"\nLINE \d+: .*\n *\^")
"""The statement is bridge's, so the place of a missing table or column tells the user nothing."""


def connect(
    url: str,
    application_name: str,
    *,
    replication: bool = False,
    timeout_s: float | None = None,
    unfiltered: bool = False,
) -> Connection[TupleRow]:
    """Open an autocommit connection with transaction-local settings, and UTF-8 as its encoding.

    Args:
        url: SQLAlchemy or libpq form; a driver in the scheme is ignored.
        replication: use the logical replication protocol. It has no bind parameters, so the
            client interpolates them.
        timeout_s: replaces the usual limit for a response.
        unfiltered: fail a statement that row security would filter.
    """
    url = current_url(url)
    with database_errors(f"connecting to {redact(url)}", reached=was_reached(url)):
        options = postgres.with_defaults(postgres.url_options(url))
        options["application_name"] = application_name
        options["client_encoding"] = "UTF8"  # a pooler restores it for each of its clients
        options["replication"] = "database" if replication else None
        conn = (postgres.Connection if replication else LocalConnection).connect(
            autocommit=True,
            cursor_factory=ClientCursor if replication else LocalCursor,
            prepare_threshold=None,  # a pooler's sessions are shared
            **options,
        )
        mark_reached(url)
        # A pooler accepts the login even while it has no server to pass statements to.
        conn.timeout_s = _SETUP_TIMEOUT_S
        try:
            if isinstance(conn, LocalConnection):
                conn.unfiltered = unfiltered
                conn.note_defaults()
                with conn.transaction():
                    _outlast_pauses(conn)  # a pooler in statement mode refuses the transaction
            else:
                _set_up_walsender(conn)
        except BaseException:
            conn.close()
            raise
        conn.timeout_s = timeout_s
        return conn


def _outlast_pauses(conn: Connection[TupleRow]) -> None:
    """Keep the server from ending an idle session, unless that is a pooler's."""
    [(limit,)] = conn.execute("SELECT current_setting('idle_session_timeout', true)")
    if limit not in (None, "0") and not is_pooled(conn):  # PostgreSQL 13 lacks it
        conn.execute("SET idle_session_timeout = 0")


def _set_up_walsender(conn: Connection[TupleRow]) -> None:
    """Apply the settings. Session settings are safe here: a walsender is never pooled."""
    try:
        conn.execute("IDENTIFY_SYSTEM")
    except psycopg.errors.SyntaxError:
        what = "PostgreSQL: a pooler has turned a replication connection into an ordinary one"
        raise postgres.no_replication(what) from None
    settings = {**postgres_settings(conn.pgconn.server_version), **POSTGRES_DEFAULTS}
    conn.execute("; ".join(f"SET {name} = '{value}'" for name, value in settings.items()))


def is_pooled(conn: Connection[TupleRow]) -> bool:
    """Return whether a pooler is in between: it announces a process id of its own at login."""
    return conn.execute("SELECT pg_backend_pid()").fetchone() != (conn.info.backend_pid,)


def own_session(conn: Connection[TupleRow]) -> None:
    """Make a connection's statements cheaper, unless a pooler may share its session."""
    if isinstance(conn, LocalConnection) and not is_pooled(conn):
        conn.keep_settings()


def check_primary(conn: Connection[TupleRow]) -> Iterator[Finding]:
    """Report a server that is in recovery."""
    if conn.execute("SELECT pg_is_in_recovery()").fetchone() == (True,):
        yield Finding(
            "error",
            f"{conn.info.host}:{conn.info.port} is a standby: it may lag behind, and does not know "
            "which transactions are open",
            "point the journal's url at the writable primary",
            code="database-not-primary",
        )


def interrupt(*connections: Connection[TupleRow] | None) -> None:
    """Cancel the statements that other threads are waiting for."""
    for conn in connections:
        if conn is not None:
            with suppress(psycopg.Error):
                conn.cancel_safe(timeout=CANCEL_TIMEOUT_S)


@contextmanager
def database_errors(doing: str, *, reached: bool = True) -> Iterator[None]:
    """Translate the driver's errors into those of `bridge.errors`."""
    try:
        yield
    except psycopg.Error as e:
        raise _error(e, doing, reached=reached) from None


def _error(error: psycopg.Error, doing: str, *, reached: bool) -> BridgeError:
    # PostgreSQL may quote a whole event.
    what = f"PostgreSQL: {doing}: {redact(str(error).strip()[:MAX_QUOTED])}"
    if error.diag.source_function == "check_enable_rls":
        hint = "give the role BYPASSRLS: row level security would hide events from it"
        return SetupError(what, hint, code="journal-unfit")
    if isinstance(error, psycopg.errors.InsufficientPrivilege) and "pg_signal_backend" in what:
        hint = "run `GRANT pg_signal_backend TO ROLE` as an administrator, and this command again"
        return SetupError(what, hint, code="database-privilege")
    if found := postgres.connection_error(error, what, reached=reached):
        return found
    match error:
        case psycopg.errors.UndefinedTable() | psycopg.errors.UndefinedColumn():
            return SetupError(
                _PLACE_IN_STATEMENT.sub("", what),
                "run `bridge init`, or correct schema, table and layout",
                code="journal-unfit",
            )
        case psycopg.InternalError():
            return outage(what)
        case _:
            return OperatorError(
                what, "`bridge check --connect` inspects the journal", code="database-error"
            )
