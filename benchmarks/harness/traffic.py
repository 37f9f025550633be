"""A TCP forwarder that counts the bytes which a database server sends."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Lock, Thread
from urllib.parse import urlsplit

__all__ = ["TrafficMeter", "metering"]

_CHUNK_BYTES = 2**20


class TrafficMeter(ThreadingTCPServer):
    """Forwards connections to a local port.

    Attributes:
        received: bytes from the server, on all connections.
    """

    daemon_threads = True

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.target = ("127.0.0.1", port)
        self.received = 0
        self._lock = Lock()

    def url_of(self, url: str) -> str:
        """Return a URL of the server that leads through this forwarder."""
        return url.replace(f":{urlsplit(url).port}/", f":{self.server_address[1]}/")

    def forward(self, source: socket.socket, sink: socket.socket, *, counted: bool) -> None:
        """Copy one direction of a connection until either side closes it."""
        buffer = memoryview(bytearray(_CHUNK_BYTES))
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while size := source.recv_into(buffer):
                sink.sendall(buffer[:size])
                if counted:
                    with self._lock:
                        self.received += size
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class _Connection(BaseRequestHandler):
    server: TrafficMeter

    def handle(self) -> None:
        with socket.create_connection(self.server.target) as database:
            forward, ends = self.server.forward, (self.request, database)
            Thread(target=forward, args=ends, kwargs={"counted": False}, daemon=True).start()
            forward(database, self.request, counted=True)


@contextmanager
def metering(port: int) -> Iterator[TrafficMeter]:
    """Run a forwarder for the length of the block."""
    with TrafficMeter(port) as meter:
        Thread(target=meter.serve_forever, daemon=True).start()
        try:
            yield meter
        finally:
            meter.shutdown()
