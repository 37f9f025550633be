"""Bearer tokens for SASL/OAUTHBEARER: from an OIDC token endpoint, or signed for Amazon MSK IAM."""

import json
import os
import re
import ssl
import threading
import time
import urllib.error
import urllib.request
import weakref
from base64 import b64encode
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, lru_cache, partial
from http.client import HTTPException
from typing import Any, NamedTuple

from bridge.config.security import KafkaSecurity
from bridge.drivers.failures import was_reached
from bridge.errors import BridgeError, ConfigError, SetupError, UnavailableError
from bridge.kafka.client.tls import trust

__all__ = [
    "OIDC_PROPERTIES",
    "Token",
    "TokenSource",
    "msk_tokens",
    "oidc_tokens",
    "prefetch_token",
    "request_oidc_token",
    "sasl_extensions",
    "with_shared_token",
]

OIDC_PROPERTIES = frozenset(
    f"sasl.oauthbearer.{name}"
    for name in (
        "client.id",
        "client.secret",
        "extensions",
        "grant.type",
        "method",
        "scope",
        "sub.claim.name",
        "token.endpoint.url",
    )
)
"""The properties of the client credentials grant."""

_OIDC_PREFIXES = ("sasl.oauthbearer.", "https.")

_REQUEST_LIMIT_S = 5.0
"""For each step of a request: connecting, and waiting for the response."""

_REUSE_S = 60.0
"""A token serves all logins within this time; it may be revoked long before it expires."""

_RENEWAL_WAIT_S = 1.0
"""How long a login waits for a new token while the old one is valid."""

_MIN_VALID_S = 5.0
"""A token that expires sooner may not last until the broker has seen it."""

_SHARED_SOURCES = 8
"""A process has one login, and further ones only while its secret is rotated."""

_MSK_HOST = re.compile(r"\.kafka(?:-serverless)?\.([a-z0-9-]+)\.amazonaws\.com")
_TRANSIENT_HTTP_STATUS = (408, 429)
_REJECTING_HTTP_STATUS = (400, 401, 403)

_UNKNOWN_CA = "set https.ca.location or https.ca.pem in kafka.properties to the CA that signed it"
_NOT_VALID_NOW = "renew the certificate of the endpoint or its CA, or correct this host's clock"
_OTHER_HOST = "use a host name that the certificate lists in sasl.oauthbearer.token.endpoint.url"
_CERTIFICATE_HINTS = {9: _NOT_VALID_NOW, 10: _NOT_VALID_NOW, 62: _OTHER_HOST, 64: _OTHER_HOST}
"""By OpenSSL's verification code."""


class Token(NamedTuple):
    """A token and its expiry as Unix time; the pair that librdkafka's ``oauth_cb`` returns."""

    value: str
    expires_s: float


