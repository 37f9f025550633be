"""One seeded simulation run: executes a plan, and checks the guarantees after each step."""

from collections import Counter
from dataclasses import dataclass
from unittest.mock import patch

from bridge.errors import OperatorError
from tests.simulation.clean_up import at_simulated_pace, waiting_rows
from tests.simulation.cluster import CountingDatabase, SimBroker, SimDatabase
from tests.simulation.coordinator import Coordinator
from tests.simulation.handlers import Handlers
from tests.simulation.nemesis import FaultTargets, Nemesis
from tests.simulation.network import NetworkModel
from tests.simulation.oracle import InvariantError, Oracle
from tests.simulation.plan import BY_HEADS, PROJECTION_FAULTS, UNNUMBERED, Plan, RandomStreams
from tests.simulation.processes import ProcessSlots, SimProcess
from tests.simulation.projections import Projections
from tests.simulation.relays import PARTITIONS, Relays
from tests.simulation.scheduler import Fiber, Process, Scheduler
from tests.simulation.second_lives import SecondLives
from tests.simulation.sim_operator import Operator
from tests.simulation.writers import Writers

__all__ = ["Result", "World", "run_plan"]

_QUIET_STEPS = 40_000
"""Once nothing fails any more, so many may pass without an event being published or applied."""

_CLEANING_STEPS = 20_000
"""Once all events are published, the clean-up has so many for the last rows."""

_STOP_LIMIT_MS = 120_000.0
"""How long a process may take to stop under the worst faults."""

