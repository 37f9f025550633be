"""What has to be said to some servers, or asked, for them to do what others do by themselves."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

__all__ = ["Server", "server_of"]


@dataclass(frozen=True)
class Server:
    """How one kind of server differs.

    Attributes:
        driver: taken when an address names none.
        isolation: level at which a reader does not wait for writers, and sees a table as it was at
            one moment; None: the default is one.
        on_connect: makes our own commits wait for the disk, or lifts time limits of statements.
        on_begin: does the same for one transaction, where a pooler may share the session.
        flushes: tells by a true value that each commit is on the disk; None: it always is.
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
    """By the name that SQLAlchemy gives to the kind of database."""
    return _SERVERS.get(dialect, Server())
