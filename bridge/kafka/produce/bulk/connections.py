"""A producer's connections to brokers, each with one request in flight."""

import asyncio
import socket
import ssl
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from aiokafka import errors
from aiokafka.conn import AIOKafkaConnection
from confluent_kafka import KafkaError, KafkaException

from bridge.core.model.backoff import Backoff
from bridge.errors import BridgeError, SetupError
from bridge.kafka.client.aiokafka_adapter import client_options
from bridge.kafka.client.errors import outage
from bridge.kafka.client.listeners import rejected_certificate
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.throttling import Throttling

__all__ = ["COORDINATOR", "Address", "Connections", "NotSentError", "RotatingLoop", "rotated"]


COORDINATOR = -1
"""The number of a broker's connection for transaction requests, which no quota on records mutes."""

_CONNECT_S = 5.0
_ADDRESS_S = 2.0
_RESPONSE_MS = 60_000
"""Beyond the deadline of every caller."""

_IDLE_S = 540.0
"""Brokers close a connection after ten idle minutes. An idle relay commits every five."""

_KEEPALIVE = {"TCP_KEEPIDLE": 60, "TCP_KEEPALIVE": 60, "TCP_KEEPINTVL": 10, "TCP_KEEPCNT": 3}
"""Load balancers forget a connection that is silent for some minutes, and tell neither end."""

_RECONNECT = Backoff(first_ms=50, max_ms=1_000)

_SESSION_SHARE = 0.8
"""A broker cuts a connection whose SASL session has expired, so it is replaced before that."""

_NEXT_BOOTSTRAP_S = 0.25
"""How long to wait for a first connection before another broker is queried as well."""

_NEXT_BROKER_S = 1.0
"""The same if a broker is connected already. It must not win just because it needs no login."""

_OTHER_TLS = "set `kafka.publisher: librdkafka`, which does not use Python's TLS"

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


def rotated[T](items: Iterable[T], turn: int) -> list[T]:
    """Return the distinct items in a fixed order, which starts one item later with each turn."""
    ordered = sorted(set(items), key=str)
    first = turn % max(1, len(ordered))
    return ordered[first:] + ordered[:first]


class RotatingLoop(asyncio.SelectorEventLoop):
    """Starts each connection to a host at the next of its addresses, the first one at `turn`."""

    def __init__(self, turn: int) -> None:
        super().__init__()
        self._turn = turn
        self._lookups = Counter[object]()

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        turn = self._turn + self._lookups[host, port]
        self._lookups[host, port] += 1
        return rotated(await super().getaddrinfo(host, port, **options), turn)

    async def sock_connect(self, sock: socket.socket, address: Any) -> None:
        """Leave time for the next address. asyncio's parallel attempts leak when cancelled."""
        async with asyncio.timeout(_ADDRESS_S):
            await super().sock_connect(sock, address)

    async def create_connection(self, *arguments: Any, **options: Any) -> Any:
        transport, protocol = await super().create_connection(*arguments, **options)
        if not transport.is_closing():
            _keep_alive(transport.get_extra_info("socket"))
        return transport, protocol

    def close(self) -> None:
        """Also close the sockets that asyncio forgets if a TLS handshake is cancelled early."""
        if not self.is_closed():
            for transport in list(getattr(self, "_transports", {}).values()):
                if not transport.is_closing():
                    transport.abort()
            self.run_until_complete(asyncio.sleep(0))
        super().close()


