"""One relay process: runs the shards that its group gives it, and stands by for the others."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

import structlog

from bridge.core.model.backoff import Backoff
from bridge.errors import BridgeError, FencedError, UnavailableError
from bridge.kafka.acl.errors import AclError
from bridge.relay.process.shard_task import ShardTask
from bridge.relay.shard.driver import RelayDriver
from bridge.relay.shard.observer import InstanceReport, ShardReport
from bridge.relay.shard.ports import Purger
from bridge.relay.shard.runtime import Runtime

__all__ = ["InstanceSettings", "Membership", "RelayInstance", "ShardFactory"]

_log = structlog.get_logger("bridge.relay")

_PURGING_SHARD = 0
"""Whoever runs it purges: there is always one, and one only."""

_RELEASE_PAUSE_MS = 5.0
_OTHERS_PERIOD_MS = 5_000.0
_RETRY = Backoff(1_000, 60_000)
_START_RETRY = Backoff(500, 2_000)


class Membership(Protocol):
    """The port to the group; see `bridge.kafka.consume.membership.GroupMembership`."""

    @property
    def assigned(self) -> frozenset[int]:
        """The shards that this relay is to run, as of the last `poll`."""

    def join(self, revoked: "Revoked") -> None:
        """Enter the group; `revoked` is called with shards that go to others once it returns."""

    def poll(self, wait_ms: float) -> None:
        """Serve the group for a while."""

    def has_others(self) -> bool:
        """Whether other relays could take the shards; False when nobody can tell."""

    def close(self) -> None:
        """Leave the group."""


class Revoked(Protocol):
    """Takes the shards that have to be given up."""

    def __call__(self, shards: Collection[int], /) -> None:
        """Give them up; their producers are gone at the end, if it can be done in time."""


class ShardFactory(Protocol):
    """Makes the relays of shards."""

    def prepare(self) -> None:
        """Make what all relays need; called first; raises errors of :mod:`bridge.errors`."""

    def interrupt(self) -> None:
        """Make `prepare` stop waiting for the database; safe in a signal handler."""

    def warm(self, shard: int) -> None:
        """Keep ready, until its `driver` is made, what fences nobody; returns at once."""

    def close(self) -> None:
        """Keep nothing ready any more."""

    def driver(self, shard: int) -> RelayDriver:
        """A relay, not started."""


@dataclass(frozen=True, slots=True)
class InstanceSettings:
    """What an instance decides by; times in ms.

    Attributes:
        shards: of the journal.
        alone: nobody shares out the shards: being overtaken is a reason to end.
        until_caught_up: end when all shards have published what was committed at their start.
        poll_ms: how long one look at the group may take: how soon a failed shard is noticed.
        release_limit_ms: how long a shard may take to end its transaction when it has to be given
            up; beyond it the successor's fence does it.
        start_limit_ms: how long brokers may be unavailable at the start.
        stall_ms: a shard whose relay gets nothing done for this long is stuck.
        detached_limit_ms: how long a relay may keep a shard whose journal it cannot reach, if there
            are others that may be able to.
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
    """Starts and ends the relays of shards as the group says; one that fails is started again.

    It ends by itself when it has all shards of the journal and none of them can run.

    Args:
        purger: None when nothing is to be purged.

    Attributes:
        report: its state; replaced as a whole, so any thread may read it.
        heartbeat_ms: when its main loop last turned, on the runtime's clock.
    """

    def __init__(
        self,
        settings: InstanceSettings,
        membership: Membership,
        maker: ShardFactory,
        runtime: Runtime,
        purger: Purger | None = None,
    ) -> None:
        self._purger = purger
        self._settings = settings
        self._membership = membership
        self._factory = maker
        self._runtime = runtime
        self._runs: dict[int, ShardTask] = {}
        self._failures: dict[int, _Failure] = {}
        self._finished: set[int] = set()
        self._topics: set[str] = set()
        self._stopping = False
        self._leads: frozenset[int] | None = None
        self._ask_others_at_ms = 0.0
        self.report = InstanceReport()
        self.heartbeat_ms = runtime.clock_ms()

    def stop(self) -> None:
        """Ask for a clean end; safe in a signal handler and from any thread."""
        self._stopping = True
        self._factory.interrupt()
        if self._purger is not None:
            self._purger.stop()
        for run in list(self._runs.values()):
            run.stop()

    @property
    def failures(self) -> Mapping[int, BridgeError]:
        """Why shards do not run now, by number; they are tried again."""
        return {shard: failure.error for shard, failure in self._failures.items()}

    @property
    def topics(self) -> Sequence[str]:
        """Names of the tag topics used so far, once it has ended."""
        return sorted(self._topics)

    def run(self) -> None:
        """Relay until stopped, caught up, or unable to.

        Raises:
            BridgeError: why it cannot go on.
        """
        self._prepare()
        self._membership.join(self._give_up)
        try:
            while not self._is_over():
                self._membership.poll(self._settings.poll_ms)
                self._reconcile()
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
                self._take_end(shard, run)
        if self._failures and not self._stopping:
            raise next(iter(self._failures.values())).error

    def _prepare(self) -> None:
        """Brokers in trouble may be why this process was started: they get time to recover."""
        limit_ms, tries = self._runtime.clock_ms() + self._settings.start_limit_ms, 0
        while not self._stopping:
            self.heartbeat_ms = self._runtime.clock_ms()
            try:
                return self._factory.prepare()
            except UnavailableError as e:
                self.report = InstanceReport(error=e.detached())
                tries += 1
                pause_ms = _START_RETRY.delay_ms(tries)
                if isinstance(e, AclError) or self._runtime.clock_ms() + pause_ms > limit_ms:
                    raise
                _log.warning("unavailable", code=e.code, error=e.what, retry_in_s=pause_ms / 1000)
                self._runtime.pause(pause_ms)
        return None

    def _is_over(self) -> bool:
        if self._stopping:
            return True
        stuck = {shard for shard, failure in self._failures.items() if self._is_stuck(failure)}
        return len(stuck | self._finished) == self._settings.shards and not self._runs

    def _is_stuck(self, failure: "_Failure") -> bool:
        """Whether trying again is pointless: overtaken in a group, it only has to learn of it."""
        return self._settings.alone or not isinstance(failure.error, FencedError)

    def _reconcile(self) -> None:
        """Make what runs agree with what is assigned.

        Not with what changed: a shard whose relay has ended, for whatever reason, is still ours.
        """
        for shard, run in list(self._runs.items()):
            if run.ended:
                del self._runs[shard]
                self._take_end(shard, run)
            elif run.idle_ms > self._settings.stall_ms:
                raise self._stalled(shard, run.idle_ms)
            elif run.detached_ms > self._settings.detached_limit_ms and self._others_may_help():
                raise self._detached(shard, run.detached_ms)
        # The cursor topic keeps the partitions of shards that are no more.
        assigned = self._membership.assigned & frozenset(range(self._settings.shards))
        for shard in sorted(assigned - self._runs.keys() - self._finished):
            if not self._stopping and self._may_start(shard):
                self._start(shard)
        for shard in self._failures.keys() - assigned:
            del self._failures[shard]
        if self._purger is not None and not self._settings.until_caught_up:
            self._purger.lead(_PURGING_SHARD in self._runs)
        self._tell(assigned)
        self.report = InstanceReport({shard: self._report_of(shard) for shard in assigned})
        for shard in set(range(self._settings.shards)) - assigned - self._runs.keys():
            self._factory.warm(shard)

    def _report_of(self, shard: int) -> ShardReport:
        """A shard that was started again keeps its last error until it has proven to work."""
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

    def _take_end(self, shard: int, run: ShardTask) -> None:
        self._topics.update(run.topics)
        error = run.error
        if error is None:
            self._failures.pop(shard, None)
            if self._settings.until_caught_up:
                self._finished.add(shard)
            return
        if not isinstance(error, BridgeError):
            raise error
        if self._stopping:
            _log.warning("failed_at_the_end", shard=shard, error=error.what)
            return
        before = self._failures.get(shard)
        times = 1 if before is None or run.published else before.times + 1
        retry_in_ms = _RETRY.delay_ms(times)
        if isinstance(error, FencedError) and shard not in self._membership.assigned:
            _log.warning("gave_way", shard=shard, reason=error.what)
            return
        _log.error(
            "shard_failed", shard=shard, code=error.code, error=error.what, hint=error.hint,
            retry_in_s=retry_in_ms / 1000,
        )  # fmt: skip
        self._failures[shard] = _Failure(error, times, self._runtime.clock_ms() + retry_in_ms)

    def _give_up(self, shards: Collection[int]) -> None:
        runs = {shard: self._runs[shard] for shard in shards if shard in self._runs}
        self._stop_runs(runs)
        for shard in runs:
            _log.info("gave_up", shard=shard)

    def _stop_runs(self, runs: dict[int, ShardTask]) -> None:
        """Stop them and wait until their producers are gone; what takes too long is left to end."""
        for run in runs.values():
            run.stop()
        deadline_ms = self._runtime.clock_ms() + self._settings.release_limit_ms
        while not all(run.released for run in runs.values()):
            if self._runtime.clock_ms() > deadline_ms:
                held = [shard for shard, run in runs.items() if not run.released]
                _log.warning("not_released_in_time", shards=held)
                return
            self._runtime.pause(_RELEASE_PAUSE_MS)

    def _tell(self, assigned: frozenset[int]) -> None:
        if assigned == self._leads:
            return
        self._leads = assigned
        what = "leads" if assigned else "stands_by"
        _log.info(what, shards=sorted(assigned), of=self._settings.shards)

    def _others_may_help(self) -> bool:
        now_ms = self._runtime.clock_ms()
        if now_ms < self._ask_others_at_ms:
            return False
        self._ask_others_at_ms = now_ms + _OTHERS_PERIOD_MS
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
            f"journal {self._settings.journal}: shard {shard} got nothing done for "
            f"{idle_ms / 1000:.0f} s",
            "the process ends, so that another relay takes the shard over; if it comes again, see "
            "what the brokers or the database answer, or raise relay.stall_ms",
            code="shard-stalled",
        )


@dataclass(frozen=True, slots=True)
class _Failure:
    error: BridgeError
    times: int
    retry_at_ms: float
