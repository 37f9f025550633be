"""Restart a failed worker, with back-off."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from bridge.core.model.backoff import Backoff
from bridge.errors import BridgeError
from bridge.logs import get_logger
from bridge.projections.running import ProjectionHealth
from bridge.projections.worker.blocked import BlockedError
from bridge.projections.worker.loop import Worker

__all__ = ["RestartingWorker"]

_log = get_logger("bridge.projection")

RESTART_PAUSE = Backoff(first_ms=1_000, max_ms=60_000)

_PROVEN_S = 60.0
"""A restarted worker counts as healthy once it has caught up, or has run for this long."""


class RestartingWorker:
    """Implements `Runnable` with one worker after the other.

    Args:
        name: the projection's.
    """

    def __init__(self, name: str, new_worker: Callable[[], Worker]) -> None:
        self._name = name
        self._new_worker = new_worker
        self._worker = new_worker()
        self._stopped = asyncio.Event()
        self._replaced = asyncio.Event()
        self._error: BridgeError | None = None
        self._failures = self._restarts = 0

    @property
    def health(self) -> ProjectionHealth:
        if self._error is None or self._stopped.is_set():
            return replace(self._worker.health, restarts=self._restarts)
        return ProjectionHealth("restarting", self._error, self._restarts)

    async def run(self) -> None:
        while not self._stopped.is_set():
            proving = asyncio.create_task(self._forget_error_when_proven())
            try:
                await self._worker.run()
                return
            except BridgeError as e:
                self._error, self._failures = e.detached(), self._failures + 1
            finally:
                proving.cancel()
            pause_s = RESTART_PAUSE.delay_ms(self._failures) / 1000
            said = {"code": self._error.code, "error": self._error.what, "pause_s": pause_s}
            _log.error("restarting", projection=self._name, **said)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stopped.wait(), pause_s)
                return
            self._worker, self._restarts = self._new_worker(), self._restarts + 1
            self._replaced.set()

    def stop(self) -> None:
        self._stopped.set()
        self._replaced.set()
        self._worker.stop()

    async def caught_up(self) -> bool:
        while not self._stopped.is_set():
            worker = self._worker
            try:
                if await worker.caught_up():
                    return True
            except BlockedError:
                raise
            except BridgeError:
                pass  # the worker reports it
            if worker is self._worker and not self._stopped.is_set():
                self._replaced.clear()
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._replaced.wait(), RESTART_PAUSE.first_ms / 1000)
        return False

    async def _forget_error_when_proven(self) -> None:
        if self._error is not None:
            with suppress(TimeoutError, BlockedError):  # the worker's own health names the event
                await asyncio.wait_for(self.caught_up(), _PROVEN_S)
            self._error, self._failures = None, 0
