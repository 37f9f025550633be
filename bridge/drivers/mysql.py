"""Connects with PyMySQL or mysqlclient, with time-outs, and classifies their errors."""

import re
from collections.abc import Mapping
from functools import cache
from typing import Any, Final

from bridge.drivers import failures
from bridge.drivers.failures import DeadlockError, Refusal, network_error, refused
from bridge.errors import BridgeError, ConfigError

__all__ = ["connect", "connection_error", "encode_password", "require_internals"]

_REFUSALS: Final[Mapping[Refusal, frozenset[int]]] = {
    # Also: host not allowed, password expired, account locked, unusable authentication plugin.
    "database-login": frozenset({1045, 1130, 1251, 1524, 1698, 1820, 1862, 2059, 2061, 3118, 4151}),
    "database-unknown": frozenset({1049}),
    # 1401 is MySQL's response to XA RECOVER without the privilege.
    "database-privilege": frozenset({1142, 1143, 1227, 1370, 1401}),
    "database-tls": frozenset({3159}),  # require_secure_transport
}
_DATABASE_DENIED: Final = 1044
_DEADLOCK: Final = 1213
_UNTRUSTED_CREATOR: Final = 1419
_TLS_ERROR: Final = 2026
_BROKEN: Final = re.compile(r"eof|reset|broken pipe|timed out|SYSCALL|lib\(0\)", re.IGNORECASE)
_CLIENT_ERRORS: Final = range(2000, 3000)
_PREFERS_CLEAR_TEXT: Final = re.compile(r"3\.[0-3]\.|10\.")
"""MariaDB's client library before 3.4, by its own version or its server's."""

_VERIFY_OPTIONS: Final = ("ssl_verify_cert", "ssl_verify_identity")


def connect(driver: Any, options: Mapping[str, Any]) -> Any:
    """Connect with SQLAlchemy's arguments for a driver module; the driver's errors pass through.

    Raises:
        ConfigError: the driver does not take an option.
        SetupError: a certificate file cannot be used.
    """
    settings = {
        "connect_timeout": failures.CONNECT_TIMEOUT_S,
        "read_timeout": failures.RESPONSE_TIMEOUT_S,
        "write_timeout": failures.RESPONSE_TIMEOUT_S,
        **options,
    }
    try:
        if driver.__name__ == "pymysql":
            return _connect_pymysql(driver, settings)
        is_chosen = {"ssl", "ssl_mode", "unix_socket", "read_default_file"} & settings.keys()
        if not is_chosen and _PREFERS_CLEAR_TEXT.match(driver.get_client_info()):
            settings["ssl"] = {"cipher": "DEFAULT"}  # TLS if the server offers it, unverified
        return driver.connect(**settings)
    except OSError as e:  # the drivers wrap those of the network
        raise refused("database-tls", f"MySQL: reading the TLS files in the URL: {e}") from None
    except (AttributeError, NotImplementedError, TypeError, ValueError) as e:
        raise ConfigError(
            f"MySQL: an option in the URL is not supported by {driver.__name__}: {e}",
            "correct the URL's query parameters; mysql:// and the binary log use PyMySQL, and "
            "mysql+mysqldb:// uses mysqlclient",
        ) from None


def encode_password(options: dict[str, Any]) -> None:
    """Give the password in UTF-8, as the server's clients do. PyMySQL and asyncmy take Latin-1."""
    if isinstance(password := options.get("password"), str):
        options["password"] = password.encode()


def _connect_pymysql(driver: Any, settings: dict[str, Any]) -> Any:
    if any(option in settings for option in _VERIFY_OPTIONS):
        # With these PyMySQL ignores `ssl`, into which SQLAlchemy has moved the files.
        files = settings.pop("ssl", {})
        settings |= {f"ssl_{key}": files[key] for key in ("ca", "cert", "key") if key in files}
    encode_password(settings)
    # PyMySQL waits for the greeting as long as for a query, and has no setter for that limit.
    connection = _sharing_tls_context(driver.Connection)(
        **{**settings, "read_timeout": settings["connect_timeout"]}
    )
    require_internals(connection, "_read_timeout", "_create_ssl_ctx")
    connection._read_timeout = settings["read_timeout"]
    return connection


def require_internals(connection: Any, *names: str) -> None:
    """Close a connection of PyMySQL that lacks these private attributes, and raise `ConfigError`.

    A release that has renamed one would otherwise fail later, or ignore a time-out in silence.
    """
    pymysql_class = type(connection).__base__ or object
    if missing := [n for n in names if n not in vars(connection) and not hasattr(pymysql_class, n)]:
        connection.close()
        raise ConfigError(
            f"MySQL: this release of PyMySQL has no {', '.join(missing)}, which bridge needs",
            "run `pip install 'PyMySQL==1.2.*'`",
            code="extra-missing",
        )


@cache
def _sharing_tls_context(base: Any) -> Any:
    """Return a subclass of PyMySQL's connection that creates the default TLS context only once.

    Without TLS options, PyMySQL loads the system's CAs for every attempt, and verifies nothing.
    That takes a megabyte, which a failed attempt leaves in a reference cycle.
    """

    class Connection(base):  # type: ignore[misc]
        _default_context: Any = None

        def _create_ssl_ctx(self, options: Any) -> Any:
            if options:
                return super()._create_ssl_ctx(options)
            if Connection._default_context is None:
                Connection._default_context = super()._create_ssl_ctx(options)
            return Connection._default_context

    return Connection


def connection_error(error: Exception, what: str, *, reached: bool) -> BridgeError | None:
    """Classify a deadlock, or an error of login, privileges or the network; else None.

    Args:
        what: becomes the message; it quotes the error.
        reached: see :func:`bridge.drivers.failures.network_error`.
    """
    number = error.args[0] if error.args else None
    if number == _DEADLOCK:
        return DeadlockError(what, "try again", code="database-unavailable")
    if number == _UNTRUSTED_CREATOR:
        hint = (
            "set log_bin_trust_function_creators = ON (on a managed service: in its parameter "
            "group or flags), or run `bridge init` as a user with SUPER"
        )
        return refused("database-privilege", what, hint)
    for code, numbers in _REFUSALS.items():
        if number in numbers:
            return refused(code, what)
    if number == _DATABASE_DENIED:  # the server does not reveal whether it exists
        hint = "correct the database in the URL, or grant the user privileges on it"
        return refused("database-privilege", what, hint)
    if number == _TLS_ERROR and not _BROKEN.search(str(error)):
        return refused("database-tls", what)
    return network_error(what, reached=reached) if number in _CLIENT_ERRORS else None
