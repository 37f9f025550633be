"""Create boto3 clients, and estimate the service's clock."""

import time
from collections.abc import Callable, Mapping
from email.utils import parsedate_to_datetime
from functools import cache
from threading import Lock
from typing import Any

import boto3
from botocore.config import Config as BotoConfig

from bridge.drivers.failures import mark_reached
from bridge.drivers.url_parts import UrlParts, scheme_of
from bridge.errors import ConfigError, SetupError
from bridge.writer.aws_errors import AWS

__all__ = ["AT_ONCE", "StoreClock", "make_client", "url_options"]

AT_ONCE = 16
"""Concurrent requests."""

_TRIES = 6
"""Attempts for each request, with back-off: some ten seconds. Then the relay reconnects later."""

_ESTIMATE_LIFE_MS = 600_000.0


_session_lock = Lock()
_session = cache(boto3.session.Session)
"""One shared session, because it loads large service models. It is not thread-safe."""


class StoreClock:
    """Estimates a service's clock from the Date headers of its responses, which have whole seconds.

    The estimate is at most a second late, and usually much closer.
    """

    def __init__(self, clock_ms: Callable[[], float] = lambda: time.monotonic() * 1_000) -> None:
        self._clock_ms = clock_ms
        self._ahead_ms = self._since_ms = float("-inf")

    def on_response(self, date: str) -> None:
        """Record the Date header of a response."""
        now_ms = self._clock_ms()
        if now_ms - self._since_ms > _ESTIMATE_LIFE_MS:  # the two clocks may drift
            self._ahead_ms, self._since_ms = float("-inf"), now_ms
        date_ms = parsedate_to_datetime(date).timestamp() * 1_000
        self._ahead_ms = max(self._ahead_ms, date_ms - now_ms)

    def now_ms(self) -> int:
        """Return epoch milliseconds; raise `SetupError` if no response so far had a Date header."""
        if self._ahead_ms == float("-inf"):
            raise SetupError(
                "the store's responses have no Date header",
                "let its proxy pass it on",
                code="database-settings",
            )
        return int(self._clock_ms() + self._ahead_ms)


def url_options(url: str, *known: str) -> Mapping[str, str]:
    """Return the query options of a journal's URL.

    Raises:
        ConfigError: one is unknown or empty, or the URL has credentials or a port.
    """
    parts = UrlParts(url)
    options = parts.options
    wrong = [name for name, value in options.items() if name not in known or not value]
    if wrong or parts.user is not None or parts.addresses != parts.hosts:
        raise ConfigError(
            f"{scheme_of(url)} url: {', '.join(wrong) or 'user, password or port'} cannot be used",
            f"it may give a value for {' and '.join(known)}; credentials are found as the AWS CLI "
            "finds them",
        )
    return options


def make_client(service: str, region: str | None, endpoint: str | None, clock: StoreClock) -> Any:
    """Return a thread-safe client with short time-outs, whose responses update `clock`.

    Raises:
        ConfigError: region or endpoint is malformed. Other errors are boto3's.
    """
    config = BotoConfig(
        connect_timeout=5,
        read_timeout=15,
        max_pool_connections=AT_ONCE,
        retries={"mode": "standard", "total_max_attempts": _TRIES},
    )
    try:
        with _session_lock:
            client = _session().client(service, region, endpoint_url=endpoint, config=config)
    except ValueError as e:
        hint = "name a region such as eu-central-1, an endpoint as https://host:port"
        raise ConfigError(f"{service} url: {e}", hint) from e

    def on_response(http_response: Any, **_: object) -> None:
        mark_reached(AWS)
        if date := http_response.headers.get("Date"):
            clock.on_response(date)

    client.meta.events.register("after-call", on_response)
    return client
