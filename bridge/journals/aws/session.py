"""Clients of boto3, and the clock of the service that they talk to."""

import time
from collections.abc import Callable, Mapping
from email.utils import parsedate_to_datetime
from functools import cache
from threading import Lock
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import boto3
from botocore.config import Config as BotoConfig

from bridge.drivers.failures import mark_reached
from bridge.errors import ConfigError, SetupError
from bridge.writer.aws_errors import AWS

__all__ = ["AT_ONCE", "StoreClock", "make_client", "url_options"]

AT_ONCE = 16
"""Requests side by side."""

_TRIES = 6
"""Of each request, with pauses that grow: some ten seconds. Then the relay starts anew, later."""

_ESTIMATED_ANEW_MS = 600_000.0


_making = Lock()
_session = cache(boto3.session.Session)
"""One for all: it reads large descriptions of services. Clients are made one after the other."""


class StoreClock:
    """The clock of a service, from the dates of its answers: they have whole seconds.

    The estimate is at most a second behind, and mostly much closer.
    """

    def __init__(self, clock_ms: Callable[[], float] = lambda: time.monotonic() * 1_000) -> None:
        self._clock_ms = clock_ms
        self._ahead_ms = self._since_ms = float("-inf")

    def heard(self, date: str) -> None:
        """An answer bore this date."""
        now_ms = self._clock_ms()
        if now_ms - self._since_ms > _ESTIMATED_ANEW_MS:  # the two clocks may drift
            self._ahead_ms, self._since_ms = float("-inf"), now_ms
        said_ms = parsedate_to_datetime(date).timestamp() * 1_000
        self._ahead_ms = max(self._ahead_ms, said_ms - now_ms)

    def now_ms(self) -> int:
        """Milliseconds since 1970-01-01 UTC; there was an answer before.

        Raises:
            SetupError: no answer had a date.
        """
        if self._ahead_ms == float("-inf"):
            raise SetupError(
                "the store's answers have no header Date",
                "let its proxy pass it on",
                code="database-settings",
            )
        return int(self._clock_ms() + self._ahead_ms)


def url_options(url: str, *known: str) -> Mapping[str, str]:
    """The options of a journal's address.

    Raises:
        ConfigError: one is unknown or empty, or the address has credentials or a port.
    """
    parts = urlsplit(url)
    options = dict(parse_qsl(parts.query, keep_blank_values=True))
    wrong = [name for name, value in options.items() if name not in known or not value]
    if wrong or "@" in parts.netloc or ":" in parts.netloc:
        raise ConfigError(
            f"{parts.scheme} url: {', '.join(wrong) or 'user, password or port'} cannot be used",
            f"it may give a value for {' and '.join(known)}; credentials are found as the AWS CLI "
            "finds them",
        )
    return options


def make_client(service: str, region: str | None, endpoint: str | None, clock: StoreClock) -> Any:
    """A client with short time limits, whose answers set `clock`. Threads may share it.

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
        with _making:
            client = _session().client(service, region, endpoint_url=endpoint, config=config)
    except ValueError as e:
        hint = "name a region such as eu-central-1, an endpoint as https://host:port"
        raise ConfigError(f"{service} url: {e}", hint) from e

    def heard(http_response: Any, **_: object) -> None:
        mark_reached(AWS)
        if date := http_response.headers.get("Date"):
            clock.heard(date)

    client.meta.events.register("after-call", heard)
    return client
