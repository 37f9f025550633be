"""Calls to the schema registry, with errors classified by what the caller must do."""

import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from bridge.config.schema_registry import SchemaRegistry
from bridge.drivers.extras import require_driver
from bridge.envelope.formats.avro.schema import AvroSchema
from bridge.errors import (
    BridgeError,
    ConfigError,
    OperatorError,
    SetupError,
    UnavailableError,
    shortened,
)

__all__ = ["RegistryClient", "SchemaRefusedError"]

T = TypeVar("T")

_NOT_FOUND = range(40401, 40404)
"""The registry's codes for an unknown subject, version or schema; not for an unknown path."""

_INCOMPATIBLE, _INVALID = 409, 422
_DENIED = (401, 403)
_BUSY = (408, 429)
_SERVER_ERROR = 500
_TLS_VERDICTS = ("CERTIFICATE", "WRONG_VERSION_NUMBER", "UNKNOWN_CA")


class SchemaRefusedError(Exception):
    """The registry rejects a schema for a subject; the message is its reason."""


class RegistryClient:
    """A connection to the registry. It neither caches nor retries.

    Raises:
        BridgeError: from every method, if the registry fails; `UnavailableError` if it may recover.
    """

    def __init__(self, settings: SchemaRegistry) -> None:
        if settings.url is None:
            raise ConfigError("typed Avro records need schema_registry.url, which is not set")
        require_driver("confluent_kafka.schema_registry.schema_registry_client", "avro")
        from confluent_kafka import schema_registry  # noqa: PLC0415 - an extra, and slow

        self._api: Any = schema_registry
        self._url = settings.url
        try:
            self._client = self._api.SchemaRegistryClient(_properties(settings))
        except OSError as e:
            raise ConfigError(
                f"schema_registry: a certificate or key cannot be loaded: {e}",
                "ca_file, cert_file and key_file must be PEM files, the key without a password",
            ) from None

    def close(self) -> None:
        """Close the connection."""
        self._client.__exit__()

    def subjects(self) -> list[str]:
        """Return the names of all subjects."""
        return self._call("listing subjects", lambda: list(self._client.get_subjects())) or []

    def register(self, subject: str, schema: AvroSchema) -> int | None:
        """Return the schema's id, adding it to the subject if need be; or raise a refusal."""
        return self._call(
            f"registering subject {subject}",
            lambda: int(self._client.register_schema(subject, self._schema(schema))),
        )

    def look_up(self, subject: str, schema: AvroSchema) -> int | None:
        """Return the schema's id; None if the subject does not have it."""
        return self._call(
            f"looking up subject {subject}",
            lambda: int(self._client.lookup_schema(subject, self._schema(schema)).schema_id),
        )

    def is_compatible(self, subject: str, schema: AvroSchema) -> bool:
        """Return whether the schema passes the subject's compatibility rule."""
        test = self._client.test_compatibility_all_versions
        found = self._call(
            f"testing subject {subject}", lambda: test(subject, self._schema(schema))
        )
        return found is not False

    def schema(self, schema_id: int, fingerprint: str) -> AvroSchema:
        """Return the schema that records with this id and fingerprint were written with.

        Raises:
            OperatorError: the registry no longer has that schema under this id.
        """
        text = self._call(
            f"fetching schema {schema_id}",
            lambda: self._client.get_schema(schema_id).schema_str + "",
        )
        try:
            if text is not None and (schema := AvroSchema(text)).fingerprint == fingerprint:
                return schema
        except ValueError:
            pass  # a schema of another kind
        state = "does not have" if text is None else "has another schema as"
        raise OperatorError(
            f"the schema registry at {self._url} {state} id {schema_id}, which records refer to",
            "it has lost data, or is another registry: restore it with the same ids",
            code="schema-changed",
        )

    def _schema(self, schema: AvroSchema) -> object:
        return self._api.Schema(schema.text, "AVRO")

    def _call(self, doing: str, call: Callable[[], T]) -> T | None:
        """Return the result; None if the registry does not know the subject or schema."""
        where = f"the schema registry at {self._url}, {doing}"
        self._client.clear_caches()
        try:
            return call()
        except self._api.SchemaRegistryError as e:
            if e.error_code in _NOT_FOUND:
                return None
            message = shortened(" ".join(str(e.error_message).split()))
            if e.http_status_code in (_INCOMPATIBLE, _INVALID):
                raise SchemaRefusedError(message) from None
            raise _status_error(where, e.http_status_code, message) from None
        except Exception as e:  # noqa: BLE001 - the client passes on HTTP and parsing errors as is
            raise _transport_error(where, e) from None


def _properties(settings: SchemaRegistry) -> dict[str, object]:
    login = settings.username and f"{settings.username}:{settings.read_password()}"
    given = {
        "basic.auth.user.info": login,
        "ssl.ca.location": settings.ca_file,
        "ssl.certificate.location": settings.cert_file,
        "ssl.key.location": settings.key_file,
    }
    always = {"url": settings.url, "timeout": settings.timeout_ms / 1000, "max.retries": 0}
    return always | {name: str(value) for name, value in given.items() if value}


def _status_error(where: str, status: int, message: str) -> BridgeError:
    what = f"{where}: HTTP {status}: {message}"
    if status in _DENIED:
        hint = "check schema_registry.username and its password and privileges"
        return SetupError(what, hint, code="registry-login")
    if status >= _SERVER_ERROR or status in _BUSY:
        return UnavailableError(what, code="registry-unavailable")
    hint = "check schema_registry.url; for Apicurio it ends in /apis/ccompat/v7"
    return SetupError(what, hint, code="registry-url")


def _transport_error(where: str, error: Exception) -> BridgeError:
    what = f"{where}: {type(error).__name__}: {shortened(str(error))}"
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLError) and any(word in str(cause) for word in _TLS_VERDICTS):
            hint = "check the URL's scheme, and schema_registry.ca_file, cert_file and key_file"
            return SetupError(what, hint, code="registry-tls")
        cause = cause.__cause__ or cause.__context__
    return UnavailableError(what, code="registry-unavailable")
