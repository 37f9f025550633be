"""One relay process: runs the shards that its group assigns, and stands by for the others."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Protocol

from bridge.core.model.backoff import Backoff
from bridge.errors import BridgeError, FencedError, PausedError, UnavailableError, needs_operator
from bridge.kafka.acl.errors import AclError
from bridge.logs import get_logger
from bridge.relay.process.shard_task import ShardTask
from bridge.relay.shard.driver import RelayDriver
from bridge.relay.shard.observer import InstanceReport, ShardReport
from bridge.relay.shard.ports import Purger
from bridge.relay.shard.runtime import Runtime

__all__ = [
    "KAFKA_OUTAGES",
    "Gate",
    "InstanceSettings",
    "Membership",
    "RelayInstance",
    "ShardFactory",
    "StandaloneMembership",
    "Trouble",
]

_log = get_logger("bridge.relay")

_PURGING_SHARD = 0
"""The owner of this shard purges the outbox, because every journal has exactly one shard 0."""

_RELEASE_PAUSE_MS = 5.0
_OTHERS_PERIOD_MS = 5_000.0
_RETRY = Backoff(1_000, 60_000)
_OUTAGE_RETRY = Backoff(1_000, 5_000)
"""For errors that end without an operator: a long pause would outlast them."""

_START_RETRY = Backoff(500, 2_000)

_SLOW_MS = 2_000.0
KAFKA_OUTAGES = ("kafka-unavailable", "kafka-open-transaction", "fenced")
"""The codes of the errors that a broker without its controller can cause."""


class Trouble(Enum):
    """Whether the brokers may be keeping an instance from publishing."""

    NONE = auto()
    SLOW = auto()  # it is starting, or waits for something
    FAILED = auto()


class Membership(Protocol):
    """The port to the relay group; see `bridge.kafka.consume.membership.GroupMembership`."""

    @property
    def assigned(self) -> frozenset[int]:
        """The shards assigned to this relay, as of the last `poll`."""

    def join(self, revoked: Revoked) -> None:
        """Join the group. `revoked` is called with shards that are reassigned once it returns."""

    def poll(self, wait_ms: float) -> None:
        """Process group events for up to `wait_ms`."""

    def has_others(self) -> bool:
        """Return whether other relays could take over the shards; False if unknown."""

    def close(self) -> None:
        """Leave the group."""


class Revoked(Protocol):
    """The callback for revoked shards."""

    def __call__(self, shards: Collection[int], /) -> None:
        """Stop the shards, and wait a limited time until their producers are closed."""


class StandaloneMembership:
    """The `Membership` of a relay that runs all shards itself, without a group.

    Args:
        require_alone: raises an error if a relay group is running the shards.
    """

    def __init__(self, shards: int, require_alone: Callable[[], None], runtime: Runtime) -> None:
        self._runtime = runtime
        self._require_alone = require_alone
        self.assigned = frozenset(range(shards))

    def join(self, revoked: Revoked) -> None:  # noqa: ARG002 - never
        self._require_alone()

    def poll(self, wait_ms: float) -> None:
        self._runtime.pause(wait_ms)

    def has_others(self) -> bool:
        return False

    def close(self) -> None: ...


class Gate(Protocol):
    """Decides whether the instance may run; see `bridge.relay.process.gate`.

    A method that raises `BridgeError` ends the instance; `PausedError` stands for a pause.
    """

    def admit(self) -> None:
        """Check, before the group is joined, that this relay may take shards."""

    def require_unpaused(self) -> None:
        """Query whether the journal is paused right now; thread-safe."""

    def watch(self, report: InstanceReport | None) -> None:
        """Raise what is known by now, without blocking. `report` is None outside the group."""

    def must_leave(self, error: BridgeError, has_others: Callable[[], bool]) -> bool:
        """Return whether a shard's error ends the instance, although its other shards may run."""


