"""One poll for all callers that wait on a store in one event loop."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass
from typing import Final

from bridge import span_hooks
from bridge.core.model.backoff import Backoff
from bridge.errors import UnavailableError

__all__ = ["Poll", "SharedPoll", "Waiter"]

_PAUSE: Final = Backoff(first_ms=5, max_ms=100)

_MS_PER_WAITER, _LONGEST_MS = 0.5, 250.0
"""A poll costs CPU for each entity, which a worker in this process needs most in a burst."""

_POLL_LIMIT_S: Final = 30.0
"""A poll on a silent connection is given up, or it would hang all later callers too."""


@dataclass(eq=False, slots=True)
class Waiter:
    """One call of `wait_for`.

    Attributes:
        wanted: a sequence number, or the id of an outbox table's row.
        row: the key of that row's entry.
        outage: the error of the last poll.
        remark: what the last poll adds to the message of a time-out.
    """

    projection: str
    entity: bytes
    wanted: int | str
    row: bytes
    tags: tuple[str, ...]
    source: str | None
    outage: UnavailableError | None = None
    remark: str = ""


type Poll = Callable[[Sequence[Waiter]], Awaitable[list[Waiter]]]
"""Returns the waiters whose events are applied."""


class SharedPoll:
    """Polls while it has waiters, inside the context that `connect` returns."""

    def __init__(self, connect: Callable[[], AbstractAsyncContextManager[Poll]]) -> None:
        self._connect = connect
        self._waiters: dict[Waiter, asyncio.Future[None]] = {}
        self._joined = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    async def wait(self, waiter: Waiter) -> None:
        """Return once the event is applied. Raises a poll's errors, except outages."""
        self._waiters[waiter] = applied = asyncio.get_running_loop().create_future()
        self._joined.set()
        with span_hooks.untraced():  # a task keeps the context that it was created in
            task = self._task = self._task or asyncio.create_task(self._run())
        try:
            await applied
        finally:
            del self._waiters[waiter]
            if not self._waiters:
                self._task = None
                task.cancel()
                await asyncio.wait({task})

    async def _run(self) -> None:
        while self._task is asyncio.current_task():  # closing may replace a cancellation
            try:
                async with self._connect() as poll:
                    await self._keep_polling(poll)
            except UnavailableError as e:
                for waiter in self._waiters:
                    waiter.outage = e
            except Exception as e:  # noqa: BLE001 - the callers get it
                for applied in self._waiters.values():
                    if not applied.done():
                        applied.set_exception(e)
            await asyncio.sleep(_PAUSE.max_ms / 1000)

    async def _keep_polling(self, poll: Poll) -> None:
        polls = 0
        while self._task is asyncio.current_task():
            polls = 1 if self._joined.is_set() else polls + 1
            self._joined.clear()
            waiters = dict(self._waiters)
            with suppress(TimeoutError):
                async with asyncio.timeout(_POLL_LIMIT_S):
                    for waiter in await poll(list(waiters)):
                        if not waiters[waiter].done():
                            waiters[waiter].set_result(None)
            for waiter in waiters:
                waiter.outage = None
            # A new caller ends the pause early, but the more callers wait, the less so.
            least_ms = min(_PAUSE.first_ms + len(waiters) * _MS_PER_WAITER, _LONGEST_MS)
            await asyncio.sleep(least_ms / 1000)
            with suppress(TimeoutError):
                async with asyncio.timeout((_PAUSE.delay_ms(polls) - least_ms) / 1000):
                    await self._joined.wait()
