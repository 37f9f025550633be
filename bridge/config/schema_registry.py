"""The `schema_registry` section."""

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import Field, SecretStr, model_validator

from bridge.config.secret_files import read_secret
from bridge.config.section import Section, Violation, refuse
from bridge.config.values import WholeNumber
from bridge.errors import ConfigError

__all__ = ["SchemaRegistry", "SubjectStrategy"]

SubjectStrategy = Literal["topic", "topic_record"]

_File = Annotated[Path | None, Field(strict=False)]


class SchemaRegistry(Section):
    """The connection to a registry with Confluent's API.

    Attributes:
        url: its base URL, without a login.
        username, password, password_file: the login for HTTP basic authentication.
        ca_file: the certificates that the registry's must be signed by. None trusts public ones.
        cert_file, key_file: the client's certificate and key.
        subject_strategy: how subjects are named; None chooses by the format. Use `strategy_for`.
        auto_register: whether the relay adds schemas to subjects, or only looks them up.
        timeout_ms: how long to wait for an answer.
    """

    url: str | None = None
    username: str | None = None
    password: SecretStr | None = None
    password_file: _File = None
    ca_file: _File = None
    cert_file: _File = None
    key_file: _File = None
    subject_strategy: SubjectStrategy | None = None
    auto_register: bool = True
    timeout_ms: Annotated[WholeNumber, Field(ge=100, le=30_000)] = 3_000

    @model_validator(mode="after")
    def _keys_fit_together(self) -> SchemaRegistry:
        refuse([*self._url_problems(), *self._login_problems()])
        return self

    def strategy_for(self, *, typed: bool) -> SubjectStrategy:
        """Return the strategy in use. A topic's event types cannot be versions of one subject."""
        return self.subject_strategy or ("topic_record" if typed else "topic")

    def read_password(self) -> str:
        """Return the password. Raises `ConfigError` if `password_file` cannot be read."""
        if self.password_file is None:
            return self.password.get_secret_value() if self.password else ""
        try:
            return read_secret(self.password_file)
        except ValueError as error:
            raise ConfigError(f"schema_registry.password_file: {error}") from None

    def _url_problems(self) -> Iterator[Violation]:
        if self.url is None:
            return
        if "@" in self.url:
            yield ("url",), "must not hold a login: use username and password or password_file"
        elif not all(map(_is_http_url, self.url.split(","))):
            yield ("url",), "must be an http:// or https:// URL, or several separated by commas"
        elif "http://" in self.url:
            for key in ("ca_file", "cert_file", "key_file"):
                if getattr(self, key) is not None:
                    yield (key,), "would be ignored: url is not https://"
        if self.key_file and not self.cert_file:
            yield ("key_file",), "needs cert_file, which is missing"

    def _login_problems(self) -> Iterator[Violation]:
        passwords = (self.password is not None) + (self.password_file is not None)
        if passwords != (self.username is not None):
            yield (), "a login needs username and exactly one of password and password_file"
        elif ":" in (self.username or ""):
            yield ("username",), "must not hold a colon"
        try:
            self.read_password()
        except ConfigError as error:
            yield ("password_file",), error.what.partition(": ")[2]


def _is_http_url(url: str) -> bool:
    try:
        parts = urlsplit(url.strip())
        has_address = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    return has_address and url.strip().startswith(("http://", "https://")) and not parts.query
