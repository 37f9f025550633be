"""Mutations: deliberate bugs that the simulation must find.

Each replaces one decision that a guarantee depends on. A simulation that misses one proves nothing.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from typing import Any

from tests.simulation.plan import Plan

__all__ = ["Mutation"]


@dataclass(frozen=True, slots=True)
class Mutation:
    """A deliberate bug, and within how many seeds it must be found.

    Attributes:
        apply: returns a context manager that patches the product.
        required_faults: injected faults without which the bug does no harm.
        world: further `Plan` fields that make it show sooner.
    """

    name: str
    within: int
    apply: Callable[[], AbstractContextManager[object]]
    required_faults: frozenset[str] = frozenset()
    world: Mapping[str, Any] = field(default_factory=dict)

    def plans(self) -> Iterator[Plan]:
        """Yield the plans in which it must be found."""
        for seed in range(self.within):
            plan = Plan.of_seed(seed).with_plain_projection().on_one_primary().without_compaction()
            faults = (
                plan.faults
                - {"prepared", "stale_leader", "other_producers", "snapshots", "clean_up"}
                | self.required_faults
            )
            usual = {"faults": faults, "projections": 0, "ordering": "snapshot"}
            yield replace(plan, **{**usual, **self.world})
