"""Runs a relay instance, and new ones after pauses, re-anchoring, errors and cut-off brokers."""

from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from typing import Protocol

from bridge.config import Config
from bridge.config.problems import UrlFileError
from bridge.core.model.backoff import Backoff
from bridge.drivers.failures import mark_reached
from bridge.errors import (
    BridgeError,
    ConfigError,
    OperatorError,
    PausedError,
    UnavailableError,
    needs_operator,
)
from bridge.kafka.admin.cut_off_brokers import BrokerSurvey, ClusterView
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.deadline import restore_waits, shorten_waits
from bridge.kafka.factory import kafka_settings
from bridge.logs import get_logger
from bridge.records.pause_codec import Pause
from bridge.relay.factory import process_name, slot_holder
from bridge.relay.hints import complete_hint
from bridge.relay.process.cut_off_watch import CutOffWatch
from bridge.relay.process.gate import RelayGate
from bridge.relay.process.instance import KAFKA_OUTAGES, Trouble
from bridge.relay.shard.observer import InstanceReport
from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["Reanchor", "RelaySupervisor"]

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

    @property
    def trouble(self) -> Trouble:
        """Whether the brokers may be keeping it from publishing."""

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
        config: while a broker is cut off, its bootstrap servers are the other brokers.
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
        self._has_run = self._has_restarted = False
        self._configured = config
        self._survey: BrokerSurvey | None = None
        self._view: ClusterView | None = None  # the cause of the last restart

    @property
    def report(self) -> InstanceReport | None:
        """The state of the current instance; None between two."""
        instance = self._instance
        if instance is None:
            return None
        outage = self._gate.outage if self._gate else None
        return instance.report if outage is None else replace(instance.report, error=outage)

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
                complete_hint(error, self.config, self.journal)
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
        restarted = False
        while not self.stopping:
            if self._has_run and not restarted:  # a file that is being edited must not end a relay
                self._reload_kafka()
            if self._has_run:
                self.owner = process_name()  # a thread of the last instance may not have ended yet
            self._has_run = True
            if (gate := self._gate) is not None:
                gate.reset(self.owner)
                while self._wake.get(0) is not None:  # the new instance sees these changes itself
                    pass
            self._instance = instance = create(self.config, self.owner)
            try:
                restarted = not self.stopping and self._is_restarted(instance)
            except OperatorError as error:
                if reanchor is None or gate is None or not _may_reanchor(gate, error):
                    raise
                failure, restarted = error.detached(), False
            else:
                if restarted:
                    continue
                return
            self._reanchor(gate, reanchor, failure)

    def _is_restarted(self, instance: Instance) -> bool:
        """Run the instance; return whether it was ended because of a broker that is cut off."""
        if (gate := self._gate) is None:
            instance.run()
            return False
        if self._survey is None:
            topic = cursor_topic_name(self.config.app, self.journal)
            self._survey = BrokerSurvey(kafka_settings(self._configured), topic)

        def trouble() -> Trouble:
            is_outside = not instance.report.shards and not gate.stands_by
            found = instance.trouble
            return Trouble.SLOW if is_outside and found is Trouble.NONE else found

        def restart(view: ClusterView) -> None:
            _log.warning("brokers_cut_off", cut_off=sorted(view.cut_off), sound=sorted(view.sound))
            self._view, self._has_restarted = view, True
            shorten_waits()  # that broker lets them run out
            instance.stop()

        before = self._view
        avoided = before.cut_off if before else frozenset[str]()
        try:
            with CutOffWatch(self._survey, avoided, trouble, restart).running():
                instance.run()
        finally:
            if self._view is not before:
                self._use_kafka_of(self._configured)
                gate.pauses.reconnect()
                restore_waits()
                if self.stopping:
                    shorten_waits()
        return self._view is not before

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
        # A running relay waits for the end of any outage, and its own restart must not change that.
        is_own_start = self._has_restarted and error.code in KAFKA_OUTAGES
        if settings.on_fatal == "hold" or is_own_start:
            return False
        if gate is None:
            return True
        if gate.refusal is None:
            # Its shards are new after a takeover, but it has worked, and nobody could replace it.
            is_outage = isinstance(error, UnavailableError) and error.code.startswith("database-")
            return not (is_outage and gate.verified and gate.is_alone())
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
        with suppress(UrlFileError):
            self._use_kafka_of(self._reload())

    def _use_kafka_of(self, configured: Config) -> None:
        kafka = configured.kafka
        if kafka != self._configured.kafka:
            self._survey = self._view = None
        self._configured = self.config.model_copy(update={"kafka": kafka})
        if self._view is not None and self._view.cut_off:
            kafka = kafka.model_copy(
                update={"bootstrap_servers": ",".join(sorted(self._view.sound))}
            )
            mark_reached(kafka.bootstrap_servers)  # a name that no longer resolves is an outage
        self.config = self.config.model_copy(update={"kafka": kafka})


def _may_reanchor(gate: RelayGate, error: BridgeError) -> bool:
    """Only a shard's own finding starts a re-anchoring; a standby's url may be wrong."""
    own = error.code == "database-changed" and gate.refusal is None
    return gate.pauses.pause is None and (own or error.code == "change-unfinished")
