"""The task of the journal lane: one effect at a time, and an end in bounded time."""

from collections.abc import Callable
from typing import Generic, TypeVar

from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["ReaderThread"]

E = TypeVar("E")
O = TypeVar("O")  # noqa: E741 - outcome

STOP_TIMEOUT_MS = 3_000.0
"""How long a running effect may take to end by itself, and again once it was interrupted."""

_IDLE_MS = 60_000.0
"""One wait for an effect; the next one follows at once."""


class ReaderThread(Generic[E, O]):
    """Performs effects beside its maker: a database that never answers must not keep the process.

    Args:
        runtime: runs the task.
        perform: carries out one effect.
        deliver: takes an effect and its outcome, or the exception that it raised.
        interrupt: makes a running effect fail soon.

    Attributes:
        running: the effect that is being performed, and since when on the runtime's clock.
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
        self._task = runtime.spawn("bridge-journal", self._run)

    def submit(self, effect: E) -> None:
        """Perform `effect` after those that wait."""
        self._effects.put((effect,))

    def end(self) -> bool:
        """Perform nothing more; True when the task has ended and its resources may be closed."""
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
        except BaseException as e:  # noqa: BLE001 - raised again by whoever takes it
            outcome = e
        self.running = None
        self._deliver(effect, outcome)
