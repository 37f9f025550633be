"""The nemesis: injects faults into servers and processes between two simulation steps."""

from collections import Counter
from contextlib import AbstractContextManager
from dataclasses import dataclass
from random import Random

from tests.simulation.cluster import SimBroker, SimDatabase
from tests.simulation.coordinator import Coordinator
from tests.simulation.oracle import SUBSCRIBED, Oracle
from tests.simulation.other_producers import OtherProducers
from tests.simulation.plan import UNNUMBERED, Plan, RandomStreams
from tests.simulation.processes import ProcessSlots, SimProcess
from tests.simulation.projections import ProjectionProcess
from tests.simulation.relays import RelayProcess, Relays
from tests.simulation.repairing import RepairProcess
from tests.simulation.scheduler import Scheduler

__all__ = ["FaultTargets", "Nemesis"]

_STEPS_BETWEEN = {
    "crash": 240,
    "zombie": 240,
    "takeover": 300,
    "broker_down": 600,
    "database_crash": 300,
    "clock_jump": 200,
    "restore": 80,
    "stop": 400,
    "rebalance": 500,
    "cut_off": 400,
    "lost_marks": 20,
    "stale_leader": 250,
    "switch_over": 300,
    "failover": 500,
    "other_producers": 12,
    "compaction": 8,
}
"""Mean number of steps between two faults of a kind."""

_AT_PROJECTIONS = ("crash", "zombie", "stop", "rebalance", "cut_off")
_RARER_AT_PROJECTIONS = 10

_WITH_STANDBYS = ("snapshot", "gaps", "wal", "binlog", *UNNUMBERED)

_TRANSACTION_MS = 15_000.0


@dataclass(frozen=True, slots=True)
class FaultTargets:
    """The servers and processes that faults can hit.

    Attributes:
        groups: coordinators of the relays and of the projections.
    """

    scheduler: Scheduler
    broker: SimBroker
    database: SimDatabase
    oracle: Oracle
    groups: tuple[Coordinator, Coordinator]
    relays: Relays
    relay_slots: ProcessSlots[RelayProcess]
    projection_slots: ProcessSlots[ProjectionProcess]
    repair_slots: ProcessSlots[RepairProcess]


