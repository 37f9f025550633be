"""Calls to the schema registry, with errors classified by what the caller must do."""

import json
import re
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from bridge.config.schema_registry import SchemaRegistry
from bridge.drivers.extras import require_driver
from bridge.errors import (
    BridgeError,
    ConfigError,
    OperatorError,
    SetupError,
    UnavailableError,
    shortened,
)
from bridge.records.formats.avro.linking import shared_types
from bridge.records.formats.avro.schema import AvroSchema, without_comments

__all__ = ["ReadOnlyError", "RegistryClient", "SchemaRefusedError"]


_NOT_FOUND = range(40401, 40404)
"""The registry's codes for an unknown subject, version or schema; not for an unknown path."""

_INCOMPATIBLE, _INVALID = 409, 422
_NOT_PERMITTED = 42205
_NO_ROUTE = (404, 405)
_DENIED = (401, 403)
_BUSY = (408, 429)
_SERVER_ERROR = 500
_TLS_VERDICTS = ("CERTIFICATE", "WRONG_VERSION_NUMBER", "UNKNOWN_CA")
_CONTEXT_IN_URL = re.compile(r"/contexts/:?\.?([^/,:]*)")
_QUALIFIED = re.compile(r"(?::\.([^:]*):)?(.*)", re.DOTALL)
_MAX_REFERENCES = 1_000


class SchemaRefusedError(Exception):
    """The registry rejects a schema for a subject; the message is its reason."""


class ReadOnlyError(SchemaRefusedError):
    """The mode of the registry, the context or the subject allows no new schema."""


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
        """Return the subjects of the URL's context, without Confluent's prefix ``:.CONTEXT:``."""
        listed = self._call("listing subjects", lambda: list(self._client.get_subjects())) or []
        own = found[1] if (found := _CONTEXT_IN_URL.search(self._url)) else ""
        parts = (_QUALIFIED.findall(subject)[0] for subject in listed)
        return [subject for context, subject in parts if context in (own, "")]

    def register(self, subject: str, schema: AvroSchema) -> int:
        """Return the schema's id, adding it to the subject if need be; or raise a refusal."""
        found = self._call(
            f"registering subject {subject}",
            lambda: int(self._client.register_schema(subject, self._schema(schema))),
        )
        if found is None:  # Karapace hides a subject from users who may not write to it
            raise SchemaRefusedError("not found; check the privileges of schema_registry.username")
        return found

    def look_up(self, subject: str, schema: AvroSchema) -> int | None:
        """Return the schema's id; None if the subject does not have it."""
        return self._call(
            f"looking up subject {subject}",
            lambda: int(self._client.lookup_schema(subject, self._schema(schema)).schema_id),
        )

    def is_compatible(self, subject: str, schema: AvroSchema) -> bool:
        """Return whether the schema passes the subject's compatibility rule."""

        def test() -> object:
            try:
                return self._client.test_compatibility_all_versions(subject, self._schema(schema))
            except self._api.SchemaRegistryError as e:
                if e.http_status_code not in _NO_ROUTE or e.error_code in _NOT_FOUND:
                    raise
            # Karapace and Redpanda have only this route, on which they apply transitive rules too.
            # Confluent's would test only the latest version.
            return self._client.test_compatibility(subject, self._schema(schema), "latest")

        return self._call(f"testing subject {subject}", test) is not False

    def is_read_only(self, subject: str) -> bool:
        """Return whether the registry says that relays cannot add a schema to the subject."""

        def mode() -> object:
            for get in (partial(self._client.get_mode, subject), self._client.get_global_mode):
                with suppress(self._api.SchemaRegistryError):  # not set, not shown, or no modes
                    return get()
            return None

        found = self._call(f"reading the mode of subject {subject}", mode)
        return found in ("READONLY", "READONLY_OVERRIDE", "IMPORT")

    def latest(self, subject: str) -> tuple[int, AvroSchema] | None:
        """Return the id and schema of a subject's latest version; None if it has none.

        Raises:
            SchemaRefusedError: it is not an Avro schema.
        """
        found = self._version(subject, "latest")
        try:
            return found and (found[0], self._resolved(found[1]))
        except ValueError as e:
            raise SchemaRefusedError(f"its latest version is not an Avro schema: {e}") from None

    def schema(self, schema_id: int, fingerprint: str) -> AvroSchema:
        """Return the schema that records with this id and fingerprint were written with.

        Raises:
            OperatorError: the registry no longer has that schema under this id.
        """
        found = self._call(
            f"fetching schema {schema_id}", lambda: _complete(self._client.get_schema(schema_id))
        )
        with suppress(ValueError):  # a schema of another kind
            if found is not None and (schema := self._resolved(found)).fingerprint == fingerprint:
                return schema
        state = "does not have" if found is None else "has another schema as"
        raise OperatorError(
            f"the schema registry at {self._url} {state} id {schema_id}, which records refer to",
            "it has lost data, or is another registry: restore it with the same ids",
            code="schema-changed",
        )

    def _version(self, subject: str, version: int | str) -> tuple[int, Any] | None:
        def get() -> tuple[int, Any]:
            found = self._client.get_version(subject, version)
            return int(found.schema_id), _complete(found.schema)

        return self._call(f"fetching subject {subject}", get)

    def _resolved(self, registered: Any) -> AvroSchema:
        """Return a registered schema with the types that it refers to. Raises ValueError."""
        if registered.schema_type not in (None, "AVRO"):
            raise ValueError(f"its type is {registered.schema_type}")
        sources: dict[tuple[str, int], object] = {}
        pending = list(registered.references or ())
        while pending:
            reference = pending.pop()
            if (key := (reference.subject, reference.version)) in sources:
                continue
            if len(sources) >= _MAX_REFERENCES or (found := self._version(*key)) is None:
                raise ValueError(f"it refers to {key[0]}, version {key[1]}, which cannot be read")
            sources[key] = json.loads(without_comments(found[1].schema_str))
            pending += found[1].references or ()
        return AvroSchema(registered.schema_str, shared_types(sources.values()), lenient=True)

    def _schema(self, schema: AvroSchema) -> object:
        return self._api.Schema(schema.text, "AVRO")

    def _call[T](self, doing: str, call: Callable[[], T]) -> T | None:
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
                refusal = ReadOnlyError if e.error_code == _NOT_PERMITTED else SchemaRefusedError
                raise refusal(message) from None
            raise _status_error(where, e.http_status_code, message) from None
        except Exception as e:  # noqa: BLE001 - the client passes on HTTP and parsing errors as is
            raise _transport_error(where, e) from None


def _complete(registered: Any) -> Any:
    if not isinstance(registered.schema_str, str):
        raise TypeError("the response has no schema")
    return registered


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
