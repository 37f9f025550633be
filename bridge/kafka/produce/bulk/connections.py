"""A producer's connections to brokers, each with one request in flight."""

import asyncio
import time
from collections.abc import Sequence
from typing import Any, NamedTuple

from aiokafka import errors
from aiokafka.conn import AIOKafkaConnection
from confluent_kafka import KafkaError, KafkaException

from bridge.kafka.client.aiokafka_adapter import client_options
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.diagnostics import ThrottleLogger

__all__ = ["Address", "Connections", "NotSentError"]

_CONNECT_S = 5.0
_RESPONSE_MS = 60_000
"""Beyond the deadline of every caller."""

_IDLE_S = 170.0
"""Load balancers forget a connection that is idle for some minutes, and tell neither end."""

_SESSION_SHARE = 0.8
"""A broker cuts a connection whose SASL session has expired, so it is replaced before that."""

_NEXT_BROKER_S = 0.25
"""How long to wait for one broker before another is queried as well."""

_LOOP_TURNS = 5
"""The turns of the event loop from a socket's reset to a closed connection."""


class Address(NamedTuple):
    """A broker's listener."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


class NotSentError(Exception):
    """No connection could be made, so the broker has not seen the request."""


class _Connection(AIOKafkaConnection):  # type: ignore[misc]
    used_s = muted_until_s = 0.0
    _expires_s = float("inf")

    async def send(self, request: Any) -> Any:
        """Also see the responses of the login, whose session limit aiokafka ignores."""
        response = await super().send(request)
        self.used_s = time.monotonic()
        if lifetime_ms := getattr(response, "session_lifetime_ms", 0):
            self._expires_s = self.used_s + _SESSION_SHARE * lifetime_ms / 1000
        return response

    @property
    def is_usable(self) -> bool:
        return self.connected() and time.monotonic() < min(self.used_s + _IDLE_S, self._expires_s)

    def abort(self) -> None:
        """Close without waiting for the broker, also with unsent data or TLS."""
        if self._writer is not None:
            self._writer.transport.abort()
        self.close()


class Connections:
    """Connects on demand.

    Raises:
        ConfigError: a certificate or key cannot be used.
    """

    def __init__(self, settings: KafkaSettings) -> None:
        self._options = client_options(settings.properties, settings.bootstrap_servers)
        self._open: dict[tuple[Address, bool], _Connection] = {}
        self._throttled = ThrottleLogger()

    async def drop_closed(self) -> None:
        """Notice the connections that were closed while the event loop did not run."""
        for _ in range(_LOOP_TURNS):
            await asyncio.sleep(0)
        for key in [key for key, connection in self._open.items() if not connection.is_usable]:
            self._open.pop(key).abort()

    async def send(self, address: Address, request: Any, *, coordinator: bool = False) -> Any:
        """Return the response to a request.

        Args:
            coordinator: use a second connection, which a quota on records does not mute.

        Raises:
            NotSentError: the request may be repeated.
            KafkaException: the outcome is unknown, or the broker lacks the request's version.
        """
        connection = await self._connection(address, coordinator)
        try:
            response = await connection.send(request)
        except BaseException as e:
            connection.abort()
            if isinstance(e, NotImplementedError | errors.IncompatibleBrokerVersion):
                raise _failure(KafkaError.UNSUPPORTED_VERSION, address, e) from e
            if isinstance(e, errors.KafkaError | OSError):
                raise _failure(KafkaError._TRANSPORT, address, e) from e
            raise
        if throttle_s := getattr(response, "throttle_time_ms", 0) / 1000:
            connection.muted_until_s = connection.used_s + throttle_s
            self._throttled.log(str(address), throttle_s)
        return response

    async def query(self, addresses: Sequence[Address], request: Any) -> Any:
        """Return the first response of any broker to a request that changes nothing.

        Raises:
            NotSentError: all have failed.
        """
        left, running = list(addresses), set[asyncio.Task[Any]]()
        try:
            while True:
                if left:
                    running.add(asyncio.create_task(self.send(left.pop(0), request)))
                done, _ = await asyncio.wait(
                    running, timeout=_NEXT_BROKER_S, return_when=asyncio.FIRST_COMPLETED
                )
                for task in done:
                    running.remove(task)
                    try:
                        return task.result()
                    except (NotSentError, KafkaException) as e:
                        if not left and not running:
                            raise NotSentError(_text(e)) from e
        finally:
            for task in running:
                task.cancel()
            await asyncio.gather(*running, return_exceptions=True)

    def close(self) -> None:
        """Close all connections; the event loop has to run once more."""
        while self._open:
            self._open.popitem()[1].abort()

    async def _connection(self, address: Address, coordinator: bool) -> _Connection:
        if (connection := self._open.get((address, coordinator))) is not None:
            if (muted_s := connection.muted_until_s - time.monotonic()) > 0:
                await asyncio.sleep(muted_s)
            if connection.is_usable:
                return connection
            connection.abort()
        connection = _Connection(*address, request_timeout_ms=_RESPONSE_MS, **self._options)
        self._open[address, coordinator] = connection
        try:
            async with asyncio.timeout(_CONNECT_S):
                await connection.connect()
        except Exception as e:  # each SASL mechanism has errors of its own
            raise NotSentError(f"broker {address}: {_text(e)}") from e
        return connection


def _failure(code: int, address: Address, cause: BaseException) -> KafkaException:
    return KafkaException(KafkaError(code, f"broker {address}: {_text(cause)}"))


def _text(error: BaseException) -> str:
    return error.args[0].str() if isinstance(error, KafkaException) else str(error) or "timed out"
