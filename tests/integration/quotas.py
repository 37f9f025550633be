"""A broker's client quotas; no Python client can set them, so the request is written out here."""

import socket
import struct

__all__ = ["lift_limit", "limit_producers"]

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


def _alter(broker: str, value: float, *, remove: bool) -> None:
    """AlterClientQuotas, version 0: one entity (the default client id), one operation."""
    entity = struct.pack(">i", 1) + _string(b"client-id") + struct.pack(">h", -1)
    operation = struct.pack(">i", 1) + _string(_KEY) + struct.pack(">d?", value, remove)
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
