"""Deliberate faults of projections."""

from collections.abc import AsyncIterator
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, patch

from bridge.core.projection.merge import Lane
from bridge.core.projection.offsets import AppliedEvents, PartitionOwnership
from bridge.projections.stores.base import ClaimLostError
from bridge.projections.stores.control import DeadLetter, entity_of
from bridge.projections.stores.memory import MemoryControl, MemoryStore
from bridge.projections.worker.applier import Applier
from bridge.projections.worker.lanes import LaneFinder
from bridge.records.subscription import Subscription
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
    return patch.object(Subscription, "takes", lambda *_: True)


def _topics_not_merged() -> AbstractContextManager[object]:
    return patch.object(LaneFinder, "lanes", AsyncMock(return_value=[]))


def _no_look_ahead() -> AbstractContextManager[object]:
    return patch.object(Lane, "_is_cleared", lambda *_: True)


def _duplicates_told_by_number() -> AbstractContextManager[object]:
    return patch("bridge.core.projection.offsets.has_digest", lambda *_: True)


def _number_zero_dropped() -> AbstractContextManager[object]:
    is_new = AppliedEvents.is_new
    return patch.object(
        AppliedEvents, "is_new", lambda known, event: event.sequence_nr > 0 and is_new(known, event)
    )


def _no_waiting_after_dead_letter() -> AbstractContextManager[object]:
    return patch.object(MemoryControl, "is_waiting", lambda *_: False)


def _dead_letter_taken_twice() -> AbstractContextManager[object]:
    def is_first(control: MemoryControl, projection: str, letter: DeadLetter) -> bool:
        return control.is_waiting(projection, entity_of(letter.event))

    return patch.object(MemoryControl, "_is_first", is_first)


def _dead_letters_dropped() -> AbstractContextManager[object]:
    return patch.object(Applier, "_add_dead_letters", AsyncMock())


def _reset_keeps_dedupe_state() -> AbstractContextManager[object]:
    restart = MemoryStore.restart

    def keeping(store: MemoryStore, *arguments: Any) -> None:
        heads = store._heads
        restart(store, *arguments)
        store._heads = heads

    return patch.object(MemoryStore, "restart", keeping)


def _reset_keeps_dead_letters() -> AbstractContextManager[object]:
    reset = MemoryControl.reset

    @asynccontextmanager
    async def keeping(control: MemoryControl, *arguments: Any) -> AsyncIterator[Any]:
        async with reset(control, *arguments) as tx:
            yield tx
            letters = control._letters
        control._letters = letters

    return patch.object(MemoryControl, "reset", keeping)


def _reset_does_not_fence() -> AbstractContextManager[object]:
    """Let a claim outlive a reset: the epoch stays, and it alone is compared."""
    restart = MemoryStore.restart

    def keeping(store: MemoryStore, *arguments: Any) -> None:
        before = store._offsets
        restart(store, *arguments)
        for key in store._offsets.keys() & before.keys():
            store._offsets[key] = replace(store._offsets[key], epoch=before[key].epoch)

    def require(store: MemoryStore, claim: PartitionOwnership) -> None:
        store.require_no_reset(claim.key.projection)
        if claim.key not in store._offsets or store._offsets[claim.key].epoch != claim.epoch:
            raise ClaimLostError

    return patch.multiple(MemoryStore, restart=keeping, _require=require)


def _commits_during_reset() -> AbstractContextManager[object]:
    return patch.object(MemoryStore, "resetting", lambda *_: nullcontext())


def _world(*faults: str, handler: str = "event") -> dict[str, object]:
    return _WORKERS | {"faults": frozenset(faults), "steps": 4_000, "handler": handler}


PROJECTION_MUTATIONS = (
    Mutation("no-fence-between-workers", 100, _no_fence_between_workers, world=_WORKERS),
    Mutation(
        "event-taken-from-each-of-its-topics", 100, _taken_from_each_topic, world={"projections": 2}
    ),
    Mutation(
        "no-waiting-after-a-dead-letter",
        20,
        _no_waiting_after_dead_letter,
        world=_world("bad_event", handler="batch"),
    ),
    Mutation("topics-not-merged", 20, _topics_not_merged, world=_world("crash")),
    Mutation("no-look-ahead", 50, _no_look_ahead, world=_world("crash", "slow")),
    Mutation("duplicates-by-number", 20, _duplicates_told_by_number, world=_world("created_again")),
    Mutation("number-zero-dropped", 20, _number_zero_dropped, world=_world("from_zero")),
    Mutation("dead-letter-taken-twice", 50, _dead_letter_taken_twice, world=_world("bad_event")),
    Mutation("dead-letters-dropped", 20, _dead_letters_dropped, world=_world("bad_event")),
    Mutation("reset-keeps-dedupe-state", 20, _reset_keeps_dedupe_state, world=_world("reset")),
    Mutation(
        "reset-keeps-dead-letters",
        50,
        _reset_keeps_dead_letters,
        world=_world("reset", "bad_event"),
    ),
    Mutation("reset-does-not-fence", 20, _reset_does_not_fence, world=_world("reset")),
    Mutation("commits-during-a-reset", 100, _commits_during_reset, world=_world("reset")),
)
