"""Deliberate faults in the clean-up and its queue."""

from contextlib import AbstractContextManager
from dataclasses import replace
from unittest.mock import patch

from bridge.core.clean_up import DeletionProof
from bridge.relay.process.clean_up import cleaner
from bridge.relay.shard.queue_writer import QueueWriter
from tests.simulation.mutation import Mutation

__all__ = ["CLEAN_UP_MUTATIONS"]

_WORLD = {"ordering": "unnumbered_wal"}


def _log_not_read_again() -> AbstractContextManager[object]:
    return patch.object(QueueWriter, "_read_again", lambda *_: None)


def _entry_is_proof() -> AbstractContextManager[object]:
    why_kept = DeletionProof.why_kept
    return patch.object(
        DeletionProof, "why_kept", lambda proof, row: why_kept(replace(proof, parked=()), row)
    )


def _entries_not_put_back() -> AbstractContextManager[object]:
    return patch.object(cleaner, "put_back", lambda table, due, *_: table.dequeue(due.bundles))


CLEAN_UP_MUTATIONS = (
    Mutation(
        "unqueued-events-not-read-again",
        20,
        _log_not_read_again,
        frozenset({"clean_up", "crash"}),
        _WORLD,
    ),
    Mutation(
        "entry-of-a-parked-event-is-proof",
        20,
        _entry_is_proof,
        frozenset({"clean_up", "poison"}),
        _WORLD,
    ),
    Mutation(
        "entries-of-kept-rows-dropped",
        20,
        _entries_not_put_back,
        frozenset({"clean_up", "poison"}),
        _WORLD,
    ),
)
