"""Runs a relay instance, and with ``relay.on_fatal: hold`` a new one after each fatal error."""

from collections.abc import Callable
from typing import Protocol

import structlog

from bridge.config import Config
from bridge.core.model.backoff import Backoff
from bridge.errors import BridgeError, needs_operator
from bridge.relay.factory import process_name
from bridge.relay.shard.observer import InstanceReport
from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["Instance", "RelaySupervisor"]

_log = structlog.get_logger("bridge.relay")

_OUTAGE_RETRY = Backoff(500, 5_000)


class Instance(Protocol):
    """See :class:`bridge.relay.process.instance.RelayInstance`."""

    report: InstanceReport
    heartbeat_ms: float

    def run(self) -> None:
        """Relay until stopped; raises BridgeError."""

    def stop(self) -> None:
        """Request a clean stop."""


class RelaySupervisor:
    """Decides what a fatal error does to the process.

    A failed instance has left its group, so a held process keeps no shard from a healthy one.

    Args:
        reload: reads the configuration again. Only its section ``kafka`` is taken, so that a
            corrected or rotated secret takes effect at the next try.

    Attributes:
        owner: the current instance's name in cursors and in the group.
        held: the error that ended the previous instance; None before the first.
    """

    def __init__(
        self, config: Config, journal: str, reload: Callable[[], Config], runtime: Runtime
    ) -> None:
        self.config = config
        self.journal = journal
        self.owner = process_name()
        self._reload = reload
        self._runtime = runtime
        self._wake: Inbox[tuple[()]] = runtime.inbox()
        self._instance: Instance | None = None
        self._due_ms = runtime.clock_ms()
        self.held: BridgeError | None = None
        self.stopping = False

    @property
    def report(self) -> InstanceReport | None:
        """The state of the current instance; None between two."""
        instance = self._instance
        return None if instance is None else instance.report

    @property
    def silent_ms(self) -> float:
        """How long the main thread has given no sign of life; a planned pause does not count."""
        instance = self._instance
        last_ms = self._due_ms if instance is None else instance.heartbeat_ms
        return max(0.0, self._runtime.clock_ms() - last_ms)

    def stop(self) -> None:
        """Request a clean stop; safe in a signal handler."""
        self.stopping = True
        self._wake.put(())
        if (instance := self._instance) is not None:
            instance.stop()

    def run(self, create: Callable[[Config, str], Instance]) -> None:
        """Relay until stopped.

        Args:
            create: returns a new instance for a configuration and an owner.

        Raises:
            BridgeError: a fatal error that is not held.
        """
        tries, settings = 0, self.config.relay
        while not self.stopping:
            try:
                return self._run_instance(create)
            except BridgeError as error:
                # Only exiting the process frees a stuck thread.
                if settings.on_fatal == "exit" or error.code in ("shard-stalled", "internal"):
                    raise
                self.held = error.detached()
            tries += 1
            human = needs_operator(self.held)
            pause_ms = settings.hold_retry_ms if human else _OUTAGE_RETRY.delay_ms(tries)
            self._due_ms, self._instance = self._runtime.clock_ms() + pause_ms, None
            if not self.stopping:
                _log.error(
                    "holding", code=self.held.code, error=self.held.what, hint=self.held.hint,
                    retry_in_s=pause_ms / 1000,
                )  # fmt: skip
                self._wake.get(pause_ms)
        return None

    def _run_instance(self, create: Callable[[Config, str], Instance]) -> None:
        if self.held is not None:
            self.config = self.config.model_copy(update={"kafka": self._reload().kafka})
            self.owner = process_name()  # a thread of the last instance may not have ended yet
        self._instance = instance = create(self.config, self.owner)
        if not self.stopping:
            instance.run()
