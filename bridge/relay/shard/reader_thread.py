"""The reader thread: performs one effect at a time, and stops within a time limit."""

from collections.abc import Callable
from contextvars import copy_context
from functools import partial

from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["ReaderThread"]


STOP_TIMEOUT_MS = 3_000.0
"""How long to wait for a running effect to end, before and again after interrupting it."""

_IDLE_MS = 60_000.0
"""The time-out of one wait for an effect; the wait is simply repeated."""


class ReaderThread[E, O]:
    """Performs effects on its own thread, so that a silent database cannot block shutdown.

    Args:
        perform: performs one effect.
        deliver: receives an effect and its outcome, or the exception that it raised.
        interrupt: makes a running effect fail soon.

    Attributes:
        running: the current effect and its start time on the runtime's clock.
    """

    def __init__(
        self,
        runtime: Runtime,
        perform: Callable[[E], O],
        deliver: Callable[[E, O | BaseException], None],
        interrupt: Callable[[], None],
    ) -> None:
        self.running: tuple[E, float] | None = None
        self._clock_ms = runtime.clock_ms
        self._perform = perform
        self._deliver = deliver
        self._interrupt = interrupt
        self._effects: Inbox[tuple[E] | tuple[()]] = runtime.inbox()
        self._ending = False
        # The context has the shard's recorder for `report_loss`.
        self._task = runtime.spawn("bridge-journal", partial(copy_context().run, self._run))

    def submit(self, effect: E) -> None:
        """Queue an effect."""
        self._effects.put((effect,))

    def end(self) -> bool:
        """Stop, and return whether the thread has ended, so that its resources can be closed."""
        self._ending = True
        self._effects.put(())
        if self._task.join(STOP_TIMEOUT_MS):
            return True
        self._interrupt()
        return self._task.join(STOP_TIMEOUT_MS)

    def _run(self) -> None:
        while not self._ending:
            for effect in self._effects.get(_IDLE_MS) or ():
                if self._ending:
                    return
                self._perform_one(effect)

    def _perform_one(self, effect: E) -> None:
        outcome: O | BaseException
        self.running = (effect, self._clock_ms())
        try:
            outcome = self._perform(effect)
        except BaseException as e:  # noqa: BLE001 - re-raised by the driver
            outcome = e
        self.running = None
        self._deliver(effect, outcome)
