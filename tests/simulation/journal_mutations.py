"""Deliberate faults in reading a journal: its windows, its durability, its identity."""

from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from bridge.core.model.cursor import Cursor
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import WindowPosition
from bridge.core.relay.batching import BatchStep
from bridge.core.relay.effects import Attached
from bridge.core.relay.machine import RelayMachine
from bridge.journals.shared.restores import witness
from bridge.relay.shard.publisher import ShardPublisher
from bridge.relay.shard.reader import ShardReader
from tests.doubles.journals import snapshot as memory_journal
from tests.doubles.journals.database import MemoryDatabase
from tests.doubles.journals.identity import _MemoryState
from tests.doubles.journals.snapshot import MemoryJournal
from tests.simulation.mutation import Mutation

__all__ = ["JOURNAL_MUTATIONS", "any_shard_starts_first"]

_RESTORE = frozenset({"restore"})
_FAILOVER = frozenset({"failover"})
_STARTS = {
    "faults": frozenset({"zombie", "takeover", "slow", "unavailable", "lost_answer"}),
    "relays": 2,
    "shards": 0,
    "steps": 400,
}


def _sorted_by_txid() -> AbstractContextManager[object]:
    remaining = MemoryJournal._remaining

    def by_txid(journal: MemoryJournal, window: WindowPosition) -> Any:
        txids = {s.row.place: s.txid for s in journal._database.rows()}
        return sorted(remaining(journal, window), key=lambda row: (txids[row.place], row.place))

    return patch.object(MemoryJournal, "_remaining", by_txid)


def _no_xip_below() -> AbstractContextManager[object]:
    return patch.object(
        memory_journal, "in_window", lambda txid, old, new: txid >= old.xmax and new.sees(txid)
    )


def _snapshot_without_open() -> AbstractContextManager[object]:
    def snapshot(database: MemoryDatabase) -> PgSnapshot:
        xmax = database._latest_ended + 1
        return PgSnapshot(xmax, xmax, frozenset())

    return patch.object(MemoryDatabase, "snapshot", snapshot)


def _no_barrier() -> AbstractContextManager[object]:
    read = MemoryJournal.read

    def without(journal: MemoryJournal, position: Any, *, settle: bool) -> Any:
        with patch.object(journal._database, "flush", lambda: None):
            return read(journal, position, settle=settle)

    return patch.object(MemoryJournal, "read", without)


def _no_witness() -> AbstractContextManager[object]:
    return patch.object(witness, "require_same", lambda *_: None)


def _position_of_window() -> AbstractContextManager[object]:
    def position(step: BatchStep[Any]) -> Any:
        window = step.window
        if step.end is None and isinstance(window, WindowPosition) and window.new is not None:
            return WindowPosition(window.new)
        return step.end or window

    return patch.object(BatchStep, "position", property(position))


def _first_page_only() -> AbstractContextManager[object]:
    cut = MemoryJournal._cut
    return patch.object(MemoryJournal, "_cut", lambda self, rows: (cut(self, rows)[0], False))


def _nothing_recent() -> AbstractContextManager[object]:
    attach = MemoryJournal.attach

    def forgetful(journal: MemoryJournal, cursor: Cursor | None) -> Attached:
        return replace(attach(journal, cursor), recent=())

    return patch.object(MemoryJournal, "attach", forgetful)


def _witness_driven_out() -> AbstractContextManager[object]:
    return patch.object(witness, "_is_superseded", lambda *_: False)


def _begins_on_a_restored_journal() -> AbstractContextManager[object]:
    return patch.object(ShardReader, "_require_siblings_accept", lambda *_: None)


def any_shard_starts_first() -> AbstractContextManager[object]:
    return patch.object(ShardPublisher, "_sibling", lambda publisher: publisher._siblings.any())


def _any_descendant_accepted() -> AbstractContextManager[object]:
    return patch.object(_MemoryState, "missing_log", lambda *_: None)


def _log_not_advanced() -> AbstractContextManager[object]:
    return patch.object(RelayMachine, "_note_log", lambda *_: None)


def _no_switch_over_accepted() -> AbstractContextManager[object]:
    return patch.object(_MemoryState, "missing_log", lambda *_: "it is another server")


JOURNAL_MUTATIONS = (
    Mutation("window-sorted-by-txid", 100, _sorted_by_txid),
    Mutation("window-without-open-ones-below", 100, _no_xip_below),
    Mutation("snapshot-without-open-ones", 100, _snapshot_without_open),
    Mutation("no-durability-barrier", 100, _no_barrier),
    Mutation("witness-not-checked", 100, _no_witness, _RESTORE),
    Mutation("position-of-the-window", 100, _position_of_window),
    Mutation("witness-of-a-successor-driven-out", 200, _witness_driven_out, world=_STARTS),
    Mutation("first-page-of-a-window-only", 100, _first_page_only),
    Mutation("recent-events-not-recalled", 100, _nothing_recent),
    Mutation("shard-begins-on-a-restored-journal", 100, _begins_on_a_restored_journal, _RESTORE),
    Mutation("lossy-failover-taken-for-a-switch-over", 100, _any_descendant_accepted, _FAILOVER),
    Mutation("log-position-not-advanced", 500, _log_not_advanced, _FAILOVER),
    Mutation("switch-over-refused", 100, _no_switch_over_accepted, frozenset({"switch_over"})),
)
