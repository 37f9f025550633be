"""Gives SQLAlchemy engines the time limits and the error classification of their drivers."""

from contextlib import closing
from importlib import import_module
from typing import Any

from sqlalchemy import URL, Dialect, Engine, event

from bridge.drivers import mysql
from bridge.drivers.extras import require_driver
from bridge.drivers.session_settings import mysql_settings
from bridge.errors import BridgeError, SetupError

__all__ = ["MYSQL_PACKAGES", "connection_error", "limit_waits", "require_extra", "set_up_mysql"]

MYSQL_PACKAGES = frozenset({"aiomysql", "asyncmy", "MySQLdb", "pymysql"})
"""The drivers whose errors have the server's error number as their first argument."""

_EXTRA_OF_DRIVER = {"asyncmy": "mysql", "psycopg": "postgres", "pymysql": "mysql"}


def require_extra(url: URL) -> None:
    """Raise `SetupError` if the URL names a missing driver: an extra's, or mysqlclient."""
    driver = url.drivername.partition("+")[2]
    if driver in _EXTRA_OF_DRIVER:
        require_driver(driver, _EXTRA_OF_DRIVER[driver])
    elif driver == "mysqldb":
        try:
            import_module("MySQLdb")
        except ImportError as e:
            raise SetupError(
                f"{url.drivername}:// needs the package mysqlclient, which is not installed: {e}",
                "run `pip install mysqlclient`, or remove +mysqldb from the URL to use PyMySQL",
                code="extra-missing",
            ) from None


def limit_waits(engine: Engine) -> None:
    """Make an engine connect as the native adapters do; other drivers keep their own defaults."""
    if engine.dialect.driver == "psycopg":
        event.listen(engine, "do_connect", _connect_postgres)
    elif engine.dialect.driver in {"pymysql", "mysqldb"}:
        event.listen(engine, "do_connect", _connect_mysql)
    elif engine.dialect.driver == "asyncmy":
        event.listen(engine, "do_connect", _prepare_asyncmy)


def set_up_mysql(engine: Engine) -> None:
    """Give each connection of an engine for MySQL or MariaDB bridge's settings."""

    def set_up(connection: Any, _: object) -> None:
        with closing(connection.cursor()) as cursor:
            for statement in mysql_settings(autocommit=False):
                cursor.execute(statement)

    # First, because SQLAlchemy adopts the session's quoting.
    event.listen(engine, "connect", set_up, insert=True)


def _connect_postgres(dialect: Dialect, _: object, args: Any, options: dict[str, Any]) -> Any:
    from bridge.drivers import postgres  # noqa: PLC0415 - an extra

    settings = postgres.with_defaults(options)
    if dialect.is_async:
        return dialect.connect(*args, async_creator_fn=postgres.AsyncConnection.connect, **settings)
    # A prepared statement would stay in a pooled session, and collide with the application's.
    settings.setdefault("prepare_threshold", None)
    return postgres.Connection.connect(*args, **settings)


def _connect_mysql(dialect: Dialect, _: object, __: object, options: dict[str, Any]) -> Any:
    return mysql.connect(dialect.loaded_dbapi, options)


def _prepare_asyncmy(_: Dialect, __: object, ___: object, options: dict[str, Any]) -> None:
    from bridge.drivers import asyncmy  # noqa: PLC0415 - an extra

    mysql.encode_password(options)
    # A journal's URL may have this option of PyMySQL.
    is_disabled = str(options.pop("ssl_disabled", "")).lower() in ("true", "1")
    if not (is_disabled or {"ssl", "unix_socket", "read_default_file"} & options.keys()):
        options["async_creator_fn"] = asyncmy.connect_preferring_tls


def connection_error(error: Any, what: str, *, reached: bool) -> BridgeError | None:
    """Classify a driver's error by that driver's rules; None if they do not cover it."""
    package = type(error).__module__.partition(".")[0]
    if package == "psycopg":
        from bridge.drivers import postgres  # noqa: PLC0415 - an extra

        return postgres.connection_error(error, what, reached=reached)
    if package in MYSQL_PACKAGES:
        return mysql.connection_error(error, what, reached=reached)
    return None
