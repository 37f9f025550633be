"""The request to end, by SIGTERM or SIGINT."""

import signal
from collections.abc import Callable
from types import FrameType

from bridge.kafka.client.deadline import shorten_waits

__all__ = ["DeferredInterrupt", "StopRequest"]


class StopRequest:
    """The request to end, which may come before there is anything to be ended.

    Attributes:
        asked: it has come.
    """

    def __init__(self) -> None:
        self.asked = False
        self._then: Callable[[], None] | None = None

    def listen(self) -> None:
        """Take the signals from now on; called before anything that takes time."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self)

    def __call__(self, _signal: int, _frame: FrameType | None) -> None:
        self.asked = True
        shorten_waits()
        if self._then is not None:
            self._then()

    def on_stop(self, then: Callable[[], None]) -> None:
        """Call `then` at the request, or now if it was made already."""
        self._then = then
        if self.asked:
            then()


class DeferredInterrupt:
    """Takes the signals from now on, and raises KeyboardInterrupt where the caller can bear it.

    Raised by the signal itself it would strike between any two steps: after a thread was started
    and before its end was arranged, or in a finalizer, which swallows it. A second signal does
    strike at once, for whoever does not want to wait.
    """

    def __init__(self) -> None:
        self._asked = False
        request = StopRequest()
        request.on_stop(self._note)
        request.listen()

    def check(self) -> None:
        """Raise KeyboardInterrupt if a signal has come."""
        if self._asked:
            raise KeyboardInterrupt

    def _note(self) -> None:
        self.check()
        self._asked = True