class ShardFactory(Protocol):
    """Creates the drivers of shards."""

    def prepare(self) -> None:
        """Create the resources that all shards need; call it first. Raises `BridgeError`."""

    def interrupt(self) -> None:
        """Make `prepare` stop waiting for the database; safe in a signal handler."""

    def warm(self, shard: int) -> None:
        """Keep the shard's clients connected, without fencing, until `driver`; do not block."""

    def close(self) -> None:
        """Close the clients that `warm` has kept."""

    def driver(self, shard: int) -> RelayDriver:
        """Return the shard's driver, not yet started."""


@dataclass(frozen=True, slots=True)
class InstanceSettings:
    """The settings of a relay instance; times are in ms.

    Attributes:
        shards: the journal's number of shards.
        alone: there is no group, so a takeover by another relay stops the instance.
        until_caught_up: stop when all shards have published what was committed at their start.
        poll_ms: the duration of one group poll, and so how soon a failed shard is noticed.
        release_limit_ms: how long a revoked shard may take to end its transaction. After that, the
            next owner's fencing aborts it.
        start_limit_ms: how long brokers may be unavailable at the start.
        stall_ms: a shard without progress for this long is stalled.
        detached_limit_ms: how long to keep a shard whose journal is unreachable, if other relays
            could take it over.
    """

    journal: str
    shards: int
    alone: bool = False
    until_caught_up: bool = False
    poll_ms: float = 50.0
    release_limit_ms: float = 5_000.0
    start_limit_ms: float = 30_000.0
    stall_ms: float = 120_000.0
    detached_limit_ms: float = 30_000.0


