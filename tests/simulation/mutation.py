"""Deliberate faults of the product: what the simulation has to find.

Each replaces one decision on which a promise rests. A simulation that lets one pass proves nothing.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from typing import Any

from tests.simulation.plan import Plan

__all__ = ["Mutation"]


@dataclass(frozen=True, slots=True)
class Mutation:
    """A fault, and within how many seeds it is found.

    Attributes:
        makes: replaces what has to be replaced, for as long as the context lasts.
        trouble: faults of the world without which this one does no harm.
        world: what else of the plans is set, by its name, so that it shows soon.
    """

    name: str
    within: int
    makes: Callable[[], AbstractContextManager[object]]
    trouble: frozenset[str] = frozenset()
    world: Mapping[str, Any] = field(default_factory=dict)

    def plans(self) -> Iterator[Plan]:
        """The worlds in which it has to be found."""
        for seed in range(self.within):
            plan = Plan.of_seed(seed)
            faults = plan.faults - {"prepared", "stale_leader"} | self.trouble
            usual = {"faults": faults, "projections": 0, "ordering": "snapshot"}
            yield replace(plan, **{**usual, **self.world})
