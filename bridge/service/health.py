"""The state of a process, as probes, metrics, logs and the status page report it."""

import threading
from dataclasses import dataclass
from typing import Any, Literal, Protocol

from prometheus_client import CollectorRegistry

from bridge.errors import BridgeError, ErrorCode, needs_operator
from bridge.logs import get_logger
from bridge.service.public_errors import error_json

__all__ = ["Health", "HealthLog", "Monitor", "ProcessState"]

_log = get_logger("bridge.service")

ProcessState = Literal[
    "starting",
    "leading",
    "standby",
    "paused",
    "running",
    "unavailable",
    "needs_operator",
    "stopping",
]


@dataclass(frozen=True, slots=True)
class Health:
    """A state, and the error that causes it if there is one."""

    state: ProcessState
    error: BridgeError | None = None

    @classmethod
    def failing(cls, error: BridgeError) -> Health:
        """Return the health of a process that has this error."""
        return cls("needs_operator" if needs_operator(error) else "unavailable", error)

    @property
    def ready(self) -> bool:
        """Whether the process works, or could take over the work at once."""
        return self.state in ("leading", "standby", "paused", "running")

    @property
    def code(self) -> ErrorCode | None:
        """The code of the error."""
        return None if self.error is None else self.error.code

    def as_json(self) -> dict[str, Any]:
        """Return the keys that the status of every process has."""
        return {"state": self.state, "ready": self.ready, "error": error_json(self.error)}


class Monitor(Protocol):
    """The view of a relay or projection process that the service port serves.

    Every method returns from memory, on the port's thread: a request never waits for a server.
    """

    registry: CollectorRegistry

    def stuck(self) -> str | None:
        """Return why the process needs a restart, or None while it is alive."""

    def health(self) -> Health:
        """Return the current state."""

    def status(self) -> dict[str, Any]:
        """Return the document of ``/api/v1/status``; its ``kind`` names the page's template."""


class HealthLog:
    """Writes one log line for each change of state or of its cause."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._last: tuple[ProcessState, ErrorCode | None] = ("starting", None)

    def note(self, health: Health) -> Health:
        """Log `health` if it is new, and return it."""
        with self._lock:
            before, self._last = self._last, (health.state, health.code)
            if before == self._last:
                return health
            log = _log.bind(state=health.state, previous=before[0], ready=health.ready)
            if health.error is None:
                log.info("state_changed")
            else:
                log.warning("state_changed", code=health.code, error=health.error.what)
        return health
