"""Runs a relay instance, and a new one after a pause, a re-anchoring or a held error."""

from collections.abc import Callable
from contextlib import closing, suppress
from typing import Protocol

from bridge.config import Config
from bridge.core.model.backoff import Backoff
from bridge.envelope.pause_codec import Pause
from bridge.errors import BridgeError, ConfigError, OperatorError, PausedError, needs_operator
from bridge.logs import get_logger
from bridge.relay.factory import process_name, slot_holder
from bridge.relay.process.gate import RelayGate
from bridge.relay.shard.observer import InstanceReport
from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["Instance", "Reanchor", "RelaySupervisor"]

_log = get_logger("bridge.relay")

_OUTAGE_RETRY = Backoff(500, 5_000)
_RECHECK_MS = 10_000.0
"""How often a relay outside the group checks whether it could take over."""

Reanchor = Callable[[Config, BridgeError], None]
"""Handles the error by re-anchoring the journal, unless another relay does; raises BridgeError."""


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
        pause: the pause that this relay waits for, with all its shards stopped.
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
        self.pause: Pause | None = None
        self.stopping = False
        self._gate: RelayGate | None = None
        self._has_run = False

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

    def wake(self) -> None:
        """End the current wait, because its cause may have gone; safe in a signal handler."""
        self._wake.put(())

    def stop(self) -> None:
        """Request a clean stop; safe in a signal handler."""
        self.stopping = True
        self.wake()
        if self._gate is not None:
            self._gate.interrupt()
        if (instance := self._instance) is not None:
            instance.stop()

    def run(
        self,
        create: Callable[[Config, str], Instance],
        gate: RelayGate | None = None,
        reanchor: Reanchor | None = None,
    ) -> None:
        """Relay until stopped.

        Args:
            create: returns a new instance for a configuration and an owner.
            gate: the gate of those instances; its `on_change` must be `wake`.
            reanchor: runs after a change of the database; it needs `gate`.

        Raises:
            BridgeError: a fatal error that is not held.
        """
        self._gate, tries = gate, 0
        while not self.stopping:
            try:
                return self._run_instance(create, reanchor)
            except BridgeError as error:
                # Only exiting the process frees a stuck thread.
                if error.code in ("shard-stalled", "internal"):
                    raise
                paused = isinstance(error, PausedError) or self._current_pause() is not None
                if not paused and self._must_exit(error):
                    raise
                failure = error.detached()
            tries += 1
            if paused:
                self._wait_while_paused()
            else:
                self._hold(failure, tries)
        return None

    def _run_instance(
        self, create: Callable[[Config, str], Instance], reanchor: Reanchor | None
    ) -> None:
        while not self.stopping:
            if self._has_run:
                self._reload_kafka()
                self.owner = process_name()  # a thread of the last instance may not have ended yet
            self._has_run = True
            if (gate := self._gate) is not None:
                gate.reset(self.owner)
                while self._wake.get(0) is not None:  # the new instance sees these changes itself
                    pass
            self._instance = instance = create(self.config, self.owner)
            try:
                return None if self.stopping else instance.run()
            except OperatorError as error:
                if reanchor is None or gate is None or not _may_reanchor(gate, error):
                    raise
                failure = error.detached()
            self._reanchor(gate, reanchor, failure)
        return None

    def _reanchor(self, gate: RelayGate, reanchor: Reanchor, error: BridgeError) -> None:
        # Until it has succeeded, nothing shows that a relay which never worked has the right url.
        busy = None if gate.verified else PausedError(f"re-anchoring journal {self.journal}")

        def tick() -> None:
            self._due_ms, pause = self._runtime.clock_ms(), gate.pauses.pause
            self.held, self.pause = busy if pause else error, pause

        def work() -> None:
            try:
                reanchor(self.config, error)
            finally:
                gate.pauses.refresh()  # its own pause has ended

        self._due_ms, self._instance = self._runtime.clock_ms(), None
        try:
            gate.wait_for(work, tick)
            self.held = None
        finally:
            self.pause = None

    def _must_exit(self, error: BridgeError) -> bool:
        settings, gate = self.config.relay, self._gate
        if settings.on_fatal == "hold":
            return False
        if gate is None or gate.refusal is None:
            return True
        # A command has changed the cursors under this relay, or another relay is about to.
        awaits_reanchor = settings.on_database_change == "reanchor" and error.code in (
            "database-changed",
            "change-unfinished",
        )
        return not (gate.pauses.seen or awaits_reanchor)

    def _hold(self, error: BridgeError, tries: int) -> None:
        self.held, pause_ms = error, float(self.config.relay.hold_retry_ms)
        if not needs_operator(error):
            pause_ms = _OUTAGE_RETRY.delay_ms(tries)
        elif self._gate is not None and self._gate.refusal is not None:
            pause_ms = min(pause_ms, _RECHECK_MS)
        self._due_ms, self._instance = self._runtime.clock_ms() + pause_ms, None
        if not self.stopping:
            _log.error(
                "holding", code=error.code, error=error.what, hint=error.hint,
                retry_in_s=pause_ms / 1000,
            )  # fmt: skip
            self._wake.get(pause_ms)

    def _wait_while_paused(self) -> None:
        gate, pause = self._gate, self._current_pause()
        if gate is None or pause is None:
            return
        _log.warning("paused", by=pause.by, reason=pause.reason)
        self._due_ms, self._instance = self._runtime.clock_ms(), None
        if gate.verified:  # any other relay is not ready before its first check
            self.held, self.pause = None, pause
        with closing(slot_holder(self.config, self.journal, self._runtime)) as holder:
            while pause is not None and not self.stopping:
                self.held, self.pause = gate.problem_in_pause(), pause
                holder.lead(gate.verified)  # Patroni drops an inactive slot
                self._due_ms = self._runtime.clock_ms() + _RECHECK_MS
                self._wake.get(_RECHECK_MS)
                with suppress(ConfigError):  # the next instance reports it
                    self._reload_kafka()
                pause = self._current_pause()
        if not self.stopping:
            self.pause = None
            _log.info("resumed")

    def _current_pause(self) -> Pause | None:
        return None if self._gate is None else self._gate.pauses.pause

    def _reload_kafka(self) -> None:
        self.config = self.config.model_copy(update={"kafka": self._reload().kafka})


def _may_reanchor(gate: RelayGate, error: BridgeError) -> bool:
    """Only a shard's own finding starts a re-anchoring; a standby's url may be wrong."""
    own = error.code == "database-changed" and gate.refusal is None
    return gate.pauses.pause is None and (own or error.code == "change-unfinished")
