"""The guarantees hold under injected faults, and the simulation detects mutations."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from functools import cache

import pytest

from tests.simulation.all_mutations import MUTATIONS
from tests.simulation.journal_mutations import any_shard_starts_first
from tests.simulation.mutation import Mutation
from tests.simulation.plan import BY_HEADS, FAULTS, UNNUMBERED, Plan
from tests.simulation.shrinking import shrink
from tests.simulation.silence import silenced
from tests.simulation.world import Result, run_plan


def _alone(seed: int) -> Plan:
    plan = Plan.of_seed(seed).without_other_producers().without_compaction()
    return plan.without_snapshots().without_clean_up()


def _plain(seed: int) -> Plan:
    return _alone(seed).with_plain_projection().on_one_primary()


_HIDDEN_CURSOR = _alone(2865).on_one_primary()
_HIDDEN_RESTORE = "restore_behind_a_deposed_leader"


def _deleting(seed: int, ordering: str) -> Plan:
    plan = Plan.of_seed(seed)
    return replace(plan, ordering=ordering, faults=plan.faults | {"snapshots"})


_ONCE_FAILED = {
    "a deposed leader's heads made the events before a parked one look out of order": pytest.param(
        _deleting(2058, "watermark"), {"stale_leader", "poison"}, marks=pytest.mark.slow
    ),
    "a feed delivered a deleted event whose number had expired": pytest.param(
        _deleting(483, "change_stream"), {"snapshots", "late_marked"}, marks=pytest.mark.slow
    ),
    "a relay without a cursor drove out the witness of its successor": (
        Plan(95, 121, frozenset({"takeover", "lost_answer"}), relays=1, writers=2, entities=4),
        {"takeover", "lost_answer"},
    ),
    "an overtaken relay took its successor's parked entities for a lost cursor": (
        _plain(2911),
        {"takeover", "poison"},
    ),
    "a long backlog was taken for a projection that stands still": pytest.param(
        _plain(3808), {"crash", "events_applied"}, marks=pytest.mark.slow
    ),
    "a heartbeat made the simulated member forget to join again": (_plain(4435), {"cut_off"}),
    "the first heads were left open where no cursor named their topic": (
        _plain(3805),
        {"lost_marks", "unmarked"},
    ),
    "a slow beginner took its predecessor's new witness for a restore": (
        _plain(4099),
        {"slow", "takeover"},
    ),
    "a fenced relay took a deposed leader's empty partition for a lost cursor": (
        _plain(2332),
        {"stale_leader", "takeover"},
    ),
    "new shards started on a restored database while a deposed leader hid the only cursor": (
        replace(_HIDDEN_CURSOR, entities=1),
        {_HIDDEN_RESTORE, "restore", "stale_leader"},
    ),
    "the same, with the restore at that very moment": (
        Plan(219, 300, frozenset({"restore", "stale_leader", "slow", "crash"}), 3, 2, 4, shards=3),
        {_HIDDEN_RESTORE, "stale_leader"},
    ),
    "the old witness of an aborted, stale cursor hid a restore": (
        _alone(45),
        {"restore", "stale_leader"},
    ),
    "a second failover lost what the first had kept": (_alone(466), {"failover_refused"}),
    "a hanging transaction stalled a fenced relay, whose lost cursors then looked like a restore": (
        _alone(3930),
        {"lost_marks", "unmarked"},
    ),
    "a successor renewed the witness twice after a switch-over, and its only cursor was lost": (
        _alone(7107),
        {"switch_over", "lost_marks", "unmarked"},
    ),
    "a new shard took a sibling's cursor without a marker for a restore": (
        Plan.of_seed(7338).without_compaction().without_snapshots(),
        {"lost_marks", "unmarked"},
    ),
    "a new shard took a sibling's stale cursor for a restore": (
        Plan.of_seed(3241).without_snapshots(),
        {"stale_leader"},
    ),
    "the oracle took a commit under way at a second failover for one on the new primary": (
        _alone(944),
        {"failover_refused"},
    ),
    "a transaction hung in a topic that no cursor named, and held up a projection": (
        replace(Plan.of_seed(1442), projections=2),
        {"lost_marks", "unmarked"},
    ),
}
"""Worlds that found a bug, by the bug, each with the faults that must still be injected."""

_FIRST_SEEDS = {
    "any-producer-is-own": 17,
    "any-record-is-own": 14,
    "commits-during-a-reset": 10,
    "cursor-kept-across-producers": 103,
    "cursor-read-up-to-stable-offset": 12,
    "cut-transaction-not-put-back": 12,
    "heads-kept-when-starting-over": 15,
    "ids-given-up-without-second-read": 24,
    "late-events-forgotten": 38,
    "late-outcomes-accepted": 15,
    "log-position-not-advanced": 397,
    "lossy-failover-taken-for-a-switch-over": 26,
    "missing-ids-not-in-cursor": 24,
    "read-ahead-kept-when-starting-over": 15,
    "reset-keeps-dead-letters": 2,
    "stale-cursor-believed": 113,
    "stale-heads-believed": 152,
    "unknown-outcome-is-committed": 15,
    "unknown-outcome-is-resent": 50,
    "witness-of-a-successor-driven-out": 95,
}
"""Seeds that are tried first for faults that take many worlds to show; it only saves time."""

_BLOCKS = [range(first, first + 25) for first in range(0, 100, 25)]


@cache
def _result(seed: int) -> Result:
    """Return the result of a seed; each is run only once."""
    return run_plan(Plan.of_seed(seed))


@pytest.fixture(autouse=True)
def _quiet() -> Iterator[None]:
    with silenced():
        yield


@pytest.mark.parametrize("seeds", _BLOCKS, ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}")
def test_the_guarantees_hold(seeds: range) -> None:
    results = [_result(seed) for seed in seeds]
    assert [(r.failure, r.plan.command) for r in results if r.failure] == []


@pytest.mark.parametrize("ordering", BY_HEADS)
def test_each_event_of_writers_that_delete_is_published_or_counted(ordering):
    plans = [replace(Plan.of_seed(seed), ordering=ordering) for seed in range(12)]
    results = [run_plan(replace(plan, faults=plan.faults | {"snapshots"})) for plan in plans]
    assert [(r.failure, r.plan.command) for r in results if r.failure] == []
    for counted in ("snapshots", "deleted_before_init", "deleted_unpublished"):
        assert sum(result.counts[counted] for result in results), counted


@pytest.mark.parametrize("ordering", UNNUMBERED)
def test_the_clean_up_takes_only_published_rows_and_leaves_none(ordering):
    plans = [replace(Plan.of_seed(seed), ordering=ordering, projections=0) for seed in range(12)]
    results = [run_plan(replace(plan, faults=plan.faults | {"clean_up"})) for plan in plans]
    assert [(r.failure, r.plan.command) for r in results if r.failure] == []
    for counted in ("clean_up", "read_again", "released"):
        assert sum(result.counts[counted] for result in results), counted


@pytest.mark.parametrize(("plan", "faults"), _ONCE_FAILED.values(), ids=_ONCE_FAILED)
def test_worlds_that_once_failed_hold(plan: Plan, faults: set[str]) -> None:
    result = run_plan(plan)
    assert result.failure is None, plan.command
    assert {fault for fault in faults if not result.counts[fault]} == set(), plan.command


def test_a_hidden_cursor_hides_a_restore_if_any_shard_may_start_first() -> None:
    assert run_plan(_HIDDEN_CURSOR).failure is None
    with any_shard_starts_first():
        result = run_plan(_HIDDEN_CURSOR)
    assert result.counts[_HIDDEN_RESTORE] == 1
    assert "written to a restored database" in str(result.failure)


@pytest.mark.extended
@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.name)
def test_deliberate_faults_are_found(mutation: Mutation) -> None:
    plans = sorted(mutation.plans(), key=lambda plan: plan.seed != _FIRST_SEEDS.get(mutation.name))
    with mutation.apply():
        failure = next(filter(None, (run_plan(plan).failure for plan in plans)), None)
    assert failure, f"not found within {mutation.within} seeds"
    # A mutation that no longer fits the code crashes the run, which proves nothing. Nor does
    # pytest's time-out, which a run reports as its failure.
    assert not re.search("AttributeError|NameError|TypeError|pytest-timeout", failure), failure


def test_a_seed_decides_everything_whatever_the_process() -> None:
    code = (
        "from tests.simulation.plan import Plan\n"
        "from tests.simulation.silence import silenced\n"
        "from tests.simulation.world import Result, run_plan\n"
        "with silenced():\n"
        "    print([run_plan(Plan.of_seed(seed)).trace for seed in range(5)])"
    )
    traces = {
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "2")
    }
    assert len(traces) == 1


def test_every_fault_is_exercised() -> None:
    results = [_result(seed) for block in _BLOCKS for seed in block]
    counts = {name: sum(result.counts[name] for result in results) for name in FAULTS}
    assert [name for name, count in counts.items() if count == 0] == []


@pytest.mark.slow
def test_a_failure_shrinks_to_what_it_needs() -> None:
    (no_filter,) = (m for m in MUTATIONS if m.name == "no-duplicate-filter")
    with no_filter.apply():
        plan = next(plan for plan in no_filter.plans() if run_plan(plan).failure)
        small = shrink(plan, lambda candidate: run_plan(candidate).failure is not None)
        assert run_plan(small).failure is not None
    assert "repeated_row" in small.faults
    assert len(small.faults) < len(plan.faults)
    assert small.steps < plan.steps
    assert run_plan(small).failure is None


def test_a_plan_names_the_command_that_runs_it(monkeypatch: pytest.MonkeyPatch) -> None:
    plan = replace(Plan.of_seed(5), steps=87, relays=2, faults=frozenset({"crash", "zombie"}))
    for setting in plan.command.removeprefix("make simulate ").split():
        monkeypatch.setenv(*setting.split("=", 1))
    assert Plan.of_environment(5) == plan
