"""Describe a database of Django's settings in SQLAlchemy's terms."""

import re
from typing import Any, Final

from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.utils.connection import ConnectionDoesNotExist
from sqlalchemy import URL

from bridge.drivers.extras import require_driver
from bridge.drivers.urls import journal_url
from bridge.errors import ConfigError

__all__ = ["connection_of", "dialect_url", "server_url", "url_of"]

_MYSQL_OPTIONS: Final = (
    *("init_command", "read_default_file", "read_default_group", "unix_socket"),
    *("ssl_ca", "ssl_capath", "ssl_cert", "ssl_cipher", "ssl_key", "ssl_mode"),
    *("ssl_check_hostname", "ssl_disabled", "ssl_verify_cert", "ssl_verify_identity"),
    *("auth_plugin", "connect_timeout"),
)
"""The drivers' arguments that decide which server is reached, and how."""


def connection_of(alias: str) -> Any:
    """Return this thread's connection, which may not be open. Raises ConfigError."""
    try:
        return connections[alias]
    except ConnectionDoesNotExist:
        raise ConfigError(
            f"settings.DATABASES has no database {alias!r}",
            f"choose one of {', '.join(connections)}",
        ) from None
    except ImproperlyConfigured as e:
        raise ConfigError(
            f"Django is not set up: {e}", "run the command as `python manage.py bridge …`"
        ) from e


def dialect_url(connection: Any) -> URL:
    """Return a URL that names only the connection's database product and driver.

    Raises:
        ConfigError: the database is not supported.
        SetupError: psycopg 3 is missing. Django prefers it to psycopg2 if both are installed.
    """
    match connection.vendor:
        case "postgresql":
            require_driver("psycopg", "postgres")
            return URL.create("postgresql+psycopg")
        case "mysql":
            is_pymysql = connection.Database.__name__ == "pymysql"
            return URL.create("mysql+pymysql" if is_pymysql else "mysql+mysqldb")
        case "sqlite":
            return URL.create("sqlite")
    raise ConfigError(
        f"database {connection.alias!r} has the engine {connection.settings_dict['ENGINE']}, "
        "which bridge does not support",
        "use PostgreSQL, MariaDB, MySQL or SQLite; a database router can keep the app `bridge` "
        "out of other databases",
    )


def url_of(connection: Any) -> str:
    """Return the `url` of a journal in a connection's database, without connecting."""
    if connection.vendor == "sqlite":
        return journal_url(URL.create("sqlite", database=str(connection.settings_dict["NAME"])))
    return journal_url(server_url(connection))


def server_url(connection: Any) -> URL:
    """Return the URL of a connection to PostgreSQL, MariaDB or MySQL, with its password."""
    url, given = dialect_url(connection), connection.get_connection_params()
    if connection.vendor == "postgresql":
        from psycopg.pq import Conninfo  # noqa: PLC0415 - an extra

        known = {option.keyword.decode() for option in Conninfo.get_defaults()}
        if role := connection.settings_dict["OPTIONS"].get("assume_role"):
            escaped = re.sub(r"([\\ ])", r"\\\1", role)
            given["options"] = f"{given.get('options', '')} -c role={escaped}"
    else:
        known = set(_MYSQL_OPTIONS)
        if isinstance(files := given.get("ssl"), dict):
            given |= {f"ssl_{name}": value for name, value in files.items()}
        url = url.set(host=given.get("host", "localhost"), port=given.get("port"))
    return url.set(
        username=given.pop("user", None),
        password=given.pop("password", None),
        database=given.pop("dbname", None) or given.get("database"),
        query={name: str(given[name]) for name in known if given.get(name) is not None},
    )
