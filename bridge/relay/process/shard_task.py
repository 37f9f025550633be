"""A shard's relay on a task of its own: how far it is, and how it ended."""

from collections.abc import Sequence

from bridge.relay.shard.driver import RelayDriver
from bridge.relay.shard.observer import ShardReport
from bridge.relay.shard.runtime import Runtime

__all__ = ["ShardTask"]

_WAIT_MS = 1_000.0


class ShardTask:
    """Starts with its making.

    Attributes:
        shard: which one.
        ended: whether the task has ended.
        error: what ended it, None for a clean end.
    """

    def __init__(self, shard: int, driver: RelayDriver, runtime: Runtime) -> None:
        self.shard = shard
        self.ended = False
        self.error: BaseException | None = None
        self._driver = driver
        self._runtime = runtime
        self._task = runtime.spawn(f"bridge-shard-{shard}", self._run)

    def stop(self) -> None:
        """Ask for a clean end; safe in a signal handler."""
        self._driver.stop()

    def join(self, stall_ms: float) -> None:
        """Wait for the end of a relay that was told to stop, unless it is idle for this long."""
        while not self._task.join(_WAIT_MS) and self.idle_ms <= stall_ms:
            pass

    @property
    def released(self) -> bool:
        """Whether its producer is gone: whoever comes next waits for nothing."""
        return self.ended or self._driver.released

    @property
    def report(self) -> ShardReport:
        """Its state."""
        return self._driver.report

    @property
    def published(self) -> bool:
        """Whether it has committed any row."""
        return self._driver.rows > 0

    @property
    def idle_ms(self) -> float:
        """How long ago it got something done, if only a look at the journal."""
        return self._runtime.clock_ms() - self._driver.progress_ms

    @property
    def detached_ms(self) -> float:
        """For how long it has not been able to reach the journal; 0: it is."""
        since_ms = self._driver.detached_at_ms
        return 0.0 if since_ms is None else self._runtime.clock_ms() - since_ms

    @property
    def topics(self) -> Sequence[str]:
        """Names of the tag topics used so far."""
        return self._driver.topics

    def _run(self) -> None:
        try:
            self._driver.run()
        except BaseException as e:  # noqa: BLE001 - raised again by whoever looks after it
            self.error = e
        self.ended = True