class TokenSource:
    """Hands out a token, and fetches a new one when it is old; thread-safe.

    One request runs at a time, on its own thread. While the old token is valid, a request that
    hangs or fails does not fail the caller.

    Args:
        fetch: takes whether it has succeeded before.
        renews: also fetch without a call, halfway to each expiry, so that a login after a long
            quiet time has a valid token.
    """

    def __init__(self, fetch: Callable[[bool], Token], *, renews: bool = False) -> None:
        self._fetch = fetch
        self._renews = renews
        self._lock = threading.Lock()
        self._token: Token | None = None
        self._old_at_s = 0.0
        self._request: tuple[Future[Token], float] | None = None
        self._renewal: threading.Timer | None = None

    @property
    def valid_token(self) -> Token | None:
        """The last token, unless it is about to expire."""
        token = self._token
        return token if token and time.time() + _MIN_VALID_S < token.expires_s else None

    def __call__(self, _oauthbearer_config: str | None = None) -> Token:
        """Return a valid token; may block.

        Raises:
            BridgeError: none can be obtained.
        """
        if (token := self._token) and time.time() < self._old_at_s:
            return token
        request, began_s = self.refresh()
        limit_s = _RENEWAL_WAIT_S if self.valid_token else 2 * _REQUEST_LIMIT_S
        wait([request], max(0.0, began_s + limit_s - time.monotonic()))
        error = request.exception() if request.done() else _no_response()
        if error is None:
            return request.result()
        if token := self.valid_token:
            return token
        # The original is kept, and with a traceback it would keep the caller's clients alive.
        raise error.detached() if isinstance(error, BridgeError) else error

    def refresh(self) -> tuple[Future[Token], float]:
        """Start a request unless one is running; return it, and its monotonic start time."""
        with self._lock:
            running, now_s = self._request, time.monotonic()
            if running is None or running[0].done() or now_s - running[1] > 2 * _REQUEST_LIMIT_S:
                self._request = running = Future(), now_s
                threading.Thread(
                    target=self._run, args=running[:1], name="bridge-token", daemon=True
                ).start()
            return running

    def _run(self, request: Future[Token]) -> None:
        began_s = time.time()
        try:
            token = self._fetch(self._token is not None)
        except Exception as e:  # noqa: BLE001 - raised again by the callers
            request.set_exception(e)
        else:
            self._token = token
            self._old_at_s = began_s + min(_REUSE_S, (token.expires_s - began_s) / 2)
            request.set_result(token)
        if self._renews and (valid := self.valid_token):
            self._renew_after((valid.expires_s - time.time()) / 2)

    def _renew_after(self, delay_s: float) -> None:
        refresh = weakref.WeakMethod(self.refresh)
        with self._lock:
            if self._renewal is not None:
                self._renewal.cancel()
            limited_s = min(delay_s, threading.TIMEOUT_MAX)
            self._renewal = threading.Timer(limited_s, lambda: (call := refresh()) and call())
            self._renewal.daemon = True
            self._renewal.start()


def _no_response() -> UnavailableError:
    return UnavailableError(
        "Kafka: the request for a login token got no response",
        "check that the identity provider is up",
        code="kafka-unavailable",
    )


def msk_tokens(bootstrap_servers: str) -> TokenSource:
    """Return the tokens for an MSK cluster, signed with the AWS SDK's default credentials.

    Raises:
        ConfigError: the cluster's region is unknown.
    """
    host = _MSK_HOST.search(bootstrap_servers)
    region = host[1] if host else os.getenv("AWS_REGION") or os.getenv("AWS_DEFAULT_REGION")
    if not region:
        raise ConfigError(
            "Kafka: AWS_MSK_IAM needs the cluster's region, and the brokers' names do not hold it",
            "set the environment variable AWS_REGION",
        )
    return _regional_msk_tokens(region)


@cache
def _regional_msk_tokens(region: str) -> TokenSource:
    return TokenSource(partial(_sign_for_msk, region))


def _sign_for_msk(region: str, worked: bool) -> Token:
    try:
        from aws_msk_iam_sasl_signer import MSKAuthTokenProvider  # noqa: PLC0415 - an extra
        from botocore import exceptions  # noqa: PLC0415

        from bridge.drivers import aws_credentials  # noqa: PLC0415 - needs botocore
    except ImportError as e:
        raise ConfigError(
            "Kafka: sasl.mechanism AWS_MSK_IAM needs the extra `msk`",
            "pip install 'journal-bridge[msk]'",
            code="extra-missing",
        ) from e
    error: Exception
    try:
        value, expires_ms = MSKAuthTokenProvider.generate_auth_token(region)
    except AttributeError:  # the signer's reaction to an empty credential chain
        error = exceptions.NoCredentialsError()
    except (exceptions.BotoCoreError, exceptions.ClientError, RuntimeError, ValueError) as e:
        error = e
    else:
        return Token(value, expires_ms / 1000)
    what = f"Kafka: no AWS credentials for AWS_MSK_IAM: {error}"
    if aws_credentials.is_credentials_outage(error, worked=worked):
        hint = aws_credentials.CREDENTIALS_HINT
        raise UnavailableError(what, hint, code="kafka-unavailable") from error
    hint = "give the process an IAM role, or set AWS_PROFILE or AWS_ACCESS_KEY_ID"
    raise SetupError(what, hint, code="kafka-login") from error


