"""Mutations of the relay's state: queued rows, the dedupe window and other shards."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from bridge.core.model.cursor import Cursor
from bridge.core.relay import machine as relay_machine
from bridge.core.relay.accumulator import Accumulator
from bridge.core.relay.batching import Batcher, EncodedRow
from bridge.core.relay.dedupe import DedupeResult, DedupeWindow, _Run
from bridge.core.relay.effects import Attached
from bridge.core.relay.machine import RelayMachine, RelaySettings
from bridge.records.dead_letters import ParkingRecords
from bridge.relay.shard.reader import ShardReader
from tests.simulation.mutation import Mutation

__all__ = ["RELAY_MUTATIONS"]

_INVERSION = frozenset({"inversion"})
_BROKEN_CONNECTIONS = {"faults": frozenset({"unavailable"}), "relays": 2, "shards": 2}
_LATE_TWICE = {
    "faults": frozenset({"inversion", "repeated_row"}),
    "relays": 1,
    "shards": 0,
    "entities": 2,
}


def _no_generations() -> AbstractContextManager[object]:
    receive = RelayMachine.receive

    def any_generation(machine: RelayMachine[Any], effect: Any, outcome: Any, now: float) -> None:
        if getattr(effect, "generation", machine._generation) != machine._generation:
            effect = replace(effect, generation=machine._generation)
        receive(machine, effect, outcome, now)

    return patch.object(RelayMachine, "receive", any_generation)


def _no_put_back() -> AbstractContextManager[object]:
    return patch.object(Accumulator, "put_back", lambda accumulator, steps: None)  # noqa: ARG005


def _misclassified(taken_for_next: set[DedupeResult]) -> AbstractContextManager[object]:
    observe = DedupeWindow.observe

    def blind(window: DedupeWindow, persistence_id: str, sequence_nr: int) -> DedupeResult:
        result = observe(window, persistence_id, sequence_nr)
        return DedupeResult.NEXT if result in taken_for_next else result

    return patch.object(DedupeWindow, "observe", blind)


def _window_kept() -> AbstractContextManager[object]:
    return patch.object(DedupeWindow, "clear", lambda window: None)  # noqa: ARG005


@contextmanager
def _read_ahead_kept() -> Iterator[None]:
    reset, clear = Accumulator.reset, Batcher.clear

    def keeping(accumulator: Accumulator[Any], *args: Any) -> None:
        with patch.object(Batcher, "clear", lambda batcher: None):  # noqa: ARG005
            reset(accumulator, *args)

    with patch.object(Accumulator, "reset", keeping), patch.object(Batcher, "clear", clear):
        yield


def _not_marked_late() -> AbstractContextManager[object]:
    def unmarked(records: ParkingRecords, row: EncodedRow[Any]) -> EncodedRow[Any]:  # noqa: ARG001
        return row

    return patch.object(ParkingRecords, "mark_late", unmarked)


def _inverted_as_next() -> AbstractContextManager[object]:
    return _misclassified({DedupeResult.INVERTED, DedupeResult.UNKNOWN})


def _duplicates_as_next() -> AbstractContextManager[object]:
    return _misclassified({DedupeResult.DUPLICATE})


def _forgets_what_came_late() -> AbstractContextManager[object]:
    return patch.object(_Run, "_classify_below", lambda *_: DedupeResult.UNKNOWN)


def _shards_not_told_apart() -> AbstractContextManager[object]:
    return patch.object(ShardReader, "_own", lambda reader, rows: rows)  # noqa: ARG005


def _begins_where_others_stand() -> AbstractContextManager[object]:
    begin = relay_machine._start_position

    def at_sibling(settings: RelaySettings, attached: Attached, sibling: Cursor | None) -> Any:
        return begin(settings, attached, sibling and replace(sibling, origin=sibling.position))

    return patch.object(relay_machine, "_start_position", at_sibling)


def _goes_back_to_where_others_began() -> AbstractContextManager[object]:
    published = RelayMachine._published

    def remembering(machine: RelayMachine[Any], *outcome: Any) -> None:
        sibling = machine._sibling
        published(machine, *outcome)
        machine._sibling = sibling

    return patch.object(RelayMachine, "_published", remembering)


RELAY_MUTATIONS = (
    Mutation("late-outcomes-accepted", 100, _no_generations),
    Mutation("cut-transaction-not-put-back", 100, _no_put_back),
    Mutation("no-duplicate-filter", 100, _duplicates_as_next),
    Mutation("no-inversion-guard", 100, _inverted_as_next, _INVERSION),
    Mutation("late-not-marked", 100, _not_marked_late, _INVERSION),
    Mutation("heads-kept-when-starting-over", 100, _window_kept),
    Mutation("read-ahead-kept-when-starting-over", 100, _read_ahead_kept),
    Mutation("late-events-forgotten", 200, _forgets_what_came_late, world=_LATE_TWICE),
    Mutation("shards-not-told-apart", 100, _shards_not_told_apart),
    Mutation("shard-begins-where-others-stand", 100, _begins_where_others_stand),
    Mutation(
        "shard-goes-back-to-where-others-began",
        100,
        _goes_back_to_where_others_began,
        world=_BROKEN_CONNECTIONS,
    ),
)
