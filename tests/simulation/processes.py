"""Processes that whoever runs them starts again when they end."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Generic, TypeVar

from bridge.errors import BridgeError, FencedError
from tests.simulation.scheduler import Fiber, Process

__all__ = ["ProcessSlots", "SimProcess"]


class SimProcess(Process):
    """One life of a process that does the product's work.

    Attributes:
        end: why it ended by itself.
        fiber: its main thread.
        stopped_at_ms: when it was asked to end.
    """

    fiber: Fiber

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.end: BridgeError | None = None
        self.stopped_at_ms: float | None = None

    @property
    def errors(self) -> Sequence[BaseException | None]:
        """Everything that has gone wrong and was not mended."""
        return [self.end]

    def stop(self, now_ms: float) -> None:
        """Like SIGTERM."""
        if self.stopped_at_ms is None:
            self.stopped_at_ms = now_ms
            self.finish()

    def finish(self) -> None:
        """Ask the product for a clean end."""
        raise NotImplementedError


L = TypeVar("L", bound=SimProcess)


class ProcessSlots(Generic[L]):
    """Keeps `number` processes of a kind alive.

    Args:
        start: begins a new life.
        rng: how long it takes until somebody does so.
    """

    def __init__(self, number: int, start: Callable[[], L], rng: Random) -> None:
        self._start = start
        self._rng = rng
        self.lives: list[L | None] = [None] * number
        self._start_at_ms = [4_000.0 * slot for slot in range(number)]

    def keep(self, now_ms: float, slots: int | None = None) -> None:
        """Start what is due; only in the first `slots` when it is to be quiet."""
        for slot, life in enumerate(self.lives[:slots]):
            if life is not None and not life.alive:
                pause_ms = self._rng.choice((10.0, 300.0, 3_000.0))
                if isinstance(life.end, FencedError):
                    # It gave way: somebody else is at work.
                    pause_ms = self._rng.uniform(2_000, 20_000)
                self._start_at_ms[slot], self.lives[slot] = now_ms + pause_ms, None
            elif life is None and now_ms >= self._start_at_ms[slot]:
                self.lives[slot] = self._start()

    def replace(self, old: L) -> None:
        """Begin a new life in the slot of one that lives on."""
        self.lives[self.lives.index(old)] = self._start()

    def alive(self) -> list[L]:
        """Those that live."""
        return [life for life in self.lives if life is not None and life.alive]