def oidc_tokens(security: KafkaSecurity, bootstrap_servers: str) -> TokenSource:
    """Return this process's tokens of the client credentials grant.

    Raises:
        ConfigError: a property is missing, or the endpoint's CA cannot be read.
    """
    login = (item for item in security.properties.items() if item[0].startswith(_OIDC_PREFIXES))
    return _shared_oidc_tokens(_Login(frozenset(login), bootstrap_servers))


@dataclass(frozen=True, slots=True)
class _Login:
    """Identifies a token. It is valid whichever broker a client starts from."""

    properties: frozenset[tuple[str, str]]
    bootstrap_servers: str = field(compare=False)


@lru_cache(_SHARED_SOURCES)
def _shared_oidc_tokens(login: _Login) -> TokenSource:
    fetch = _oidc_fetch(KafkaSecurity(dict(login.properties)), login.bootstrap_servers)
    return TokenSource(fetch, renews=True)


def request_oidc_token(security: KafkaSecurity, bootstrap_servers: str) -> Token:
    """Request a new token, whether or not the process has one. Raises `BridgeError`."""
    return _oidc_fetch(security, bootstrap_servers)(False)


def prefetch_token(security: KafkaSecurity, bootstrap_servers: str) -> None:
    """Get a token for `with_shared_token` in the background, if the login needs one."""
    tokens = _shareable_tokens(security, bootstrap_servers)
    if tokens is not None and tokens.valid_token is None:
        tokens.refresh()


def with_shared_token(properties: dict[str, Any]) -> dict[str, Any]:
    """Return a librdkafka client's properties, with this process's OIDC token if it has one.

    Otherwise each new client requests its own, and waits for ever if the endpoint hangs. But
    confluent-kafka takes a second to create a client with a token callback, so a command, which
    has no token yet, leaves the request to librdkafka.
    """
    security = KafkaSecurity(properties)
    tokens = _shareable_tokens(security, properties.get("bootstrap.servers", ""))
    if tokens is None or tokens.valid_token is None:
        return properties
    extensions = sasl_extensions(security)
    kept = {k: v for k, v in properties.items() if not k.startswith(_OIDC_PREFIXES)}
    return kept | {"oauth_cb": lambda _: (*tokens(), "", extensions)}


def sasl_extensions(security: KafkaSecurity) -> dict[str, str]:
    """Return the pairs that are sent to the broker with a token."""
    listed = security.properties.get("sasl.oauthbearer.extensions", "").split(",")
    pairs = (pair.strip().partition("=") for pair in listed if pair.strip())
    return {name: value for name, _, value in pairs}


def _shareable_tokens(security: KafkaSecurity, bootstrap_servers: str) -> TokenSource | None:
    others = security.properties.keys() - OIDC_PROPERTIES
    if security.uses_oidc and not any(name.startswith("sasl.oauthbearer.") for name in others):
        with suppress(ConfigError):  # librdkafka may be able to use these properties
            return oidc_tokens(security, bootstrap_servers)
    return None


