"""The settings that particular SQL dialects need for consistent reads and durable commits."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

__all__ = ["Server", "server_of"]


@dataclass(frozen=True)
class Server:
    """The settings for one kind of server.

    Attributes:
        driver: used if a URL names none.
        isolation: a level at which a reader sees one snapshot without waiting for writers; None if
            the default is such a level.
        on_connect: SQL that makes the relay's commits durable, or lifts statement time-outs.
        on_begin: the same for one transaction, where a pooler may share the session.
        flushes: a query that is true if every commit is flushed to disk; None if it always is.
    """

    driver: str | None = None
    isolation: str | None = None
    on_connect: str | None = None
    flushes: str | None = None
    on_begin: str | None = None


_MYSQL: Final = Server(
    "pymysql",
    on_connect="SET /*M! max_statement_time = 0, */ /*!80000 max_execution_time = 0, */ "
    "sql_big_selects = 1",
    flushes="SELECT @@GLOBAL.innodb_flush_log_at_trx_commit = 1",
)
_SERVERS: Final[Mapping[str, Server]] = {
    "mssql": Server(isolation="SNAPSHOT"),
    "mysql": _MYSQL,
    "mariadb": _MYSQL,
    "postgresql": Server(
        "psycopg", on_begin="SET LOCAL synchronous_commit = on; SET LOCAL statement_timeout = 0"
    ),
    "sqlite": Server(on_connect="PRAGMA synchronous = EXTRA"),
}


def server_of(dialect: str) -> Server:
    """Return the settings for a SQLAlchemy dialect name."""
    return _SERVERS.get(dialect, Server())
