"""Connects with psycopg, with time-outs, and classifies its errors."""

import math
import re
import time
from collections.abc import Callable, Generator, Mapping
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Final

import psycopg
from psycopg import generators, waiting
from psycopg.conninfo import conninfo_to_dict
from psycopg.pq import ExecStatus, TransactionStatus
from psycopg.pq.abc import PGconn
from psycopg.rows import TupleRow

from bridge.drivers import failures
from bridge.drivers.failures import DeadlockError, Refusal, network_error, outage, refused
from bridge.drivers.url_parts import with_scheme
from bridge.errors import BridgeError, ConfigError, SetupError

__all__ = [
    "AsyncConnection",
    "Connection",
    "RepeatedWrite",
    "blocking_wait",
    "connection_error",
    "no_replication",
    "url_options",
    "with_defaults",
]

Wait = Callable[[Generator[Any, Any, Any]], Any]

_KEEPALIVES: Final = {
    "keepalives_idle": 10,
    "keepalives_interval": 5,
    "keepalives_count": 3,
    # Keepalives do not count while data that was sent is unacknowledged; this does.
    "tcp_user_timeout": 15_000,
}

_BY_SQLSTATE: Final[Mapping[str, Refusal]] = {
    "28000": "database-login",
    "28P01": "database-login",
    "3D000": "database-unknown",
    "42501": "database-privilege",
}

# libpq gives no SQLSTATE for a failed connection attempt. The first match counts: with
# sslmode=prefer a wrong password is followed by a refusal of the attempt without TLS.
_BY_MESSAGE: Final[Mapping[Refusal, str]] = {
    "database-login": (
        r"authentication failed|no password supplied|role \".*\" does not exist|no such user"
        r"|is not permitted to log in|authentication method requirement"
    ),
    "database-unknown": r"database \".*\" does not exist|no such database",
    "database-privilege": r"permission denied (for|to)|must be superuser|must have privileges",
    "database-tls": (
        r"does not match host name|server does not support SSL|(certificate|private key) file"
        r"|requires a valid client certificate|SSL required|could not get server's host name"
    ),
}
_IN_TRANSACTION: Final = TransactionStatus.INTRANS.value
_COMMAND_OK: Final = ExecStatus.COMMAND_OK.value
_NO_HBA_ENTRY: Final = re.compile(r"no pg_hba\.conf entry|pg_hba\.conf rejects")
_BAD_OPTION: Final = re.compile(
    r"invalid (\S+ value|integer value|port number|value for parameter|\"?\w+\"? range)"
    r"|unrecognized configuration parameter|invalid command-line argument|weak sslmode"
    r"|unsupported startup parameter|could not match \d+ (port|host)|definition of service"
)


def url_options(url: str) -> dict[str, Any]:
    """Return libpq's options in a URL; a driver in its scheme is ignored."""
    # Not through SQLAlchemy, which would unescape a space that libpq then refuses.
    return conninfo_to_dict(with_scheme(url, "postgresql"))


def with_defaults(options: Mapping[str, Any]) -> dict[str, Any]:
    """Add time limits and UTF-8 to libpq's options, and choose the primary among several hosts."""
    defaults: dict[str, Any] = {
        "connect_timeout": failures.CONNECT_TIMEOUT_S,
        "client_encoding": "UTF8",
        **_KEEPALIVES,
    }
    if any("," in str(options.get(key, "")) for key in ("host", "hostaddr")):
        defaults["target_session_attrs"] = "read-write"
    return {**defaults, **options}


class Connection(psycopg.Connection[TupleRow]):
    """Closes itself when the server stays silent. Keepalives miss a frozen server or proxy.

    Attributes:
        timeout_s: replaces `RESPONSE_TIMEOUT_S`.
        waiting: encloses each exchange.
    """

    timeout_s: float | None = None
    waiting: Callable[[], AbstractContextManager[None]] = nullcontext

    def wait[T](self, gen: Generator[Any, Any, T], *args: Any, **kwargs: Any) -> T:
        """Run one exchange with the server, as psycopg does for every statement."""
        with self.waiting():
            return super().wait(_limited(gen, self.pgconn, self.timeout_s), *args, **kwargs)


class AsyncConnection(psycopg.AsyncConnection[TupleRow]):
    """Closes itself when the server stays silent for `RESPONSE_TIMEOUT_S`."""

    async def wait[T](self, gen: Generator[Any, Any, T], *args: Any, **kwargs: Any) -> T:
        """Run one exchange with the server, as psycopg does for every statement."""
        return await super().wait(_limited(gen, self.pgconn, None), *args, **kwargs)


