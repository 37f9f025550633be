"""Runs many seeds on all cores, or replays one, as set by environment variables."""

import os
import time
from collections import Counter
from multiprocessing import get_context

from tests.simulation.plan import Plan
from tests.simulation.shrinking import shrink
from tests.simulation.silence import silenced
from tests.simulation.world import Result, run_plan

__all__ = ["main"]

_SHRUNK = 3
_CHUNK = 20
_CHUNKS_OF_PROCESS = 25
"""Worker processes are replaced periodically, because killed fibers leak memory."""

_SHOWN = (
    ("crash", "crashes"),
    ("zombie", "zombies"),
    ("takeover", "takeovers"),
    ("stop", "planned stops"),
    ("rebalance", "rebalances"),
    ("cut_off", "relays cut off from the brokers"),
    ("unknown_commit", "unknown outcomes"),
    ("duplicate_response", "commits asked for twice"),
    ("lost_answer", "lost answers"),
    ("unavailable", "refused calls"),
    ("slow", "slow calls"),
    ("broker_down", "outages of the brokers"),
    ("lost_marks", "partitions without leaders"),
    ("unmarked", "records left without a mark"),
    ("owed", "of them committed ones"),
    ("other_producers", "writes of other producers to the tag topics"),
    ("compaction", "runs of the log cleaner that removed records"),
    ("tombstones", "tombstones"),
    ("superseded", "late events left out of compacted topics"),
    ("snapshots", "deletions after a snapshot"),
    ("deleted_unpublished", "events deleted before they were published"),
    ("from_zero", "events with the number 0"),
    ("created_again", "events that repeated a number"),
    ("database_crash", "database crashes"),
    ("clock_jump", "clock jumps"),
    ("late_commit", "late commits"),
    ("prepared", "prepared transactions"),
    ("rollback", "rollbacks"),
    ("repeated_row", "repeated rows"),
    ("inversion", "inversions"),
    ("poison", "events that cannot be published"),
    ("released", "releases of parked entities"),
    ("restore", "restored backups"),
    ("switch_over", "switch-overs"),
    ("failover", "failovers that lost transactions"),
    ("failover_refused", "of them with transactions that a cursor covered"),
    ("stale_leader", "stale answers of deposed leaders"),
    ("transactions", "writers' transactions"),
    ("relay_starts", "starts of a relay"),
    ("rows_published", "rows published"),
    ("late_marked", "records marked late"),
    ("events_applied", "events applied to read models"),
    ("handler_error", "random failures of handlers"),
    ("bad_event", "failures of bad events"),
    ("dead_letters_retried", "dead letters applied by a retry"),
    ("reset", "resets of a projection"),
)


def _run_seed(seed: int) -> Result:
    with silenced():
        return run_plan(Plan.of_environment(seed))


def _report_shrunk(failed: Result) -> None:
    with silenced():
        small = shrink(failed.plan, lambda plan: run_plan(plan).failure is not None)
        failure = run_plan(small).failure
    print(f"shrunk: {failure}\n  {small.command}", flush=True)


def _run_many(seeds: range) -> int:
    counts: Counter[str] = Counter()
    failures: list[Result] = []
    began = time.monotonic()
    with get_context("spawn").Pool(maxtasksperchild=_CHUNKS_OF_PROCESS) as pool:
        for result in pool.imap_unordered(_run_seed, seeds, chunksize=_CHUNK):
            counts += result.counts
            if result.failure is not None:
                failures.append(result)
                plan = result.plan
                print(f"seed {plan.seed} fails: {result.failure}\n  {plan.command}", flush=True)
    for name, shown in _SHOWN:
        print(f"{counts[name]:>12,}  {shown}")
    seconds = time.monotonic() - began
    print(f"{len(seeds):,} seeds in {seconds:.0f} s: {len(failures)} failed", flush=True)
    for failed in failures[:_SHRUNK]:
        _report_shrunk(failed)
    return len(failures)


def main() -> int:
    """Run the simulations; return 1 if a guarantee was violated."""
    if seed := os.environ.get("SEED"):
        result = _run_seed(int(seed))
        print(result.failure or f"seed {seed} holds: {dict(result.counts)}")
        return result.failure is not None
    first = int(os.environ.get("FIRST") or 0)
    return _run_many(range(first, first + int(os.environ.get("SEEDS") or 10_000))) > 0