class Nemesis:
    """Injects the plan's faults at random steps."""

    def __init__(
        self, plan: Plan, streams: RandomStreams, targets: FaultTargets, counts: Counter[str]
    ) -> None:
        self._shards = plan.shards
        self._has_standby = plan.ordering in _WITH_STANDBYS
        self._streams = streams
        self._targets = targets
        self._counts = counts
        self._at_projections = False
        self._next = {name: self._gap(name) for name in _STEPS_BETWEEN if name in plan.faults}
        self._broker_up_ms = 0.0
        self._led_again_ms: dict[tuple[str, int], float] = {}
        self._deposed_until_ms = 0.0
        self._backup: AbstractContextManager[None] | None = None
        self._backup_witnesses: set[str] = set()
        self._others = OtherProducers(
            targets.broker,
            streams.of("other_producers"),
            SUBSCRIBED if plan.projections else (),
            plan.compacted,
        )

    def inject(self, step: int) -> None:
        """Inject the faults that are due."""
        for fault, at_step in self._next.items():
            if step >= at_step:
                self._next[fault] = step + self._gap(fault)
                hit = self._do(fault)
                self._counts[fault] += hit
                if fault == "lost_marks" and not hit:
                    self._next[fault] = step + 1  # it waits for a transaction that it can hit

    def heal(self, now_ms: float) -> None:
        """End the broker faults whose time is over."""
        if now_ms >= self._broker_up_ms and not self._targets.broker.reachable:
            self._targets.broker.reachable = True
            self._targets.broker.leader_epoch += 1
        if now_ms >= self._deposed_until_ms:
            self._targets.broker.deposed.clear()
        for place in [p for p, at_ms in self._led_again_ms.items() if now_ms >= at_ms]:
            del self._led_again_ms[place]
            self._targets.broker.lead(*place, led=True)

    def turn_to_projections(self) -> None:
        """End the current faults; from now on inject fewer, and spare servers and relays."""
        self.end()
        self._at_projections = True
        self._next = {name: step for name, step in self._next.items() if name in _AT_PROJECTIONS}

    def end(self) -> None:
        """End all faults."""
        self._broker_up_ms = self._deposed_until_ms = 0.0
        self._led_again_ms = dict.fromkeys(self._led_again_ms, 0.0)
        self.heal(0.0)
        self._others.end()
        for process in self._alive():
            process.frozen_until_ms = process.cut_off_until_ms = 0.0

    def _gap(self, fault: str) -> float:
        mean = _STEPS_BETWEEN[fault] * (_RARER_AT_PROJECTIONS if self._at_projections else 1)
        return self._streams.of(fault).expovariate(1 / mean)

    def _alive(self) -> list[SimProcess]:
        targets = self._targets
        return [
            *(() if self._at_projections else targets.relay_slots.alive()),
            *targets.projection_slots.alive(),
            *targets.repair_slots.alive(),
        ]

    def _do(self, fault: str) -> bool:
        targets, rng = self._targets, self._streams.of(fault)
        match fault:
            case "database_crash":
                targets.database.crash()
            case "broker_down":
                targets.broker.reachable = False
                self._broker_up_ms = targets.scheduler.now_ms + rng.choice((20.0, 900.0, 12_000.0))
            case "lost_marks":
                return self._lose_leaders(rng)
            case "stale_leader":
                self._depose_leader(rng)
                return False  # counted when it responds
            case "other_producers":
                # A relay without a cursor refuses topics that hold records.
                return len(targets.oracle.cursors) >= max(1, self._shards) and self._others.act()
            case "compaction":
                return targets.broker.compact(rng)
            case "rebalance":
                for group in targets.groups[1:] if self._at_projections else targets.groups:
                    group.mix()
            case "restore":
                return self._back_up_or_restore()
            case "switch_over" | "failover":
                return self._promote(rng.choice((1, 2, 5)) if fault == "failover" else 0)
            case "takeover":
                return self._take_over(rng)
            case _:
                return self._hit_a_process(fault, rng)
        return True

    def _hit_a_process(self, fault: str, rng: Random) -> bool:
        if not (alive := self._alive()):
            return False
        self._do_to(rng.choice(alive), fault, rng)
        return True

    def _do_to(self, process: SimProcess, fault: str, rng: Random) -> None:
        now_ms = self._targets.scheduler.now_ms
        match fault:
            case "crash":
                self._targets.scheduler.kill(process)
            case "zombie":
                process.frozen_until_ms = now_ms + rng.choice((500.0, 8_000.0, 20_000.0))
            case "stop":
                process.stop(now_ms)
            case "cut_off":
                process.cut_off_until_ms = now_ms + rng.choice((500.0, 9_000.0, 30_000.0))
            case "clock_jump":
                process.wall_offset_ms += rng.choice((-86_400_000, -900, 900, 86_400_000))

    def _lose_leaders(self, rng: Random) -> bool:
        """Make partitions leaderless, so that a transaction that ends meanwhile loses markers."""
        now_ms, broker = self._targets.scheduler.now_ms, self._targets.broker
        places = broker.places_in_use()
        if not places:
            return False
        for place in rng.sample(places, rng.randint(1, len(places))):
            self._led_again_ms[place] = now_ms + rng.choice((5.0, 300.0, 6_000.0))
            broker.lead(*place, led=False)
        return True

    def _depose_leader(self, rng: Random) -> None:
        """Make a broker lose partitions unknowingly, so that it reports stale offsets."""
        broker = self._targets.broker
        if broker.deposed or not broker.reachable:
            return
        led = [
            (name, number)
            for name, topic in broker.topics().items()
            for number, partition in enumerate(topic.partitions)
            if partition.has_leader and rng.random() < 0.4
        ]
        broker.deposed = broker.ends(led)
        self._deposed_until_ms = self._targets.scheduler.now_ms + rng.choice((3_000.0, 30_000.0))

    def _take_over(self, rng: Random) -> bool:
        """Start another relay while the old one keeps running and must detect the takeover."""
        alive = self._targets.relay_slots.alive()
        if not alive:
            return False
        old = rng.choice(alive)
        self._targets.relay_slots.replace(old)
        if self._targets.relays.grouped:  # there it would live on for ever
            old.stop(self._targets.scheduler.now_ms)
        return True

    def _promote(self, lost: int) -> bool:
        """Promote a standby that lacks the last `lost` durable transactions."""
        database, oracle = self._targets.database, self._targets.oracle
        if not self._has_standby or oracle.needs_operator:
            return False
        database.promote(max(0, database.flushed - lost))
        self._counts["failover_refused"] += oracle.needs_operator
        return True

    def _back_up_or_restore(self) -> bool:
        """Take a backup; or put it back, if that cannot stay hidden from the relay."""
        database, oracle = self._targets.database, self._targets.oracle
        if oracle.needs_operator:
            return False
        if self._backup is None:
            self._backup = database.restored_later()
            self._backup.__enter__()
            self._backup_witnesses = set(database.state().values())
            return False
        witnesses = {cursor.identity.witness for cursor in oracle.cursors}
        if not witnesses or witnesses & self._backup_witnesses:
            return False
        if len(oracle.cursors) < self._shards and self._may_hide_a_cursor():
            self._counts["restore_behind_a_deposed_leader"] += 1
        # A restore takes longer than any transaction may be open: no commit is under way any more.
        self._targets.broker.advance(_TRANSACTION_MS)
        if len(oracle.cursors) < self._shards:
            # A shard that is just starting may not know of the others, which is not a bug.
            self._targets.relays.kill_all()
        oracle.restore()
        self._backup.__exit__(None, None, None)
        database.crash()
        return True

    def _may_hide_a_cursor(self) -> bool:
        """Return whether a deposed leader answers for a partition of the cursor topic."""
        return any(topic.endswith("--cursors") for topic, _ in self._targets.broker.deposed)