def _oidc_fetch(security: KafkaSecurity, bootstrap_servers: str) -> Callable[[bool], Token]:
    """Return a function that requests a token as librdkafka does.

    Both use the same properties, so the endpoint must get the same bytes from both. An OAuth
    library would escape the secret and the scope.
    """
    properties = security.properties
    try:
        url, client, secret = (
            properties[f"sasl.oauthbearer.{name}"]
            for name in ("token.endpoint.url", "client.id", "client.secret")
        )
    except KeyError as e:
        raise ConfigError(
            f"kafka.properties: {e.args[0]} is missing",
            "projections support OIDC with the client credentials grant",
        ) from None
    form = "grant_type=client_credentials"
    if scope := properties.get("sasl.oauthbearer.scope"):
        form += f"&scope={scope}"  # not encoded, so it may hold escapes and further fields
    request = urllib.request.Request(
        url if "://" in url else f"http://{url}",  # curl's default
        form.encode(),
        {"Accept": "application/json", "User-Agent": "bridge"},  # firewalls block urllib's name
    )
    basic = b64encode(f"{client}:{secret}".encode()).decode()
    request.add_unredirected_header("Authorization", f"Basic {basic}")
    context = trust(properties, "https")
    # librdkafka requests its tokens itself: if it has reached the brokers, the endpoint has worked.
    return lambda worked: _request_token(request, context, worked or was_reached(bootstrap_servers))


def _request_token(request: urllib.request.Request, context: ssl.SSLContext, worked: bool) -> Token:
    """If the URL has `worked`, a 404 or a page without a token is a proxy's, during an outage."""
    try:
        with urllib.request.urlopen(request, timeout=_REQUEST_LIMIT_S, context=context) as response:
            body = response.read()
    except (OSError, HTTPException) as e:
        raise _endpoint_error(e, request.full_url, worked) from e
    try:
        found = json.loads(body)
        value = found["access_token"]
        return Token(value, _expiry_s(value) or time.time() + float(found.get("expires_in", 0)))
    except AttributeError, KeyError, TypeError, ValueError:
        if worked:
            raise _unavailable(request.full_url, "it returned no access_token") from None
        raise SetupError(
            f"Kafka: the token endpoint {request.full_url} returned no access_token",
            "check sasl.oauthbearer.token.endpoint.url",
            code="kafka-login",
        ) from None


def _expiry_s(token: str) -> float | None:
    """Return the claim ``exp``, which the broker goes by; None if the token is no JWT."""
    import jwt  # noqa: PLC0415 - slow, and only this login needs it

    try:
        # The broker verifies the token.
        claims = jwt.decode(token.encode(), options={"verify_signature": False})
        return float(claims["exp"])
    except jwt.InvalidTokenError, KeyError, TypeError, ValueError:
        return None


def _endpoint_error(error: Exception, url: str, worked: bool) -> BridgeError:
    endpoint = f"Kafka: the token endpoint {url}"
    if isinstance(error, urllib.error.HTTPError):
        error.close()
        is_final = error.code < 500 and error.code not in _TRANSIENT_HTTP_STATUS
        if error.code in _REJECTING_HTTP_STATUS or (is_final and not worked):
            return SetupError(
                f"{endpoint} rejected the login: HTTP {error.code}",
                "check sasl.oauthbearer.client.id, .client.secret, .scope and .token.endpoint.url",
                code="kafka-login",
            )
    reason = getattr(error, "reason", error)
    if isinstance(reason, ssl.SSLCertVerificationError):
        return SetupError(
            f"{endpoint} has a certificate that cannot be verified: {reason.verify_message}",
            _CERTIFICATE_HINTS.get(reason.verify_code, _UNKNOWN_CA),
            code="kafka-tls",
        )
    if isinstance(reason, ssl.SSLError) and not isinstance(reason, ssl.SSLEOFError):
        # A proxy that is restarting can cause this too, so it is an outage. aiokafka's errors
        # carry no hint, so the remedy is part of the reason.
        return _unavailable(
            url,
            f"the TLS handshake failed: {reason}; if the URL is right and the endpoint is up, give "
            "a relay `kafka.publisher: librdkafka`, which does not need Python's TLS",
        )
    return _unavailable(url, str(error))


def _unavailable(url: str, reason: str) -> UnavailableError:
    return UnavailableError(
        f"Kafka: the token endpoint {url} is unavailable: {reason}",
        "check that the identity provider is up",
        code="kafka-unavailable",
    )
