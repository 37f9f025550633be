"""Simulated processes, and a supervisor that restarts them."""

from collections.abc import Callable, Sequence
from random import Random

from bridge.errors import BridgeError, FencedError
from tests.simulation.scheduler import Fiber, Process

__all__ = ["ProcessSlots", "SimProcess"]


class SimProcess(Process):
    """One run of a relay or projection process.

    Attributes:
        end: the error that it exited with.
        fiber: its main thread.
        stopped_at_ms: when a stop was requested.
    """

    fiber: Fiber

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.end: BridgeError | None = None
        self.stopped_at_ms: float | None = None

    @property
    def errors(self) -> Sequence[BaseException | None]:
        """The errors that have not been resolved."""
        return [self.end]

    def stop(self, now_ms: float) -> None:
        """Like SIGTERM."""
        if self.stopped_at_ms is None:
            self.stopped_at_ms = now_ms
            self.finish()

    def finish(self) -> None:
        """Request a clean stop from the product."""
        raise NotImplementedError


class ProcessSlots[L: SimProcess]:
    """Keeps `number` processes of a kind alive.

    Args:
        start: starts a new process.
        rng: decides the restart delays.
    """

    def __init__(self, number: int, start: Callable[[], L], rng: Random) -> None:
        self._start = start
        self._rng = rng
        self.processes: list[L | None] = [None] * number
        self._start_at_ms = [4_000.0 * slot for slot in range(number)]

    def keep(self, now_ms: float, slots: int | None = None) -> None:
        """Start the processes that are due, optionally only in the first `slots`."""
        for slot, process in enumerate(self.processes[:slots]):
            if process is not None and not process.alive:
                pause_ms = self._rng.choice((10.0, 300.0, 3_000.0))
                if isinstance(process.end, FencedError):
                    # It was fenced, so another relay is running.
                    pause_ms = self._rng.uniform(2_000, 20_000)
                self._start_at_ms[slot], self.processes[slot] = now_ms + pause_ms, None
            elif process is None and now_ms >= self._start_at_ms[slot]:
                self.processes[slot] = self._start()

    def replace(self, old: L) -> None:
        """Start a new process in the slot of one that keeps running."""
        self.processes[self.processes.index(old)] = self._start()

    def alive(self) -> list[L]:
        """Return the running processes."""
        return [process for process in self.processes if process is not None and process.alive]
