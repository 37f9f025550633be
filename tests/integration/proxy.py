"""A Kafka proxy that drops or changes responses after the broker has processed the request."""

import socket
import struct
import sys
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from types import TracebackType
from typing import Self

from tests.hostile.relays import Bridge, Relay
from tests.waiting import wait_until

__all__ = ["Api", "Proxy", "kill_after_commits"]

_LISTEN = "127.0.0.1"
_POLL_S = 0.2


class Api(IntEnum):
    """API keys of the Kafka protocol."""

    PRODUCE = 0
    LIST_OFFSETS = 2
    METADATA = 3
    FIND_COORDINATOR = 10
    HEARTBEAT = 12
    DESCRIBE_GROUPS = 15
    API_VERSIONS = 18
    INIT_PRODUCER_ID = 22
    ADD_PARTITIONS_TO_TXN = 24
    END_TXN = 26
    DESCRIBE_CONFIGS = 32


class Proxy:
    """Forwards to one broker, which must advertise ``127.0.0.1:PORT``. A context manager.

    The broker's address in responses is replaced by the proxy's, so that clients that bootstrap
    here stay here.

    Attributes:
        address: ``host:port`` for clients.
        accepted: the number of connections so far.
        requests: the requests so far, by API key.
        max_request_bytes: a larger request cuts the connection, as a broker's limit does.
        lost: responses dropped so far, by API key.
        change_answers: gets a response's API key and frame, and returns the frames to send. It may
            wait, or raise ConnectionError to cut the connection.
    """

    def __init__(self, broker: str) -> None:
        host, port = broker.rsplit(":", 1)
        self._broker = (host, int(port))
        self._listener = socket.create_server((_LISTEN, 0))
        self._listener.settimeout(_POLL_S)
        own_port = self._listener.getsockname()[1]
        self.address = f"{_LISTEN}:{own_port}"
        self._advertised = _address_bytes(self._broker[1])
        self._instead = _address_bytes(own_port)
        self._lock = threading.Lock()
        self._to_lose: dict[Api, int] = {}
        self._commits_before = 0
        self.accepted = 0
        self.requests = Counter[int]()
        self.max_request_bytes = sys.maxsize
        self.lost: dict[Api, int] = dict.fromkeys(Api, 0)
        self.change_answers = lambda _, frame: [frame]
        self._links: list[_Link] = []
        self._closed = threading.Event()
        self._accepting = threading.Thread(target=self._accept, daemon=True)
        self._accepting.start()

    def lose_answers(self, api: Api, number: int, *, after_commits: int = 0) -> None:
        """Cut the connection instead of delivering the next `number` responses of this API.

        The broker has acted on the request by then.

        Args:
            after_commits: nothing is lost before so many transactions have ended.
        """
        with self._lock:
            self._commits_before = after_commits
            self._to_lose[api] = number

    def advertise(self, other: Proxy) -> None:
        """Send the clients that bootstrap here to another proxy of the same broker."""
        self._instead = other._instead

    def cut_connections(self) -> None:
        """Close the clients' connections, as a broker closes idle ones."""
        while self._links:
            self._links.pop().cut()

    def close(self) -> None:
        """Close the proxy and all its connections."""
        self._closed.set()
        self._accepting.join()
        self._listener.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def _accept(self) -> None:
        while not self._closed.is_set():
            try:
                client, _ = self._listener.accept()
            except TimeoutError:
                continue
            self.accepted += 1
            try:
                broker = socket.create_connection(self._broker, timeout=5)
            except OSError:
                client.close()  # the broker is down; let the client see that
                continue
            link = _Link(client, broker, {}, threading.Lock())
            self._links.append(link)
            self._pump(lambda link=link: self._requests(link), link)  # type: ignore[misc]
            self._pump(lambda link=link: self._answers(link), link)  # type: ignore[misc]

    def _pump(self, work: Callable[[], None], link: _Link) -> None:
        def run() -> None:
            try:
                work()
            except OSError:
                pass  # the other direction has cut the connection
            finally:
                link.cut()

        threading.Thread(target=run, daemon=True).start()

    def _requests(self, link: _Link) -> None:
        while (frame := _read_frame(link.client, self._closed)) is not None:
            api, _, correlation = struct.unpack_from(">hhi", frame)
            if len(frame) > self.max_request_bytes:
                return
            with self._lock:
                self.requests[api] += 1
            with link.lock:
                link.waiting[correlation] = api
            link.broker.sendall(struct.pack(">i", len(frame)) + frame)

    def _answers(self, link: _Link) -> None:
        while (frame := _read_frame(link.broker, self._closed)) is not None:
            (correlation,) = struct.unpack_from(">i", frame)
            with link.lock:
                api = link.waiting.pop(correlation, None)
            if self._loses(api):
                return
            for one in self.change_answers(api, frame.replace(self._advertised, self._instead)):
                link.client.sendall(struct.pack(">i", len(one)) + one)

    def _loses(self, number: int | None) -> bool:
        with self._lock:
            if self._commits_before:
                self._commits_before -= number == Api.END_TXN
                return False
            for api, left in self._to_lose.items():
                if number == api and left > 0:
                    self._to_lose[api] = left - 1
                    self.lost[api] += 1
                    return True
        return False


def kill_after_commits(bridge: Bridge, broker: str, commits: int, *command: str) -> None:
    """Start a command (default `relay`) and kill it in the transaction after `commits` commits.

    That transaction cannot complete, so the command gets no further however late the kill comes.
    """
    with Proxy(broker) as proxy:
        proxy.lose_answers(Api.PRODUCE, sys.maxsize, after_commits=commits)
        proxied = bridge.but_for("kafka.bootstrap_servers", proxy.address, "proxied")
        with Relay(proxied, *command) as process:
            wait_until(
                lambda: proxy.lost[Api.PRODUCE] or process.exit_code is not None,
                60,
                f"{commits} commits",
            )
            process.kill()


@dataclass
class _Link:
    """A client's connection, ours to the broker, and the in-flight requests."""

    client: socket.socket
    broker: socket.socket
    waiting: dict[int, int]
    lock: threading.Lock

    def cut(self) -> None:
        for end in (self.client, self.broker):
            with suppress(OSError):  # it may be cut already
                end.shutdown(socket.SHUT_RDWR)
            end.close()


def _address_bytes(port: int) -> bytes:
    """Encode host and port as in responses: the host's last bytes, then the port."""
    return _LISTEN.encode() + struct.pack(">i", port)


def _read_frame(source: socket.socket, closed: threading.Event) -> bytes | None:
    """The next message without its length; None at the end of the stream or of the proxy."""
    source.settimeout(_POLL_S)
    head = _read(source, 4, closed)
    return None if head is None else _read(source, struct.unpack(">i", head)[0], closed)


def _read(source: socket.socket, size: int, closed: threading.Event) -> bytes | None:
    data = bytearray()
    while len(data) < size:
        if closed.is_set():
            return None
        try:
            part = source.recv(min(size - len(data), 1 << 20))
        except TimeoutError:
            continue
        if not part:
            return None
        data += part
    return bytes(data)
