"""Run a projection's worker as a background task."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from contextvars import Context, copy_context
from dataclasses import dataclass
from typing import Literal, Protocol

from bridge.errors import BridgeError, OperatorError
from bridge.projections.handlers.on_commit import OnCommitBacklog, worker_backlog

__all__ = ["ProjectionHealth", "Runnable", "Running", "first_of", "run_in_background"]

_LAST_BATCH_S = 15.0
"""How long shutdown waits for the batch in flight before it is cancelled and rolled back."""


@dataclass(frozen=True, slots=True)
class ProjectionHealth:
    """The state of a running projection, for an application's own probes.

    Attributes:
        state: ``unavailable`` while it retries a server or a failing event, its handler hangs or
            its workers use different databases, and ``restarting`` from a failure until a later
            worker has caught up or has run for a minute.
        error: the cause of these two states.
        restarts: how often it has been restarted.
    """

    state: Literal["starting", "running", "unavailable", "restarting", "stopped"]
    error: BridgeError | None = None
    restarts: int = 0

    @property
    def ready(self) -> bool:
        """Whether it applies events as they come."""
        return self.state == "running"


class Runnable(Protocol):
    """The part of a worker that `run_in_background` uses."""

    @property
    def health(self) -> ProjectionHealth:
        """The current state."""

    async def run(self) -> None:
        """Work until asked to stop."""

    def stop(self) -> None:
        """Request a clean shutdown."""

    async def caught_up(self) -> bool:
        """Wait until all events committed before this call are applied; False if stopped first."""


class Running:
    """A handle on a running projection."""

    def __init__(self, worker: Runnable, task: asyncio.Task[None]) -> None:
        self._worker = worker
        self._task = task

    @property
    def health(self) -> ProjectionHealth:
        """The current state, from memory."""
        return self._worker.health

    def stop(self) -> None:
        """Request a clean shutdown."""
        self._worker.stop()

    async def ended(self) -> None:
        """Wait until the projection has stopped. Raises the error that stopped it, if any."""
        await asyncio.shield(self._task)

    async def until_caught_up(self) -> None:
        """Wait until all events committed before this call are applied.

        Also returns if the projection is stopped first, and raises its error if it fails.

        Raises:
            OperatorError: one of the events has used up its attempts, in any worker, and has failed
                during this call. The projection goes on trying it.
        """
        waiting = asyncio.create_task(self._worker.caught_up())
        try:
            await asyncio.wait({waiting, self._task}, return_when=asyncio.FIRST_COMPLETED)
            if not waiting.done() or not waiting.result():
                await self.ended()
        finally:
            waiting.cancel()
            await asyncio.wait({waiting})


@asynccontextmanager
async def run_in_background(worker: Runnable) -> AsyncIterator[Running]:
    """Run a worker as a task. If it fails, cancel the block and raise its error.

    Raises:
        OperatorError: at the end, if functions of `on_commit` were dropped.
    """
    backlog, context = OnCommitBacklog(), copy_context()
    context.run(worker_backlog.set, backlog)
    async with backlog, _as_task(worker, context) as running:
        yield running


@asynccontextmanager
async def _as_task(worker: Runnable, context: Context) -> AsyncIterator[Running]:
    block = asyncio.current_task()
    if block is None:
        raise RuntimeError("a projection runs inside a task")
    task = asyncio.create_task(worker.run(), name="bridge-projection", context=context)
    inside, interrupted = True, False

    def interrupt(ended: asyncio.Task[None]) -> None:
        nonlocal interrupted
        if inside and (ended.cancelled() or ended.exception() is not None):
            interrupted = True
            block.cancel()

    task.add_done_callback(interrupt)
    try:
        yield Running(worker, task)
        # Deliver a failure that coincides with the end of the block.
        await asyncio.sleep(0)
    except asyncio.CancelledError:
        if not interrupted or block.uncancel() > 0:
            raise
    finally:
        inside = False
        worker.stop()
        _, unfinished = await asyncio.wait({task}, timeout=_LAST_BATCH_S)
        if unfinished:
            task.cancel()
            await asyncio.wait({task})
    if not task.cancelled():
        task.result()
    elif not unfinished:
        raise OperatorError(
            "the task of the projection was cancelled, by its handler or by other code",
            "the batch in flight was rolled back; use `stop`, or leave the block, to end it",
            code="projection-handler",
        )


async def first_of(*waits: Coroutine[None, None, object]) -> None:
    """Wait until the first coroutine returns or raises, and cancel the others."""
    tasks = [asyncio.create_task(wait) for wait in waits]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