def blocking_wait(connection: Any, check: Callable[[], None]) -> Wait:
    """Return a function that runs an exchange of an asyncio connection, and blocks its thread.

    Args:
        check: called ten times a second while the server is silent; it may raise to end the wait.
    """
    limit_s = None if isinstance(connection, AsyncConnection) else math.inf  # an application's
    pgconn = connection.pgconn

    def wait[T](exchange: Generator[Any, Any, T]) -> T:
        return waiting.wait(_limited(exchange, pgconn, limit_s, check), pgconn.socket, 0.1)

    return wait


class RepeatedWrite:
    """Runs a cursor's last statement again, without the third of its cost that the cursor adds.

    It uses internals of psycopg, so pyproject.toml bounds the version.
    """

    def __init__(self, cursor: Any, sql: str, values: Any, wait: Wait) -> None:
        self._cursor = cursor
        self._query = cursor._convert_query(sql, values)
        self._pgconn = cursor.connection.pgconn
        self._prepared = cursor.connection._prepared
        self._wait = wait

    def run(self, values: Any) -> int | None:
        """Return the number of rows; None if the statement is not prepared, and has not run."""
        query, pgconn = self._query, self._pgconn
        query.dump(values)
        name = self._prepared._names.get((query.query, query.types))
        if name is None or pgconn.transaction_status != _IN_TRANSACTION or pgconn.pipeline_status:
            return None
        pgconn.send_query_prepared(name, query.params, query.formats)
        results = self._wait(generators.execute(pgconn))
        if len(results) != 1 or results[0].status != _COMMAND_OK:
            self._cursor._check_results(results)
        count: int = results[0].command_tuples
        return count


def _limited[T](
    exchange: Generator[Any, Any, T],
    pgconn: PGconn,
    timeout_s: float | None,
    check: Callable[[], object] = bool,
) -> Generator[Any, Any, T]:
    """Pass an exchange through. psycopg resumes it with a false value while nothing arrives."""
    limit_s = timeout_s or failures.RESPONSE_TIMEOUT_S
    heard = time.monotonic()
    try:
        wanted = next(exchange)
        while True:
            if ready := (yield wanted):
                heard = time.monotonic()
            elif time.monotonic() - heard > limit_s:
                pgconn.finish()
                raise psycopg.OperationalError(f"the server did not respond within {limit_s:g} s")
            else:
                check()
            wanted = exchange.send(ready)
    except StopIteration as end:
        result: T = end.value
        return result


def connection_error(error: psycopg.Error, what: str, *, reached: bool) -> BridgeError | None:
    """Classify a deadlock, or an error of login, privileges or the connection; else None.

    Args:
        what: becomes the message; it quotes the error.
        reached: see :func:`bridge.drivers.failures.network_error`.
    """
    if found := _pooler_refusal(error, what):
        return found
    if isinstance(error, psycopg.errors.DeadlockDetected):
        return DeadlockError(what, "try again", code="database-unavailable")
    if error.sqlstate is not None:
        if error.sqlstate in _BY_SQLSTATE:
            return refused(_BY_SQLSTATE[error.sqlstate], what)
        return outage(what) if isinstance(error, psycopg.OperationalError) else None
    message = str(error)
    if isinstance(error, psycopg.ProgrammingError) and _is_about_options(message):
        return _bad_option(what)
    if not isinstance(error, psycopg.OperationalError | psycopg.InterfaceError):
        return None
    for code, pattern in _BY_MESSAGE.items():
        if re.search(pattern, message):
            return refused(code, what)
    if _NO_HBA_ENTRY.search(message):
        hint = "allow this user and client in pg_hba.conf; a hostssl line needs sslmode=require"
        return refused("database-login", what, hint)
    if _BAD_OPTION.search(message):
        return _bad_option(what)
    return network_error(what, reached=reached)


def no_replication(what: str) -> SetupError:
    """Return the error for a pooler that does not pass replication connections on."""
    hint = "ordering wal needs replication connections: point the journal's url at the server"
    return SetupError(what, hint, code="unsupported")


def _pooler_refusal(error: psycopg.Error, what: str) -> SetupError | None:
    if not isinstance(error, psycopg.OperationalError):
        return None
    if "not allowed in statement pooling mode" in str(error):
        hint = "bridge needs transactions: set the pooler's pool_mode to transaction or session"
        return SetupError(what, hint, code="unsupported")
    if "unsupported startup parameter: replication" in str(error):
        return no_replication(what)
    return None


def _is_about_options(message: str) -> bool:
    return bool(re.search(r"connection option|URI|percent-encoded|connect_timeout", message))


def _bad_option(what: str) -> ConfigError:
    return ConfigError(what, "correct the URL; its options are those of libpq")
