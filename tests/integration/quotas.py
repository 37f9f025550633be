"""A broker's client quotas; no Python client can set them, so the request is written out here."""

import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

__all__ = ["lift_limit", "limit_producers", "limited"]

_ALTER_CLIENT_QUOTAS = 49
_KEY = b"producer_byte_rate"
_TIMEOUT_S = 20.0


def limit_producers(broker: str, bytes_per_s: float) -> None:
    """Set the default producer quota, in bytes per second and broker.

    Args:
        broker: ``host:port`` of any one.
    """
    _alter(broker, bytes_per_s, remove=False)


def lift_limit(broker: str) -> None:
    """Undo `limit_producers`."""
    _alter(broker, 0.0, remove=True)


@contextmanager
def limited(broker: str, client: str, bytes_per_s: float) -> Iterator[None]:
    """Limit the writes and the reads of one client id."""
    with ExitStack() as quotas:
        for key in (_KEY, b"consumer_byte_rate"):
            _alter(broker, bytes_per_s, key, client, remove=False)
            quotas.callback(_alter, broker, 0.0, key, client, remove=True)
        yield


def _alter(broker: str, value: float, key: bytes = _KEY, client: str = "", *, remove: bool) -> None:
    """AlterClientQuotas, version 0: one entity (a client id, or the default), one operation."""
    name = _string(client.encode()) if client else struct.pack(">h", -1)
    entity = struct.pack(">i", 1) + _string(b"client-id") + name
    operation = struct.pack(">i", 1) + _string(key) + struct.pack(">d?", value, remove)
    header = struct.pack(">hhi", _ALTER_CLIENT_QUOTAS, 0, 1) + _string(b"tests")
    request = header + struct.pack(">i", 1) + entity + operation + struct.pack(">?", False)
    host, port = broker.rsplit(":", 1)
    with socket.create_connection((host, int(port)), timeout=_TIMEOUT_S) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        (size,) = struct.unpack(">i", _exactly(connection, 4))
        answer = _exactly(connection, size)
    # correlation id, throttle time, number of entries; then the first one's error
    _, _, entries, error = struct.unpack_from(">iiih", answer)
    assert (entries, error) == (1, 0), f"the broker refused the quota: {answer!r}"


def _string(text: bytes) -> bytes:
    return struct.pack(">h", len(text)) + text


def _exactly(connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = connection.recv(size - len(data))
        assert part, "the broker closed the connection"
        data += part
    return data
