"""What happens to servers and processes between two steps of a world."""

from collections import Counter
from contextlib import AbstractContextManager
from dataclasses import dataclass
from random import Random

from tests.simulation.cluster import SimBroker, SimDatabase
from tests.simulation.coordinator import Coordinator
from tests.simulation.oracle import Oracle
from tests.simulation.plan import Plan, RandomStreams
from tests.simulation.processes import ProcessSlots, SimProcess
from tests.simulation.projections import ProjectionProcess
from tests.simulation.relays import RelayProcess, Relays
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
}
"""Mean number of steps between two faults of a kind."""

_TRANSACTION_MS = 15_000.0


@dataclass(frozen=True, slots=True)
class FaultTargets:
    """Everything that can be struck.

    Attributes:
        groups: coordinators of the relays and of the projections.
    """

    scheduler: Scheduler
    broker: SimBroker
    database: SimDatabase
    truth: Oracle
    groups: tuple[Coordinator, Coordinator]
    relays: Relays
    relay_slots: ProcessSlots[RelayProcess]
    projection_slots: ProcessSlots[ProjectionProcess]


class Nemesis:
    """Strikes as the plan's faults say, at random steps."""

    def __init__(
        self, plan: Plan, streams: RandomStreams, field: FaultTargets, counts: Counter[str]
    ) -> None:
        self._shards = plan.shards
        self._streams = streams
        self._field = field
        self._counts = counts
        self._next = {name: self._gap(name) for name in _STEPS_BETWEEN if name in plan.faults}
        self._broker_up_ms = 0.0
        self._led_again_ms: dict[tuple[str, int], float] = {}
        self._deposed_until_ms = 0.0
        self._backup: AbstractContextManager[None] | None = None
        self._backup_witnesses: set[str] = set()

    def strike(self, step: int) -> None:
        """Do what is due."""
        for fault, at_step in self._next.items():
            if step >= at_step:
                self._next[fault] = step + self._gap(fault)
                hit = self._do(fault)
                self._counts[fault] += hit
                if fault == "lost_marks" and not hit:
                    self._next[fault] = step + 1  # it waits for a transaction that it can hit

    def let_up(self, now_ms: float) -> None:
        """Brokers that were down for long enough come back."""
        if now_ms >= self._broker_up_ms and not self._field.broker.reachable:
            self._field.broker.reachable = True
            self._field.broker.leader_epoch += 1
        if now_ms >= self._deposed_until_ms:
            self._field.broker.deposed.clear()
        for place in [p for p, at_ms in self._led_again_ms.items() if now_ms >= at_ms]:
            del self._led_again_ms[place]
            self._field.broker.lead(*place, led=True)

    def end(self) -> None:
        """Nothing is held up any more."""
        self._broker_up_ms = self._deposed_until_ms = 0.0
        self._led_again_ms = dict.fromkeys(self._led_again_ms, 0.0)
        self.let_up(0.0)
        for life in self._alive():
            life.frozen_until_ms = life.cut_off_until_ms = 0.0

    def _gap(self, fault: str) -> float:
        return self._streams.of(fault).expovariate(1 / _STEPS_BETWEEN[fault])

    def _alive(self) -> list[SimProcess]:
        return [*self._field.relay_slots.alive(), *self._field.projection_slots.alive()]

    def _do(self, fault: str) -> bool:
        field, rng = self._field, self._streams.of(fault)
        match fault:
            case "database_crash":
                field.database.crash()
            case "broker_down":
                field.broker.reachable = False
                self._broker_up_ms = field.scheduler.now_ms + rng.choice((20.0, 900.0, 12_000.0))
            case "lost_marks":
                return self._lose_leaders(rng)
            case "stale_leader":
                self._depose_leader(rng)
                return False  # counted when it answers
            case "rebalance":
                for group in field.groups:
                    group.mix()
            case "restore":
                return self._back_up_or_restore()
            case "takeover":
                return self._take_over(rng)
            case _:
                alive = self._alive()
                if not alive:
                    return False
                self._do_to(rng.choice(alive), fault, rng)
        return True

    def _do_to(self, life: SimProcess, fault: str, rng: Random) -> None:
        now_ms = self._field.scheduler.now_ms
        match fault:
            case "crash":
                self._field.scheduler.kill(life)
            case "zombie":
                life.frozen_until_ms = now_ms + rng.choice((500.0, 8_000.0, 20_000.0))
            case "stop":
                life.stop(now_ms)
            case "cut_off":
                life.cut_off_until_ms = now_ms + rng.choice((500.0, 9_000.0, 30_000.0))
            case "clock_jump":
                life.wall_offset_ms += rng.choice((-86_400_000, -900, 900, 86_400_000))

    def _lose_leaders(self, rng: Random) -> bool:
        """An open transaction that ends meanwhile leaves no mark in some of its partitions."""
        now_ms, broker = self._field.scheduler.now_ms, self._field.broker
        places = broker.places_in_use()
        if not places:
            return False
        for place in rng.sample(places, rng.randint(1, len(places))):
            self._led_again_ms[place] = now_ms + rng.choice((5.0, 300.0, 6_000.0))
            broker.lead(*place, led=False)
        return True

    def _depose_leader(self, rng: Random) -> None:
        """A broker loses some partitions without knowing, and goes on telling their old ends."""
        broker = self._field.broker
        if broker.deposed or not broker.reachable:
            return
        led = [
            (name, number)
            for name, topic in broker.topics().items()
            for number, partition in enumerate(topic.partitions)
            if partition.has_leader and rng.random() < 0.4
        ]
        broker.deposed = broker.ends(led)
        self._deposed_until_ms = self._field.scheduler.now_ms + rng.choice((3_000.0, 30_000.0))

    def _take_over(self, rng: Random) -> bool:
        """Another relay begins while the old one lives on, and has to find out by itself."""
        alive = self._field.relay_slots.alive()
        if not alive:
            return False
        old = rng.choice(alive)
        self._field.relay_slots.replace(old)
        if self._field.relays.grouped:  # there it would live on for ever
            old.stop(self._field.scheduler.now_ms)
        return True

    def _back_up_or_restore(self) -> bool:
        """Take a backup; or put it back, if that cannot stay hidden from the relay."""
        database, truth = self._field.database, self._field.truth
        if truth.restored:
            return False
        if self._backup is None:
            self._backup = database.restored_later()
            self._backup.__enter__()
            self._backup_witnesses = set(database.state().values())
            return False
        witnesses = {cursor.identity.witness for cursor in truth.cursors}
        if not witnesses or witnesses & self._backup_witnesses:
            return False
        # A restore takes longer than any transaction may be open: no commit is under way any more.
        self._field.broker.advance(_TRANSACTION_MS)
        if len(truth.cursors) < self._shards:
            # One that is just beginning may not know of the others: that is no fault of it.
            self._field.relays.kill_all()
        truth.restore()
        self._backup.__exit__(None, None, None)
        database.crash()
        return True
