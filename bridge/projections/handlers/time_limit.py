"""Limit the time of each of a task's calls of a handler."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Final, Self

from bridge.projections.handlers.off_loop import is_off_loop
from bridge.projections.stores.base import HandlerMisuseError
from bridge.records.inbound import Event

__all__ = ["NOT_GIVEN", "CallTimer", "HandlerTimeoutError", "slow_s"]

_SLOW_S: Final = 30.0


class _NotGiven(float):
    """Is no limit, but unlike None it has slow calls reported."""


NOT_GIVEN: Final[float] = _NotGiven(math.inf)
"""The default of `timeout_s`."""


class HandlerTimeoutError(HandlerMisuseError, TimeoutError):
    """A call of the handler has run out of time. Its context shows where it hung."""


def slow_s(timeout_s: float | None) -> float:
    """Return after how long a call of the handler makes the projection unready."""
    return _SLOW_S if isinstance(timeout_s, _NotGiven) else (timeout_s or math.inf) / 10


class CallTimer:
    """Watches the calls in a block with one timer, because one for each would cost much CPU.

    `begin` and `end` may be called on another thread while the task waits for it. The task must
    then call `end` too, which takes back its cancellation.

    Args:
        on_slow: gets the event of a call that has run for `slow_s`.
        until_ended: returns the reason once the calls' transaction is gone. The call then fails.

    Attributes:
        event: the first event of the call that is running.
    """

    def __init__(
        self,
        timeout_s: float | None,
        on_slow: Callable[[Event], None],
        until_ended: Callable[[], Awaitable[str]] | None = None,
    ) -> None:
        self.event: Event | None = None
        self._timeout_s = timeout_s
        self._on_slow = on_slow
        self._loop = asyncio.get_running_loop()
        self._task = asyncio.current_task()
        self._timer: asyncio.TimerHandle | None = None
        self._calls = self._slow_call = 0
        self._began_s = 0.0
        self._is_calling = False
        self._why_cancelled = ""
        self._ending = asyncio.create_task(self._cancel_after(until_ended)) if until_ended else None

    def __enter__(self) -> Self:
        if self._timeout_s is not None:
            self._timer = self._loop.call_later(slow_s(self._timeout_s), self._check)
        return self

    def __exit__(self, *_: object) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._ending is not None:
            self._ending.cancel()

    def begin(self, event: Event | None) -> None:
        """Start the clock of a call."""
        self._began_s, self._calls = self._loop.time(), self._calls + 1
        self.event, self._is_calling = event, True

    def end(self, *, failed: bool) -> None:
        """Stop the clock. Raises HandlerTimeoutError if the call has failed by running out."""
        self.event, self._is_calling = None, False
        if not (why := self._why_cancelled):
            return
        if is_off_loop():
            raise HandlerTimeoutError(why)
        self._why_cancelled = ""
        if self._task is not None and self._task.uncancel() == 0 and failed:
            raise HandlerTimeoutError(why)

    async def _cancel_after(self, until_ended: Callable[[], Awaitable[str]]) -> None:
        self._cancel(await until_ended())

    def _cancel(self, why: str) -> None:
        if self._is_calling and not self._why_cancelled and self._task is not None:
            self._why_cancelled = why
            self._task.cancel()

    def _check(self) -> None:
        """Report or cancel the present call if that is due, and set the timer again."""
        timeout_s, slow_after_s = self._timeout_s or math.inf, slow_s(self._timeout_s)
        event, call, began_s, now_s = self.event, self._calls, self._began_s, self._loop.time()
        next_s = now_s + slow_after_s  # no later call can be slow before that
        if event is not None and now_s < began_s + slow_after_s:
            next_s = began_s + slow_after_s
        elif event is not None:
            if self._slow_call != call:
                self._slow_call = call
                self._on_slow(event)
            if now_s < began_s + timeout_s:
                next_s = min(next_s, began_s + timeout_s)
            else:
                self._cancel(
                    f"the handler did not return within {timeout_s:g} s; shorten it, or "
                    "raise timeout_s"
                )
        self._timer = self._loop.call_at(next_s, self._check)
