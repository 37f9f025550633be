"""Wait for a database's log, and notice a connection that stays open but delivers nothing.

A server is also silent while it searches a large file, or decodes a large transaction of other
tables. So a relay's limit starts short, and doubles each time it runs out, until the reader has
caught up. A command does not try again, and has the longest limit from the start.

The reader's queries between two reads of the log have such a limit too: a proxy or a firewall
usually silences all connections at once.
"""

import math
import selectors
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, Literal

from bridge.drivers import failures
from bridge.errors import UnavailableError
from bridge.journals.ports.backend import ReaderOptions

__all__ = ["LogSilence", "is_readable", "silence_of", "silent_log"]

FIRST_LIMIT_S = 20.0
UNREADY_S = 5.0
"""After this much silence the relay is not ready."""

_Awaited = Literal["its log", "responses"]

_of_relays: Final[dict[tuple[tuple[str, str], int, _Awaited], LogSilence]] = {}
"""By app and journal, and shard. They outlive the readers, which are replaced after a failure."""
_Selector = getattr(selectors, "PollSelector", selectors.DefaultSelector)
"""`select` fails for descriptors above 1,023, and `epoll` takes more system calls."""


class LogSilence:
    """How long a reader has waited for the server. Any thread may read `silent_s`."""

    def __init__(self, first_limit_s: float = math.inf) -> None:
        self._first_limit_s = self._limit_s = first_limit_s
        self._since_s = math.inf
        self._until_s = math.inf

    @property
    def limit_s(self) -> float:
        """The silence after which the connection is given up."""
        return min(self._limit_s, failures.RESPONSE_TIMEOUT_S)

    @property
    def silent_s(self) -> float:
        return max(0.0, min(time.monotonic(), self._until_s) - self._since_s)

    def begin(self) -> None:
        """Note that the reader waits for the server, or still does."""
        self._since_s, self._until_s = min(self._since_s, time.monotonic()), math.inf

    def suspend(self) -> None:
        """Note that nothing has arrived so far. The reader will not know more before it looks."""
        self._until_s = time.monotonic()

    def end(self) -> None:
        """Note that the server has sent something."""
        self._since_s = math.inf

    def give_up(self) -> None:
        """Note that the connection is closed."""
        if self.silent_s >= self.limit_s:
            self._limit_s = 2 * self.limit_s
        self.end()

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Enclose one request and its response."""
        self.begin()
        try:
            yield
        except BaseException:
            self.give_up()
            raise
        self.end()

    def caught_up(self) -> None:
        """Return to the first limit."""
        self._limit_s = self._first_limit_s


def silence_of(
    relay: tuple[str, str], options: ReaderOptions, awaited: _Awaited = "its log"
) -> LogSilence:
    """Return the object for a reader of (app, journal)."""
    if not options.writes_checkpoint:
        return LogSilence()
    return _of_relays.setdefault((relay, options.shard.number, awaited), LogSilence(FIRST_LIMIT_S))


def silent_log(relay: tuple[str, str]) -> UnavailableError | None:
    """Return an error while a shard of this process has waited for more than `UNREADY_S`."""
    for (of, shard, awaited), silence in list(_of_relays.items()):
        if of == relay and silence.silent_s > UNREADY_S:
            return failures.outage(
                f"journal {relay[1]}: the database has stopped sending {awaited} to shard {shard}",
                f"the relay replaces the connection after {silence.limit_s:g} s; check the "
                "server's load, and proxies in between",
            )
    return None


def is_readable(descriptor: int, timeout_s: float, wakeup: int | None = None) -> bool:
    """Wait for input; return False if the time is up, or if `wakeup` is readable."""
    with _Selector() as selector:
        selector.register(descriptor, selectors.EVENT_READ)
        if wakeup is not None:
            selector.register(wakeup, selectors.EVENT_READ)
        return [key.fd for key, _ in selector.select(timeout_s)] == [descriptor]