_SETTLE_MS = 1_500.0
"""How long nothing more may happen once all is published."""


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a run; `failure` is None if all guarantees held."""

    plan: Plan
    failure: str | None
    counts: Counter[str]
    trace: int


class World:
    """All servers and processes of a run.

    Attributes:
        trace: a fingerprint that differs as soon as two runs diverge.
    """

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._streams = streams = RandomStreams(plan)
        self.counts: Counter[str] = Counter()
        self._steps = self.trace = 0
        self._flush_at_ms = 0.0
        shards = max(1, plan.shards)
        lives = SecondLives(plan, streams)
        self.oracle = Oracle(
            self.counts,
            inversions="inversion" in plan.faults and plan.ordering not in UNNUMBERED,
            shards=shards,
            ordered=plan.ordering not in BY_HEADS,
            counts_events=plan.ordering in UNNUMBERED,
            compacted=plan.compacted,
            lives=lives,
        )
        self._broker = SimBroker(self.oracle, streams.of("markers"), self.counts)
        self._database = (CountingDatabase if plan.ordering == "counter" else SimDatabase)(
            self.oracle
        )
        reachable = self._broker.require_reachable
        partitions = PARTITIONS[shards]
        self._groups = (
            Coordinator(shards, streams.of("mixing"), reachable),
            Coordinator(partitions, streams.of("mixing_projections"), reachable),
        )
        self._scheduler = Scheduler(streams.of("scheduler"), self._advance)
        self._network = NetworkModel(plan, streams, self._scheduler, self.counts)
        self._writers = Writers(
            plan, streams, self._scheduler, self._database, self.oracle, self.counts
        )
        self._relays = Relays(
            plan,
            self._scheduler,
            self._broker,
            self._groups[0],
            self._database,
            self._network,
            self.oracle,
            self.counts,
        )
        projections = Projections(
            plan,
            Handlers(plan, streams, self._network, self.counts),
            self._broker,
            self._groups[1],
            self.oracle.read_model,
            self._network,
            partitions,
            lives,
            self.counts,
        )
        self._read_model = projections.store
        self._operator = Operator(self._broker, self.oracle, shards, partitions, self.counts)
        self._relay_slots = ProcessSlots(plan.relays, self._relays.start, streams.of("starts"))
        self._projection_slots = ProcessSlots(
            plan.projections, projections.start, streams.of("projection_starts")
        )
        operators = plan.projections if plan.has_dead_letters or "reset" in plan.faults else 0
        self._repair_slots = ProcessSlots(
            operators, projections.start_operator, streams.of("operator_starts")
        )
        field = FaultTargets(
            self._scheduler,
            self._broker,
            self._database,
            self.oracle,
            self._groups,
            self._relays,
            self._relay_slots,
            self._projection_slots,
            self._repair_slots,
        )
        self._nemesis = Nemesis(plan, streams, field, self.counts)
        self._scheduler.spawn(Process("clock"), self._tick)

    def run(self) -> None:
        """Inject faults for the planned steps, then run without; raises InvariantError."""
        plan = self._plan
        self._run_with_faults(plan.steps)
        if plan.projections and plan.faults & PROJECTION_FAULTS and not self.oracle.needs_operator:
            self._run_projection_faults()
        self._network.calm = True
        self._writers.stopping = True
        self._nemesis.end()
        if not self.oracle.needs_operator:
            self._expect_everything()
        if plan.cleans_up:
            self._expect_empty_table()
        if self.oracle.needs_operator:  # also by a commit that was under way during a failover
            self._expect_refusal()

    def note_report(self, _log, _cause, *, persistence_id, first, last):
        """Pass a relay's report of missing events on to the oracle."""
        self.oracle.report_lost(persistence_id, first, last)

    def close(self) -> None:
        """End all fibers that are left."""
        self._scheduler.close()

    def _run_with_faults(self, steps: int, relays: int | None = None) -> None:
        for _ in range(steps):
            self._nemesis.inject(self._steps)
            self._keep_alive(relays)
            self._step()

    def _run_projection_faults(self) -> None:
        """Aim all faults at the projections, which otherwise rarely get as far as a handler."""
        self._writers.stopping = True
        self._nemesis.turn_to_projections()
        self._network.turn_to_projections()
        limit = self._steps + _QUIET_STEPS
        while (self.oracle.pending or not self._writers.done) and self._steps < limit:
            self._operator.release(self._scheduler.now_ms)
            self._run_with_faults(1, relays=1)
        for relay in self._relay_slots.alive():
            relay.stop(self._scheduler.now_ms)
        self._run_with_faults(self._plan.steps, relays=0)

    def _advance(self, ms: float) -> None:
        self._broker.advance(ms)
        if self._broker.reachable:
            for group in self._groups:
                group.advance(ms)

    def _tick(self) -> None:
        """Advance time even when no fiber is waiting."""
        while True:
            self._scheduler.sleep(250.0)

    def _keep_alive(self, relays: int | None = None) -> None:
        now_ms = self._scheduler.now_ms
        self._relay_slots.keep(now_ms, relays)
        self._projection_slots.keep(now_ms)
        self._repair_slots.keep(now_ms)

    # --- one step ---------------------------------------------------------------------------

    def _step(self) -> None:
        self._steps += 1
        fiber = self._scheduler.step()
        if fiber is None:
            raise InvariantError("nothing runs, and nothing ever will")
        now_ms = self._scheduler.now_ms
        self.trace = hash((self.trace, now_ms, fiber.turn, len(self.oracle.pending)))
        self._nemesis.heal(now_ms)
        if now_ms >= self._flush_at_ms:  # the database's own, some time after asynchronous commits
            self._database.flush()
            self._flush_at_ms = now_ms + self._streams.of("flush").expovariate(1 / 2_000)
        self._look_at(fiber)

    def _look_at(self, fiber: Fiber) -> None:
        if self.oracle.failure is not None:
            raise self.oracle.failure
        if fiber.failure is not None:
            raise fiber.failure
        process = fiber.process
        if isinstance(process, SimProcess) and process.alive:
            self._look_at_life(process)

    def _look_at_life(self, process: SimProcess) -> None:
        if _is_stopped(process) and not self.oracle.may_stop:
            raise InvariantError(f"{process.name} stopped for no reason: {process.errors}")
        if process.fiber.done:
            self._scheduler.kill(process)
            self.counts[f"ended_{type(process.end).__name__}"] += 1
        elif process.stopped_at_ms is not None:
            since_ms = max(process.stopped_at_ms, process.frozen_until_ms)
            if self._scheduler.now_ms - since_ms > _STOP_LIMIT_MS:
                raise InvariantError(f"{process.name} does not stop")

    # --- the end ----------------------------------------------------------------------------

    def _expect_everything(self) -> None:
        limit = self._steps + _QUIET_STEPS
        oracle, model = self.oracle, self.oracle.read_model
        left = (0, 0)
        while (
            oracle.pending or not self._writers.done or self._is_projecting() or self._uncounted()
        ):
            if oracle.needs_operator:
                return
            before, left = left, (len(oracle.pending), len(model.unapplied))
            if left < before:
                limit = self._steps + _QUIET_STEPS
            if self._steps >= limit:
                missing = sorted(oracle.rows[number].key for number in oracle.pending)
                raise InvariantError(
                    f"never published: {missing}, never applied: {sorted(model.unapplied)}, "
                    f"neither taken nor counted as lost: {self._uncounted()}"
                )
            self._operator.release(self._scheduler.now_ms)
            self._keep_alive(relays=1)
            self._step()
        settled_ms = self._scheduler.now_ms + _SETTLE_MS
        while self._scheduler.now_ms < settled_ms:
            self._keep_alive(relays=1)
            self._step()
        if self._plan.projections and not oracle.needs_operator:
            oracle.require_fold(self._read_model.rows)
        if not oracle.needs_operator:
            oracle.require(not self._uncounted(), "events are counted as lost that are not")

    def _expect_empty_table(self) -> None:
        """Only the rows without a topic may stay."""
        limit = self._steps + _CLEANING_STEPS
        while not self.oracle.needs_operator:
            if not (left := [row[:2] for row in waiting_rows(self._database) if row.tags]):
                return
            self.oracle.require(self._steps < limit, f"never cleaned up: {left}")
            for _ in range(50):
                self._operator.release(self._scheduler.now_ms)
                self._keep_alive(relays=1)
                self._step()

    def _uncounted(self) -> int:
        return self.oracle.uncounted() if self._plan.deletes else 0

    def _is_projecting(self) -> bool:
        resetting = any(process.resetting for process in self._repair_slots.alive())
        return resetting or bool(self._plan.projections and self.oracle.read_model.unapplied)

    def _expect_refusal(self) -> None:
        limit = self._steps + _QUIET_STEPS
        self._relays.kill_all()
        process = self._relays.start()
        while process.alive:
            # After a failover, the shards whose cursors the new primary covers may continue.
            if not self.oracle.restored and _is_stopped(process):
                return
            if self._steps >= limit:
                raise InvariantError("the relay continues on a database that lacks transactions")
            self._step()
        if not isinstance(process.end, OperatorError):
            raise InvariantError(f"a database that lacks transactions: {process.end}")


def _is_stopped(process: SimProcess) -> bool:
    return any(isinstance(error, OperatorError) for error in process.errors)


def run_plan(plan: Plan) -> Result:
    """Run one world to its end."""
    world = World(plan)
    failure = None
    try:
        with (
            patch("bridge.journals.watermark.journal.report_loss", world.note_report),
            at_simulated_pace(),
        ):
            world.run()
    except BaseException as e:  # whatever it is, the seed has found it
        if isinstance(e, KeyboardInterrupt):
            raise
        failure = f"{type(e).__name__}: {e}"
    finally:
        world.close()
    return Result(plan, failure, world.counts, world.trace)
