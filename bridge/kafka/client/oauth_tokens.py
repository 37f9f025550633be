"""Bearer tokens for SASL/OAUTHBEARER: from an OIDC token endpoint, or signed for Amazon MSK IAM."""

import json
import os
import re
import ssl
import time
import urllib.error
import urllib.parse
import urllib.request
from base64 import b64encode
from collections.abc import Callable
from functools import cache, partial
from http.client import HTTPException
from typing import NamedTuple

from bridge.config.security import KafkaSecurity
from bridge.drivers.failures import was_reached
from bridge.errors import BridgeError, ConfigError, SetupError, UnavailableError
from bridge.kafka.client.tls import trust

__all__ = ["Token", "TokenSource", "msk_tokens", "oidc_tokens"]

_REQUEST_LIMIT_S = 5.0
_REUSE_S = 60.0
"""A token serves all clients created within this time; MSK's last for 15 minutes."""

_MSK_HOST = re.compile(r"\.kafka(?:-serverless)?\.([a-z0-9-]+)\.amazonaws\.com")
_TRANSIENT_HTTP_STATUS = (408, 429)
_REJECTING_HTTP_STATUS = (400, 401, 403)


class Token(NamedTuple):
    """A token and its expiry as Unix time; the pair that librdkafka's ``oauth_cb`` returns."""

    value: str
    expires_s: float


class TokenSource:
    """Hands out a token, and fetches a new one when it is old. Failures are not remembered.

    Args:
        fetch: takes whether it has succeeded before.
    """

    def __init__(self, fetch: Callable[[bool], Token]) -> None:
        self._fetch = fetch
        self._cached: tuple[Token, float] | None = None

    def __call__(self, _oauthbearer_config: str | None = None) -> Token:
        """Return a valid token; may block.

        Raises:
            BridgeError: none can be obtained.
        """
        cached, now_s = self._cached, time.time()
        if cached is None or now_s >= cached[1]:
            try:
                token = self._fetch(cached is not None)
            except UnavailableError:
                if cached is None or time.time() + _REQUEST_LIMIT_S >= cached[0].expires_s:
                    raise
                return cached[0]  # it outlasts a short outage
            cached = self._cached = token, now_s + min(_REUSE_S, (token.expires_s - now_s) / 2)
        return cached[0]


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
    """Return the tokens of the client credentials grant, requested as librdkafka requests them.

    Raises:
        ConfigError: a property is missing, or the endpoint's CA cannot be read.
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
    form = {"grant_type": "client_credentials"}
    if "sasl.oauthbearer.scope" in properties:
        form["scope"] = properties["sasl.oauthbearer.scope"]
    request = urllib.request.Request(
        url if "://" in url else f"http://{url}",  # curl's default
        urllib.parse.urlencode(form).encode(),
        {"Accept": "application/json"},
    )
    basic = b64encode(f"{client}:{secret}".encode()).decode()
    request.add_unredirected_header("Authorization", f"Basic {basic}")
    context = trust(properties, "https")
    # librdkafka requests its tokens itself: if it has reached the brokers, the endpoint has worked.
    return TokenSource(
        lambda worked: _request_token(request, context, worked or was_reached(bootstrap_servers))
    )


def _request_token(request: urllib.request.Request, context: ssl.SSLContext, worked: bool) -> Token:
    """If the URL has `worked`, a 404 or a page without a token is a proxy's, during an outage."""
    try:
        with urllib.request.urlopen(request, timeout=_REQUEST_LIMIT_S, context=context) as response:
            body = response.read()
    except (OSError, HTTPException) as e:
        raise _endpoint_error(e, request.full_url, worked) from e
    try:
        found = json.loads(body)
        lifetime_s = float(found.get("expires_in", 0))
        return Token(found["access_token"], time.time() + lifetime_s)
    except (AttributeError, KeyError, TypeError, ValueError):
        if worked:
            raise _unavailable(request.full_url, "it returned no access_token") from None
        raise SetupError(
            f"Kafka: the token endpoint {request.full_url} returned no access_token",
            "check sasl.oauthbearer.token.endpoint.url",
            code="kafka-login",
        ) from None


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
            "set https.ca.location or https.ca.pem to its CA",
            code="kafka-tls",
        )
    return _unavailable(url, str(error))


def _unavailable(url: str, reason: str) -> UnavailableError:
    return UnavailableError(
        f"Kafka: the token endpoint {url} is unavailable: {reason}",
        "check that the identity provider is up",
        code="kafka-unavailable",
    )
