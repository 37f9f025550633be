"""Deliberate faults in the handling of compacted topics."""

from unittest.mock import patch

from bridge.relay.shard.transactions.late_records import LateRecordFilter
from tests.simulation.mutation import Mutation

__all__ = ["COMPACTION_MUTATIONS"]

_LATE = {"faults": frozenset({"compaction", "inversion"})}


def _last_numbers(number):
    def found(_, tp, keys):
        return {(*tp, key): number for key in keys}

    return patch.object(LateRecordFilter, "_last_numbers", found)


COMPACTION_MUTATIONS = (
    Mutation("older-state-published", 50, lambda: _last_numbers(0), world=_LATE),
    Mutation("every-late-event-dropped", 50, lambda: _last_numbers(2**62), world=_LATE),
)
