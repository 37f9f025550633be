"""Converts database URLs, including libpq's forms, for SQLAlchemy."""

from typing import Final

from sqlalchemy.engine import URL, make_url
from sqlalchemy.exc import ArgumentError

from bridge.drivers.url_parts import UrlParts
from bridge.errors import ConfigError

__all__ = ["journal_url", "sqlalchemy_url"]

_POSTGRES_PORT: Final = 5432
_BY_BACKEND: Final = ("mariadb", "mysql", "postgresql", "sqlite")
"""bridge chooses its own driver for these, unless the application uses mysqlclient."""

_DEFAULT_DRIVERS: Final = {"mariadb": "pymysql", "mysql": "pymysql", "postgresql": "psycopg"}
"""Those of bridge's extras. SQLAlchemy's defaults are others."""


def journal_url(url: URL) -> str:
    """Return an application's URL as the `url` of a journal, with its password."""
    backend = url.get_backend_name()
    # The URL may have options that only mysqlclient takes.
    if backend in _BY_BACKEND and not url.drivername.endswith("+mysqldb"):
        url = url.set(drivername=backend)
    location, mark, query = url.render_as_string(hide_password=False).partition("?")
    if backend == "postgresql":  # SQLAlchemy writes a space as a plus sign
        query = query.replace("+", "%20")
    return location.replace(" ", "%20") + mark + query


def sqlalchemy_url(given: str | URL, what: str) -> URL:
    """Parse a URL, also with libpq's ``postgres://`` and ``host:port,host:port``.

    A scheme without a driver gets the one of bridge's extra.

    Args:
        what: names the URL in an error.

    Raises:
        ConfigError: it is malformed.
    """
    try:
        url = make_url(_hosts_as_options(given) if isinstance(given, str) else given)
    except ArgumentError, ValueError:
        # Not chained: SQLAlchemy may quote the password.
        raise ConfigError(
            f"{what} cannot be understood", "give one like postgresql://user@host:5432/database"
        ) from None
    backend, _, driver = url.drivername.lower().partition("+")
    backend = "postgresql" if backend == "postgres" else backend
    driver = driver or _DEFAULT_DRIVERS.get(backend, "")
    return url.set(drivername=f"{backend}+{driver}" if driver else backend)


def _hosts_as_options(url: str) -> str | URL:
    """Move libpq's list of hosts into the options, where SQLAlchemy expects it."""
    if not url.startswith("postgres") or len((parts := UrlParts(url)).addresses) == 1:
        return url
    ports = [str(port or _POSTGRES_PORT) for port in parts.ports]
    options = {"host": ",".join(parts.hosts), "port": ",".join(ports)}
    return make_url(parts.without_hosts).update_query_dict(options)
