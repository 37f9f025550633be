"""Run the functions that handlers have deferred until the commit, and account for each of them.

Their events are never delivered again, so a stop must finish them or report them.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, suppress
from contextvars import ContextVar
from time import monotonic
from typing import Final, Self

from bridge import span_hooks
from bridge.errors import OperatorError
from bridge.logs import get_logger
from bridge.projections.handlers.causes import cause_of
from bridge.projections.handlers.threads import call_on_thread

__all__ = ["OnCommitBacklog", "worker_backlog"]

_log = get_logger("bridge.projection")

HUNG_S = 60.0
"""A stop gives up a function that has run for this long. The Helm chart allows a stop 70 s."""

_POLL_S: Final = 0.05
_LOG_EVERY_S: Final = 5.0
"""If the process is killed while it waits, its last line tells how many functions were left."""


class _Batch:
    """The functions of one transaction. A function leaves `left` when it has ended."""

    def __init__(self, functions: Iterable[Callable[[], object]]) -> None:
        self.left = deque(functions)
        self.progressed_s = monotonic()
        self.is_dropped = False

    def run(self, scope: Callable[[], AbstractContextManager[object]]) -> None:
        with scope(), span_hooks.traced():
            while self.left and not self.is_dropped:
                try:
                    self.left[0]()
                except BaseException as e:  # noqa: BLE001 - the other functions must still run
                    _log.error("on_commit_failed", error=cause_of(e))
                self.progressed_s = monotonic()
                self.left.popleft()


class OnCommitBacklog:
    """The functions that have not ended. As a context manager it calls `finish` at the end."""

    def __init__(self) -> None:
        self._batches: list[_Batch] = []
        self._lost = 0

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, failure: type[BaseException] | None, *_: object) -> None:
        try:
            await self.finish()
        except OperatorError:
            if failure is None:  # else the loss is logged, and must not hide the block's error
                raise

    async def run(
        self,
        functions: Iterable[Callable[[], object]],
        scope: Callable[[], AbstractContextManager[object]],
        wait_s: float | None,
    ) -> None:
        """Call functions in order on a thread, which goes on after `wait_s` or a cancellation.

        Args:
            scope: encloses them on that thread.
        """
        batch = _Batch(functions)
        self._batches = [*(batch for batch in self._batches if batch.left), batch]
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                await call_on_thread(batch.run, scope)
        if left := len(batch.left):
            _log.warning("on_commit_pending", number=left, error=f"not done after {wait_s} s")

    def lose(self, number: int) -> None:
        """Have `finish` report functions that will never be called."""
        self._lost += number

    async def finish(self) -> None:
        """Wait for all functions, except one that hangs and the later ones of its transaction.

        Raises:
            OperatorError: some were dropped. That is also logged, even if this is cancelled.
        """
        batches, self._batches = self._batches, []
        next_log_s = 0.0
        try:
            while any(
                batch.left and monotonic() < batch.progressed_s + HUNG_S for batch in batches
            ):
                if monotonic() >= next_log_s:
                    next_log_s = monotonic() + _LOG_EVERY_S
                    _log.warning(
                        "on_commit_pending", number=sum(len(batch.left) for batch in batches)
                    )
                await asyncio.sleep(_POLL_S)
        finally:
            for batch in batches:
                batch.is_dropped = True
            dropped, self._lost = self._lost + sum(len(batch.left) for batch in batches), 0
            if dropped:
                _log.error("on_commit_dropped", number=dropped)
        if dropped:
            raise OperatorError(
                f"the stop dropped {dropped} of the functions of transaction.on_commit: a function "
                f"did not return within {HUNG_S:g} s, or a commit was interrupted",
                "events that have committed are not delivered again, so make up for that work; "
                "give the functions time-outs",
                code="projection-handler",
            )


worker_backlog: ContextVar[OnCommitBacklog] = ContextVar("worker_backlog")
"""Set in a worker's task, because its store may stay open for others when the worker stops."""
