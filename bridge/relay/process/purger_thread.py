"""The thread of a purger, which works while its process runs shard 0."""

from abc import ABC, abstractmethod

from bridge.relay.shard.runtime import Inbox, Runtime, Task

__all__ = ["QUIET_S", "PurgerThread"]

QUIET_S = 600.0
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

    @abstractmethod
    def _run(self) -> None:
        """Work until `_stopping`; `_wake` signals each change of that and of `_leads`."""
