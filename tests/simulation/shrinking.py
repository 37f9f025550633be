"""Shrinks a failing plan to a smaller one that still fails."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from tests.simulation.plan import FAULTS, Plan

__all__ = ["shrink"]


def shrink(plan: Plan, fails: Callable[[Plan], bool], *, tries: int = 200) -> Plan:
    """Return a plan with fewer faults, actors and steps for which `fails` is still true."""
    smaller = True
    while smaller:
        smaller = False
        for candidate in _candidates(plan):
            tries -= 1
            if tries < 0:
                return plan
            if fails(candidate):
                plan, smaller = candidate, True
                break
    return plan


def _candidates(plan: Plan) -> Iterator[Plan]:
    """Smaller by one thing each, the greatest savings first."""
    for steps in (plan.steps // 2, plan.steps * 3 // 4, plan.steps - 10, plan.steps - 1):
        if 0 < steps < plan.steps:
            yield replace(plan, steps=steps)
    for fault in FAULTS:
        if fault in plan.faults:
            yield replace(plan, faults=plan.faults - {fault})
    if plan.relays > 1:
        yield replace(plan, relays=plan.relays - 1)
    if plan.writers > 1:
        yield replace(plan, writers=plan.writers - 1)
    if plan.entities > 1:
        yield replace(plan, entities=plan.entities - 1)
    if plan.shards > 0:
        yield replace(plan, shards=plan.shards - 1)
    if plan.handler != "event":
        yield replace(plan, handler="event")
    if plan.projections > 0:
        yield replace(plan, projections=plan.projections - 1)
