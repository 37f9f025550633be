"""Deliberate faults of projections."""

from contextlib import AbstractContextManager
from unittest.mock import patch

from bridge.envelope.subscription import Subscription
from bridge.projections.stores.memory import MemoryStore
from tests.simulation.mutation import Mutation

__all__ = ["PROJECTION_MUTATIONS"]

_WORKERS = {
    "faults": frozenset({"zombie", "cut_off", "rebalance"}),
    "relays": 1,
    "projections": 2,
    "steps": 8_000,
}


def _no_fence_between_workers() -> AbstractContextManager[object]:
    return patch.object(MemoryStore, "_require", lambda store, claim: None)  # noqa: ARG005


def _taken_from_each_topic() -> AbstractContextManager[object]:
    return patch.object(Subscription, "takes", lambda subscription, event: True)  # noqa: ARG005


PROJECTION_MUTATIONS = (
    Mutation("no-fence-between-workers", 100, _no_fence_between_workers, world=_WORKERS),
    Mutation(
        "event-taken-from-each-of-its-topics", 100, _taken_from_each_topic, world={"projections": 2}
    ),
)