class RelayInstance:
    """Starts and stops shards as the group assigns them, and restarts those that fail.

    It stops by itself when it owns all shards of the journal and none of them can run.

    Args:
        purger: None if there is no outbox.
        gate: None ignores pauses, and takes any shard that the group assigns.
        as_outage: returns the outage that an error of the start stands for, if any.
        complete_hint: adds to the hint of a shard's error the flags that this journal needs.

    Attributes:
        report: the current state; replaced atomically, so any thread may read it.
        heartbeat_ms: the time of the main loop's last iteration, on the runtime's clock.
    """

    def __init__(
        self,
        settings: InstanceSettings,
        membership: Membership,
        factory: ShardFactory,
        runtime: Runtime,
        purger: Purger | None = None,
        gate: Gate | None = None,
        as_outage: Callable[[BridgeError], UnavailableError | None] = lambda _: None,
        *,
        complete_hint: Callable[[BridgeError], None] = lambda _: None,
    ) -> None:
        self._as_outage = as_outage
        self._complete_hint = complete_hint
        self._gate = gate
        self._purger = purger
        self._settings = settings
        self._membership = membership
        self._factory = factory
        self._runtime = runtime
        self._runs: dict[int, ShardTask] = {}
        self._failures: dict[int, _Failure] = {}
        self._finished: set[int] = set()
        self._topics: set[str] = set()
        self._rows = 0
        self._stopping = False
        self._logged_assignment: frozenset[int] | None = None
        self._check_others_at_ms = 0.0
        self.report = InstanceReport()
        self.heartbeat_ms = runtime.clock_ms()

    def stop(self) -> None:
        """Request a clean stop; safe in a signal handler and from any thread."""
        self._stopping = True
        self._factory.interrupt()
        if self._purger is not None:
            self._purger.stop()
        for run in list(self._runs.values()):
            run.stop()

    @property
    def failures(self) -> Mapping[int, BridgeError]:
        """The errors of the failed shards, by shard number. These shards will be restarted."""
        return {shard: failure.error for shard, failure in self._failures.items()}

    @property
    def topics(self) -> Sequence[str]:
        """The names of the tag topics used; complete once the instance has stopped."""
        return sorted(self._topics)

    @property
    def rows(self) -> int:
        """The rows that it has published or parked; complete once the instance has stopped."""
        return self._rows

    @property
    def trouble(self) -> Trouble:
        """The state of the shards, or of the start; any thread may read it."""
        report = self.report
        errors = (report.error, *(shard.error for shard in report.shards.values()))
        if any(error is not None and error.code in KAFKA_OUTAGES for error in errors):
            return Trouble.FAILED
        starts = any(not shard.claimed and not shard.error for shard in report.shards.values())
        waits = any(run.idle_ms > _SLOW_MS for run in list(self._runs.values()))
        return Trouble.SLOW if starts or waits else Trouble.NONE

    def run(self) -> None:
        """Relay until stopped or caught up.

        Raises:
            BridgeError: the instance cannot continue.
        """
        self._prepare()
        if not self._stopping:  # else the gate may not have admitted it
            self._membership.join(self._revoke)
        try:
            while not self._is_over():
                self._membership.poll(self._settings.poll_ms)
                self._reconcile()
                self._consult_gate()
                self.heartbeat_ms = self._runtime.clock_ms()
            if self._purger is not None and self._settings.until_caught_up and not self._failures:
                self._purger.finish()
        finally:
            self._stop_runs(self._runs)
            self._membership.close()
            self._factory.close()
            if self._purger is not None:
                self._purger.close()
            for shard, run in self._runs.items():
                run.join(self._settings.stall_ms)
                self._collect_result(shard, run)
        if self._failures and not self._stopping:
            # What needs an operator comes before an outage.
            raise min(self.failures.values(), key=lambda e: isinstance(e, UnavailableError))

    def _prepare(self) -> None:
        """Prepare the shards, with retries: a broker outage may be why this process restarted."""
        limit_ms, tries = self._runtime.clock_ms() + self._settings.start_limit_ms, 0
        while not self._stopping:
            self.heartbeat_ms = self._runtime.clock_ms()
            try:
                return self._try_to_prepare()
            except UnavailableError as e:
                self.report = InstanceReport(error=e.detached())
                tries += 1
                pause_ms = _START_RETRY.delay_ms(tries)
                if isinstance(e, AclError) or self._runtime.clock_ms() + pause_ms > limit_ms:
                    raise
                _log.warning("unavailable", code=e.code, error=e.what, retry_in_s=pause_ms / 1000)
                self._runtime.pause(pause_ms)
        return None

    def _try_to_prepare(self) -> None:
        try:
            if self._gate is None:
                return self._factory.prepare()
            self._gate.watch(None)
            self._factory.prepare()
            return self._gate.admit()
        except BridgeError as error:
            if (outage := self._as_outage(error)) is None:
                raise
            raise outage from None

    def _consult_gate(self) -> None:
        if self._gate is None or self._stopping:
            return
        self._gate.watch(self.report)
        for failure in self._failures.values():
            if self._gate.must_leave(failure.error, self._others_may_help):
                raise failure.error

    def _is_over(self) -> bool:
        if self._stopping:
            return True
        stuck = {shard for shard, failure in self._failures.items() if self._is_stuck(failure)}
        return len(stuck | self._finished) == self._settings.shards and not self._runs

    def _is_stuck(self, failure: _Failure) -> bool:
        """Return whether a retry is pointless. A fenced group member just awaits the rebalance."""
        return self._settings.alone or not isinstance(failure.error, FencedError)

    def _reconcile(self) -> None:
        """Bring the running shards in line with the assignment.

        It compares states, not changes: a shard that has stopped for any reason is still assigned.
        """
        for shard, run in list(self._runs.items()):
            if run.ended:
                del self._runs[shard]
                self._collect_result(shard, run)
            elif run.idle_ms > self._settings.stall_ms:
                raise self._stalled(shard, run.idle_ms)
            elif run.detached_ms > self._settings.detached_limit_ms and self._others_may_help():
                raise self._detached(shard, run.detached_ms)
        # The cursor topic keeps the partitions of removed shards.
        assigned = self._membership.assigned & frozenset(range(self._settings.shards))
        for shard in sorted(assigned - self._runs.keys() - self._finished):
            if not self._stopping and self._may_start(shard):
                self._start(shard)
        for shard in self._failures.keys() - assigned:
            del self._failures[shard]
        if self._purger is not None and not self._settings.until_caught_up:
            self._purger.lead(_PURGING_SHARD in self._runs)
        self._log_assignment(assigned)
        self.report = InstanceReport({shard: self._report_of(shard) for shard in assigned})
        for shard in set(range(self._settings.shards)) - assigned - self._runs.keys():
            self._factory.warm(shard)

    def _report_of(self, shard: int) -> ShardReport:
        """Return a shard's report. A restarted shard keeps its last error until it works."""
        run, failure = self._runs.get(shard), self._failures.get(shard)
        report = ShardReport() if run is None else run.report
        if failure is None or report.proven or report.error is not None:
            return report
        return replace(report, error=failure.error)

    def _start(self, shard: int) -> None:
        self._runs[shard] = ShardTask(shard, self._factory.driver(shard), self._runtime)

    def _may_start(self, shard: int) -> bool:
        failure = self._failures.get(shard)
        return failure is None or self._runtime.clock_ms() >= failure.retry_at_ms

    def _collect_result(self, shard: int, run: ShardTask) -> None:
        self._topics.update(run.topics)
        self._rows += run.rows
        error = run.error
        if error is None:
            self._failures.pop(shard, None)
            if self._settings.until_caught_up:
                self._finished.add(shard)
            return
        if not isinstance(error, BridgeError):
            raise error
        if isinstance(error, PausedError):  # the gate ends the instance
            return
        if self._stopping:
            _log.warning("failed_at_the_end", shard=shard, error=error.what)
            return
        before = self._failures.get(shard)
        times = 1 if before is None or run.published else before.times + 1
        retry_in_ms = (_RETRY if needs_operator(error) else _OUTAGE_RETRY).delay_ms(times)
        if isinstance(error, FencedError) and shard not in self._membership.assigned:
            _log.info("gave_way", shard=shard, reason=error.what)
            return
        # While another shard runs, the relay does not exit, and this line is all that it says.
        self._complete_hint(error)
        _log.error(
            "shard_failed", shard=shard, code=error.code, error=error.what, hint=error.hint,
            retry_in_s=retry_in_ms / 1000,
        )  # fmt: skip
        self._failures[shard] = _Failure(error, times, self._runtime.clock_ms() + retry_in_ms)

    def _revoke(self, shards: Collection[int]) -> None:
        runs = {shard: self._runs[shard] for shard in shards if shard in self._runs}
        self._stop_runs(runs)
        for shard in runs:
            _log.info("gave_up", shard=shard)

    def _stop_runs(self, runs: dict[int, ShardTask]) -> None:
        """Stop the shards, and wait up to `release_limit_ms` until their producers are closed."""
        for run in runs.values():
            run.stop()
        deadline_ms = self._runtime.clock_ms() + self._settings.release_limit_ms
        while not all(run.released for run in runs.values()):
            if self._runtime.clock_ms() > deadline_ms:
                held = [shard for shard, run in runs.items() if not run.released]
                _log.warning("not_released_in_time", shards=held)
                return
            self._runtime.pause(_RELEASE_PAUSE_MS)

    def _log_assignment(self, assigned: frozenset[int]) -> None:
        if assigned == self._logged_assignment:
            return
        self._logged_assignment = assigned
        what = "leads" if assigned else "stands_by"
        _log.info(what, shards=sorted(assigned), of=self._settings.shards)

    def _others_may_help(self) -> bool:
        now_ms = self._runtime.clock_ms()
        if now_ms < self._check_others_at_ms:
            return False
        self._check_others_at_ms = now_ms + _OTHERS_PERIOD_MS
        return self._membership.has_others()

    def _detached(self, shard: int, for_ms: float) -> UnavailableError:
        return UnavailableError(
            f"journal {self._settings.journal}: shard {shard} has not reached the database for "
            f"{for_ms / 1000:.0f} s",
            "this relay leaves its group, so that another can take the shard over; check its "
            "connection to the database",
            code="database-unavailable",
        )

    def _stalled(self, shard: int, idle_ms: float) -> UnavailableError:
        return UnavailableError(
            f"journal {self._settings.journal}: shard {shard} made no progress for "
            f"{idle_ms / 1000:.0f} s",
            "the process exits so that another relay takes over the shard; if this repeats, check "
            "the brokers and the database, or raise relay.stall_ms",
            code="shard-stalled",
        )


@dataclass(frozen=True, slots=True)
class _Failure:
    error: BridgeError
    times: int
    retry_at_ms: float
