"""The plan that fully determines a simulation run, and its random streams."""

import os
from dataclasses import dataclass, replace
from random import Random

__all__ = [
    "BY_HEADS",
    "FAULTS",
    "PROJECTION_FAULTS",
    "SWITCH_OVERS",
    "UNNUMBERED",
    "Plan",
    "RandomStreams",
]

FAULTS = (
    "crash",
    "zombie",
    "takeover",
    "unavailable",
    "lost_answer",
    "unknown_commit",
    "duplicate_response",
    "slow",
    "broker_down",
    "database_crash",
    "clock_jump",
    "rollback",
    "late_commit",
    "repeated_row",
    "inversion",
    "restore",
    "stop",
    "rebalance",
    "cut_off",
    "poison",
    "lost_marks",
    "prepared",
    "stale_leader",
    "handler_error",
    "bad_event",
    "reset",
    "switch_over",
    "failover",
    "other_producers",
    "compaction",
    "snapshots",
    "from_zero",
    "created_again",
    "clean_up",
)
"""Everything that can go wrong, by the name under which it is switched on."""

PROJECTION_FAULTS = frozenset({"handler_error", "bad_event", "reset"})
"""Faults of handlers and events, and resets. A world with any of them has an operator."""

SWITCH_OVERS = frozenset({"switch_over", "failover"})
"""Promotions of a standby: with all durable transactions, and without the last few."""

_NUMBERINGS = frozenset({"from_zero", "created_again"})
"""Sequence numbers that start at 0, and that start again. They need a projection."""

_RARE = {"inversion": 0.25, "restore": 0.3, "poison": 0.4}
"""Faults that change the guarantees or the course of a run, with their share of the plans."""

_APART = {"lost_marks": "marks", "prepared": "prepared", "stale_leader": "stale"} | {
    name: f"with_{name}"
    for name in PROJECTION_FAULTS | SWITCH_OVERS | {"other_producers", "compaction"} | _NUMBERINGS
}
"""Faults of four plans in ten, each drawn from a stream of its own: the others stay as they are."""

BY_HEADS = ("watermark", "change_stream")
"""The orderings that use published heads."""

UNNUMBERED = {"unnumbered_wal": "wal", "unnumbered_binlog": "binlog"}
"""Those orderings for a journal without sequence numbers."""

_ORDERINGS = ("snapshot", "snapshot", "gaps", "wal", "watermark")
_WITHOUT_HORIZON = ("generic", "counter")


