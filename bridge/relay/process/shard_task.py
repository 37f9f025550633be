"""Runs a shard's driver on its own thread, and exposes its progress and result."""

from collections.abc import Sequence

from bridge.relay.shard.driver import RelayDriver
from bridge.relay.shard.observer import ShardReport
from bridge.relay.shard.runtime import Runtime

__all__ = ["ShardTask"]

_WAIT_MS = 1_000.0


class ShardTask:
    """A running shard; the constructor starts it.

    Attributes:
        ended: whether the task has ended.
        error: the exception that ended it; None after a clean stop.
    """

    def __init__(self, shard: int, driver: RelayDriver, runtime: Runtime) -> None:
        self.shard = shard
        self.ended = False
        self.error: BaseException | None = None
        self._driver = driver
        self._runtime = runtime
        self._task = runtime.spawn(f"bridge-shard-{shard}", self._run)

    def stop(self) -> None:
        """Request a clean stop; safe in a signal handler."""
        self._driver.stop()

    def join(self, stall_ms: float) -> None:
        """Wait for the task to end after `stop`, unless it makes no progress for `stall_ms`."""
        while not self._task.join(_WAIT_MS) and self.idle_ms <= stall_ms:
            pass

    @property
    def released(self) -> bool:
        """Whether its producer is closed, so that the next owner need not wait."""
        return self.ended or self._driver.released

    @property
    def report(self) -> ShardReport:
        return self._driver.report

    @property
    def rows(self) -> int:
        """The rows that it has published or parked."""
        return self._driver.sent_rows

    @property
    def published(self) -> bool:
        """Whether it has committed any row."""
        return self._driver.rows > 0

    @property
    def idle_ms(self) -> float:
        """The time since its last progress; an empty poll counts as progress."""
        return self._runtime.clock_ms() - self._driver.progress_ms

    @property
    def detached_ms(self) -> float:
        """How long the journal has been unreachable; 0 if it is reachable."""
        since_ms = self._driver.detached_at_ms
        return 0.0 if since_ms is None else self._runtime.clock_ms() - since_ms

    @property
    def topics(self) -> Sequence[str]:
        """Names of the tag topics used so far."""
        return self._driver.topics

    def _run(self) -> None:
        try:
            self._driver.run()
        except BaseException as e:  # noqa: BLE001 - re-raised by the instance
            self.error = e
        self.ended = True
