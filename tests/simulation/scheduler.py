"""A deterministic scheduler: fibers instead of threads, and a simulated clock."""

from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush
from random import Random
from typing import Any

from greenlet import getcurrent, greenlet

__all__ = ["Fiber", "Process", "ProcessGoneError", "Scheduler", "SimRuntime"]

WALL_MS = 1_700_000_000_000


class ProcessGoneError(BaseException):
    """The process was killed: nothing more of it may run, no handler, no clean-up."""


class Process:
    """Fibers that live and die together.

    Attributes:
        frozen_until_ms: it is not scheduled before this time.
        cut_off_until_ms: it reaches no broker before this time.
        wall_offset_ms: the error of its wall clock.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.alive = True
        self.frozen_until_ms = self.cut_off_until_ms = 0.0
        self.wall_offset_ms = 0
        self.fibers: list[Fiber] = []


class Fiber:
    """One thread of a process."""

    def __init__(self, process: Process, run: Callable[[], None], hub: greenlet) -> None:
        self.process = process
        self.turn = 0
        self.done = False
        self.waiting: list[Fiber] = []
        self._run = run
        self.failure: BaseException | None = None
        # Whichever fiber creates it, it returns to the scheduler when it ends.
        self.greenlet = greenlet(self._main, hub)

    def _main(self) -> None:
        try:
            self._run()
        except ProcessGoneError:
            pass
        except BaseException as e:  # noqa: BLE001 - the world looks at it
            self.failure = e
        self.done = True


class Scheduler:
    """Resumes one fiber at a time; the clock moves only when none can run now.

    Args:
        rng: decides between fibers that could run at the same time.
        on_time: told how many ms have passed.
    """

    def __init__(self, rng: Random, on_time: Callable[[float], None]) -> None:
        self.now_ms = 0.0
        self._random = rng.random
        self._on_time = on_time
        self._queue: list[tuple[float, float, int, Fiber, int]] = []
        self._count = 0
        self._processes: dict[Process, None] = {}
        self._hub = getcurrent()
        self._current: Fiber | None = None

    def spawn(self, process: Process, run: Callable[[], None]) -> Fiber:
        """A fiber that will run soon."""
        fiber = Fiber(process, run, self._hub)
        self._processes[process] = None
        process.fibers.append(fiber)
        self.wake(fiber)
        return fiber

    def wake(self, fiber: Fiber, at_ms: float | None = None) -> None:
        """Schedule a fiber to resume; of several wake-ups the earliest counts."""
        self._count += 1
        at_ms = self.now_ms if at_ms is None else at_ms
        heappush(self._queue, (at_ms, self._random(), self._count, fiber, fiber.turn))

    def sleep(self, ms: float) -> None:
        """Suspend the current fiber for `ms`, and let others run."""
        fiber = self.current
        if not fiber.process.alive:
            raise ProcessGoneError
        self.wake(fiber, self.now_ms + max(0.0, ms))
        self._hub.switch()
        if not fiber.process.alive:
            raise ProcessGoneError

    @property
    def current(self) -> Fiber:
        """The fiber that runs."""
        if self._current is None:
            raise RuntimeError("no fiber runs")
        return self._current

    def step(self) -> Fiber | None:
        """Let one fiber run up to its next switch point; None when nothing will ever run."""
        while self._queue:
            at_ms, _, _, fiber, turn = heappop(self._queue)
            if fiber.done or turn != fiber.turn:
                continue
            frozen_ms = fiber.process.frozen_until_ms
            if frozen_ms > max(self.now_ms, at_ms):
                self.wake(fiber, frozen_ms)
                continue
            if at_ms > self.now_ms:
                passed, self.now_ms = at_ms - self.now_ms, at_ms
                self._on_time(passed)
            fiber.turn += 1
            self._resume(fiber)
            return fiber
        return None

    def kill(self, process: Process) -> None:
        """Kill a process like ``kill -9``: its fibers end without any clean-up."""
        process.alive = False
        for fiber in process.fibers:
            if not fiber.done and fiber.greenlet:
                self._current = fiber
                fiber.greenlet.throw(ProcessGoneError)
            fiber.done = True
        self._current = None

    def close(self) -> None:
        """Kill every process."""
        for process in self._processes:
            self.kill(process)

    def _resume(self, fiber: Fiber) -> None:
        self._current = fiber
        fiber.greenlet.switch()
        self._current = None
        if fiber.done:
            for other in fiber.waiting:
                self.wake(other)


class SimRuntime:
    """Time, waiting and threads of one process; see :class:`bridge.relay.shard.runtime.Runtime`."""

    def __init__(self, scheduler: Scheduler, process: Process) -> None:
        self._scheduler = scheduler
        self._process = process

    def clock_ms(self) -> float:
        return self._scheduler.now_ms

    def wall_ms(self) -> int:
        return WALL_MS + int(self._scheduler.now_ms) + self._process.wall_offset_ms

    def pause(self, ms: float) -> None:
        self._scheduler.sleep(ms)

    def inbox(self) -> _SimInbox:
        return _SimInbox(self._scheduler)

    def spawn(self, name: str, run: Callable[[], None]) -> _SimTask:  # noqa: ARG002
        return _SimTask(self._scheduler, self._scheduler.spawn(self._process, run))


class _SimInbox:
    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._items: deque[Any] = deque()
        self._waiter: Fiber | None = None

    def put(self, item: Any) -> None:
        self._items.append(item)
        if self._waiter is not None:
            self._scheduler.wake(self._waiter)

    def get(self, wait_ms: float) -> Any:
        if not self._items and wait_ms > 0:
            self._waiter = self._scheduler.current
            self._scheduler.sleep(wait_ms)
            self._waiter = None
        return self._items.popleft() if self._items else None


class _SimTask:
    def __init__(self, scheduler: Scheduler, fiber: Fiber) -> None:
        self._scheduler = scheduler
        self._fiber = fiber

    def join(self, wait_ms: float) -> bool:
        if not self._fiber.done:
            self._fiber.waiting.append(self._scheduler.current)
            self._scheduler.sleep(wait_ms)
        return self._fiber.done