@dataclass(frozen=True, slots=True)
class Plan:
    """The parameters of one simulation run.

    Attributes:
        steps: scheduler steps with faults; after them the run must finish cleanly.
        relays: relay processes, including standbys.
        shards: the number of shards; 0 means one shard and no group.
        projections: processes that build the read model together.
        ordering: ``snapshot``, ``gaps``, ``wal``, ``binlog``, ``watermark``, ``change_stream``,
            ``counter``, or ``generic`` (by id, without a transaction horizon), or one of
            `UNNUMBERED`.
        handler: the projection's kind of handler, ``event`` or ``batch``.
    """

    seed: int
    steps: int
    faults: frozenset[str]
    relays: int
    writers: int
    entities: int
    shards: int = 0
    projections: int = 0
    ordering: str = "snapshot"
    handler: str = "event"

    @classmethod
    def of_seed(cls, seed: int) -> Plan:
        """The plan that a bare seed stands for."""
        rng = Random(f"{seed}:plan")
        usual = [name for name in FAULTS if name not in (*_APART, "snapshots", "clean_up")]
        faults = frozenset(name for name in usual if rng.random() < _RARE.get(name, 0.85))
        faults |= {name for name, of in _APART.items() if Random(f"{seed}:{of}").random() < 0.4}
        generic = Random(f"{seed}:generic")
        orderings = _WITHOUT_HORIZON if generic.random() < 0.2 else _ORDERINGS
        ordering = Random(f"{seed}:ordering").choice(orderings)
        if ordering == "watermark":
            ordering = Random(f"{seed}:feed").choice(BY_HEADS)
        elif ordering == "wal":
            ordering = Random(f"{seed}:log").choice(("wal", "binlog"))
            if Random(f"{seed}:numbers").random() < 0.4:
                ordering = f"unnumbered_{ordering}"
                faults |= {"clean_up"}
        if ordering in BY_HEADS and Random(f"{seed}:snapshots").random() < 0.5:
            faults |= {"snapshots"}
        projections = rng.choice((0, 0, 0, 1, 2))
        return cls(
            seed,
            # More processes share the steps.
            steps=rng.choice((600, 1_000, 1_600)) * (1 + projections),
            faults=faults,
            relays=rng.randint(1, 3),
            writers=rng.randint(1, 4),
            entities=rng.randint(1, 5),
            shards=rng.choice((0, 1, 2, 2, 3, 4)),
            projections=projections,
            ordering=ordering,
            handler=Random(f"{seed}:handler").choice(("event", "batch")),
        )

    def with_plain_projection(self) -> Plan:
        """Return the plan with a per-event handler that never fails, and without resets."""
        return replace(self, faults=self.faults - PROJECTION_FAULTS - _NUMBERINGS, handler="event")

    def on_one_primary(self) -> Plan:
        """Return the plan without switch-overs."""
        return replace(self, faults=self.faults - SWITCH_OVERS)

    def without_other_producers(self) -> Plan:
        """Return the plan in which only the relays write to the tag topics."""
        return replace(self, faults=self.faults - {"other_producers"})

    def without_compaction(self) -> Plan:
        """Return the plan in which the tag topics keep all their records."""
        return replace(self, faults=self.faults - {"compaction"})

    def without_snapshots(self) -> Plan:
        """Return the plan in which the writers delete no events."""
        return replace(self, faults=self.faults - {"snapshots"})

    def without_clean_up(self) -> Plan:
        """Return the plan in which the relays leave the rows alone."""
        return replace(self, faults=self.faults - {"clean_up"})

    @property
    def cleans_up(self) -> bool:
        """Whether the relays delete the published rows or, with an odd seed, mark them."""
        return "clean_up" in self.faults and self.ordering in UNNUMBERED

    @property
    def deletes(self) -> bool:
        """Whether the writers delete events after snapshots, before and after `bridge init`."""
        return "snapshots" in self.faults and self.ordering in BY_HEADS

    @property
    def first_number(self) -> int:
        """The sequence number of each entity's first event. Stores with heads count from 1."""
        is_free = self.projections and self.ordering not in (*BY_HEADS, *UNNUMBERED)
        return 0 if is_free and "from_zero" in self.faults else 1

    @property
    def has_dead_letters(self) -> bool:
        """Whether events may fail for good, so that an operator must retry them."""
        return bool(self.faults & {"bad_event", "created_again", "lost_marks"})

    @property
    def compacted(self) -> tuple[str, ...]:
        """The compacted tag topics. The projections count every event of theirs."""
        tags = "c" if self.projections else "abc"
        return tuple(f"shop.{tag}" for tag in tags if "compaction" in self.faults)

    @classmethod
    def of_environment(cls, seed: int) -> Plan:
        """Return the seed's plan, overridden by ``STEPS``, ``FAULTS``, ``RELAYS`` and so on."""
        plan, env = cls.of_seed(seed), os.environ
        faults = env.get("FAULTS")
        named = frozenset(faults.split(",")) - {"none"} if faults else plan.faults
        if unknown := named - set(FAULTS):
            raise SystemExit(f"FAULTS: no such fault: {', '.join(sorted(unknown))}")
        return cls(
            seed,
            int(env.get("STEPS") or plan.steps),
            named,
            int(env.get("RELAYS") or plan.relays),
            int(env.get("WRITERS") or plan.writers),
            int(env.get("ENTITIES") or plan.entities),
            int(env.get("SHARDS") or plan.shards),
            int(env.get("PROJECTIONS") or plan.projections),
            env.get("ORDERING") or plan.ordering,
            env.get("HANDLER") or plan.handler,
        )

    @property
    def command(self) -> str:
        """The command that runs exactly this."""
        faults = ",".join(name for name in FAULTS if name in self.faults) or "none"
        return (
            f"make simulate SEED={self.seed} STEPS={self.steps} RELAYS={self.relays} "
            f"WRITERS={self.writers} ENTITIES={self.entities} SHARDS={self.shards} "
            f"PROJECTIONS={self.projections} ORDERING={self.ordering} HANDLER={self.handler} "
            f"FAULTS={faults}"
        )


class RandomStreams:
    """One random stream per concern, so that disabling a fault leaves the other draws alone."""

    def __init__(self, plan: Plan) -> None:
        self._seed = plan.seed
        self._streams: dict[str, Random] = {}

    def of(self, concern: str) -> Random:
        """The stream of a concern."""
        stream = self._streams.get(concern)
        if stream is None:
            stream = self._streams[concern] = Random(f"{self._seed}:{concern}")
        return stream
