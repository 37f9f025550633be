"""Run the purgers, each on its own thread, while their process runs shard 0."""

from abc import ABC, abstractmethod
from collections.abc import Sequence

from bridge.errors import BridgeError, UnavailableError
from bridge.logs.rate_limit import LogRateLimiter
from bridge.relay.shard.ports import Purger
from bridge.relay.shard.runtime import Inbox, Runtime, Task

__all__ = ["PurgerThread", "Purgers"]

_QUIET_S = 600.0
"""How long a purger does not repeat a warning."""

_CLOSE_WAIT_MS = 1_000.0
"""How long `close` waits for a running purge; the server rolls back the rest."""


class PurgerThread(ABC):
    """Implements :class:`bridge.relay.shard.ports.Purger`, except for `finish`."""

    def __init__(self, name: str, runtime: Runtime) -> None:
        self._name = name
        self._runtime = runtime
        self._wake: Inbox[tuple[()]] = runtime.inbox()
        self._task: Task | None = None
        self._leads = False
        self._stopping = False
        self._log_limiter = LogRateLimiter(_QUIET_S)

    def lead(self, leads: bool) -> None:
        changed, self._leads = leads != self._leads, leads
        if leads and self._task is None:
            self._task = self._runtime.spawn(self._name, self._run)
        elif changed:
            self._wake.put(())

    def stop(self) -> None:
        self._stopping = True
        self._wake.put(())

    def close(self) -> None:
        self.stop()
        if self._task is not None:
            self._task.join(_CLOSE_WAIT_MS)

    def _should_warn(self, error: BridgeError, *, is_retry: bool) -> bool:
        """Stay silent about a first failure that the next round may cure, such as a deadlock."""
        persists = is_retry or not isinstance(error, UnavailableError)
        return persists and self._log_limiter.due(error.hint)

    @abstractmethod
    def _run(self) -> None:
        """Work until `_stopping`; `_wake` signals each change of that and of `_leads`."""


class Purgers:
    """A `Purger` that passes each call on."""

    def __init__(self, purgers: Sequence[Purger]) -> None:
        self._purgers = purgers

    def lead(self, leads: bool, /) -> None:
        for purger in self._purgers:
            purger.lead(leads)

    def finish(self) -> None:
        for purger in self._purgers:
            purger.finish()

    def stop(self) -> None:
        for purger in self._purgers:
            purger.stop()

    def close(self) -> None:
        for purger in self._purgers:
            purger.close()
