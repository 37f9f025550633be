"""Connects to MongoDB and translates the driver's errors."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from bson import DatetimeConversion
from dns.exception import DNSException
from pymongo import MongoClient
from pymongo.collection import Collection
from pymongo.database import Database
from pymongo.errors import ConfigurationError, OperationFailure, PyMongoError
from pymongo.monitoring import ServerHeartbeatListener
from pymongo.read_concern import ReadConcern
from pymongo.read_preferences import ReadPreference
from pymongo.uri_parser import split_options
from pymongo.write_concern import WriteConcern

from bridge.drivers.failures import mark_reached, network_error, outage, refused, was_reached
from bridge.drivers.renewable_url import current_url
from bridge.drivers.url_parts import UrlParts
from bridge.errors import BridgeError, ConfigError
from bridge.redact import redact

__all__ = [
    "Document",
    "Documents",
    "MongodbClient",
    "MongodbDatabase",
    "is_indexed",
    "mongodb_errors",
]

Document = Mapping[str, Any]
MongodbDatabase = Database[dict[str, Any]]
Documents = Collection[dict[str, Any]]

_REQUEST_MS = 15_000
_OPTIONS = {
    "appname": "bridge",
    "connectTimeoutMS": 10_000,
    "serverSelectionTimeoutMS": 10_000,
    "socketTimeoutMS": _REQUEST_MS,
}
_UNAUTHORIZED = 13
_LOGIN_FAILED = frozenset({18, 334})  # AuthenticationFailed, MechanismUnavailable
_KIND = "mongodb"
"""Stands for all servers in `mark_reached`: errors name replica set members, not the URL."""


class _Heartbeats(ServerHeartbeatListener):
    """Records the first successful contact, because the driver connects in the background."""

    def started(self, event: object) -> None:
        pass

    def succeeded(self, event: object) -> None:  # noqa: ARG002
        mark_reached(_KIND)

    def failed(self, event: object) -> None:
        pass


class MongodbClient:
    """A client for one journal's database. The driver connects and reconnects automatically.

    Args:
        url: ``mongodb://user:password@host,host:port/database?…`` or ``mongodb+srv://…``, with the
            driver's options. Reads always go to the primary with read concern ``majority``,
            whatever the options say: any other data may be rolled back.
    """

    def __init__(self, url: str) -> None:
        self._url = url
        self._client: MongoClient[dict[str, Any]] | None = None

    def database(self) -> MongodbDatabase:
        """Return the database named in the URL.

        Raises:
            ConfigError: the url has an option that the driver does not know.
        """
        if self._client is None:
            url = current_url(self._url)
            options = _default_options(url)
            with mongodb_errors("connecting"), _url_errors():
                self._client = MongoClient(url, event_listeners=[_Heartbeats()], **options)
        return self._client.get_default_database(
            # An invalid string or a date beyond year 9999 would fail a whole response.
            codec_options=self._client.codec_options.with_options(
                unicode_decode_error_handler="surrogateescape",
                datetime_conversion=DatetimeConversion.DATETIME_AUTO,
            ),
            read_concern=ReadConcern("majority"),
            read_preference=ReadPreference.PRIMARY,
            write_concern=WriteConcern("majority", wtimeout=_REQUEST_MS),
        )

    def hello(self) -> Document:
        """Return the server's response to the ``hello`` command."""
        with mongodb_errors("reading the server's time"):
            return self.database().command("hello")

    def close(self) -> None:
        """Close the connections. The next call reconnects, with the current URL."""
        client, self._client = self._client, None
        if client is not None:
            client.close()


@contextmanager
def mongodb_errors(doing: str) -> Iterator[None]:
    """Translate driver errors into `bridge.errors`. `doing` names the failed operation."""
    try:
        yield
    except PyMongoError as e:
        raise _error(e, f"MongoDB: {doing}: {redact(str(e))}") from e


def _error(error: PyMongoError, what: str) -> BridgeError:
    hint = "check that a primary is up, and that tls in the URL matches the server"
    if not isinstance(error, OperationFailure):
        return network_error(what, reached=was_reached(_KIND), hint=hint)
    if error.code in _LOGIN_FAILED or "requires authentication" in what:
        hint = "the login was rejected: check user, password and authSource in the URL"
        return refused("database-login", what, hint)
    if error.code == _UNAUTHORIZED:
        return refused("database-privilege", what, "grant the user readWrite on the database")
    return outage(what, "check that a primary is up")


@contextmanager
def _url_errors() -> Iterator[None]:
    """Translate the errors of parsing a URL. Not chained: the driver may quote the URL."""
    try:
        yield
    except OSError as e:
        raise refused("database-tls", f"MongoDB: reading the TLS files in the URL: {e}") from None
    except (ConfigurationError, ValueError) as e:
        if isinstance(e.__context__, DNSException):  # of mongodb+srv://
            raise
        raise ConfigError(
            f"MongoDB: the journal's url: {redact(str(e))}", "correct the URL's query parameters"
        ) from None


def _default_options(url: str) -> Mapping[str, Any]:
    """Return the default options that the URL does not override.

    Raises:
        ConfigError: the URL has an invalid option. The driver alone would warn and ignore it.
    """
    query = UrlParts(url).query
    with _url_errors():
        given = split_options(query, validate=True, warn=False) if query else {}
    return {name: value for name, value in _OPTIONS.items() if name not in given}


def is_indexed(documents: Documents, keys: Sequence[tuple[str, int]]) -> bool:
    """Return whether there is an index with exactly these keys."""
    with mongodb_errors("listing the indexes"):
        found = documents.index_information().values()
    return any(list(index["key"]) == list(keys) for index in found)