def _keep_alive(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in _KEEPALIVE.items():
        if hasattr(socket, name):  # the names differ by system
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class _Failure(NamedTuple):
    """The last of some failed attempts in a row to connect."""

    attempts: int
    retry_at_s: float
    text: str
    tls_error: BridgeError | None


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
    """Connects on demand, with a growing pause after each failure.

    Raises:
        ConfigError: a certificate or key cannot be used.
    """

    def __init__(self, settings: KafkaSettings, throttling: Throttling) -> None:
        self._options = client_options(settings.properties, settings.bootstrap_servers)
        self._open: dict[tuple[Address, int], _Connection] = {}
        self._failures: dict[tuple[Address, int], _Failure] = {}
        self._throttling = throttling

    def tls_error(self) -> BridgeError | None:
        """Return why Python's TLS has refused the last attempt to reach a broker, if it has."""
        return next(filter(None, (failure.tls_error for failure in self._failures.values())), None)

    async def drop_closed(self) -> None:
        """Notice the connections that were closed while the event loop did not run."""
        for _ in range(_LOOP_TURNS):
            await asyncio.sleep(0)
        for key in [key for key, connection in self._open.items() if not connection.is_usable]:
            self._open.pop(key).abort()

    async def send(self, address: Address, request: Any, number: int = 0) -> Any:
        """Return the response to a request.

        Args:
            number: which of the connections to this broker to use.

        Raises:
            NotSentError: the request may be repeated.
            KafkaException: the outcome is unknown, or the broker lacks the request's version.
        """
        connection = await self._connection(address, number)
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
            self._throttling.note(str(address), throttle_s)
        return response

    async def query(self, addresses: Sequence[Address], request: Any) -> Any:
        """Return the first response of any broker to a request that changes nothing.

        Raises:
            NotSentError: all have failed.
        """
        left, running = list(addresses), set[asyncio.Task[Any]]()
        is_connected = any(connection.is_usable for connection in self._open.values())
        wait_s = _NEXT_BROKER_S if is_connected else _NEXT_BOOTSTRAP_S
        try:
            while True:
                if left:
                    running.add(asyncio.create_task(self.send(left.pop(0), request)))
                done, _ = await asyncio.wait(
                    running, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED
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

    async def _connection(self, address: Address, number: int) -> _Connection:
        key = (address, number)
        if (connection := self._open.get(key)) is not None:
            if (muted_s := connection.muted_until_s - time.monotonic()) > 0:
                await asyncio.sleep(muted_s)
            if connection.is_usable:
                return connection
            connection.abort()
        if (failure := self._failures.get(key)) and time.monotonic() < failure.retry_at_s:
            raise NotSentError(failure.text)
        connection = _Connection(*address, request_timeout_ms=_RESPONSE_MS, **self._options)
        self._open[key] = connection
        try:
            async with asyncio.timeout(_CONNECT_S):
                await connection.connect()
        except Exception as e:  # each SASL mechanism has errors of its own
            text, attempts = f"broker {address}: {_text(e)}", failure.attempts + 1 if failure else 1
            retry_at_s = time.monotonic() + _RECONNECT.delay_ms(attempts) / 1000
            self._failures[key] = _Failure(attempts, retry_at_s, text, _tls_error(address, e))
            raise NotSentError(text) from e
        self._failures.pop(key, None)
        return connection


def _tls_error(address: Address, error: BaseException) -> BridgeError | None:
    """Return a failure of Python's TLS with its remedies; None for any other failure."""
    if isinstance(error, ssl.SSLCertVerificationError):
        refusal: BridgeError = rejected_certificate(str(address), error)
    elif isinstance(error.__cause__, BridgeError) and error.__cause__.code == "kafka-tls":
        refusal = error.__cause__  # of the request for a token
    elif isinstance(error, ssl.SSLError) and not isinstance(error, ssl.SSLEOFError):
        # A broker that is shutting down can cause this too, so the relay must try again.
        what = f"the TLS handshake with broker {address} failed: {error}"
        return outage(what, f"if the broker is up, {_OTHER_TLS}")
    else:
        return None
    return SetupError(refusal.what, f"{refusal.hint}; or {_OTHER_TLS}", code=refusal.code)


def _failure(code: int, address: Address, cause: BaseException) -> KafkaException:
    return KafkaException(KafkaError(code, f"broker {address}: {_text(cause)}"))


def _text(error: BaseException) -> str:
    return error.args[0].str() if isinstance(error, KafkaException) else str(error) or "timed out"
