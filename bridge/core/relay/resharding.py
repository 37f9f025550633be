"""The plan and the cursors for changing the number of shards.

Each shard has its own position, and an entity may move from any shard to any other. The steps:

1. *mark*: flag each old shard's cursor, so that no relay runs on it.
2. *align*: each old shard publishes its own entities up to one common position.
3. *move*: copy each parked entity to the partition of its new shard.
4. *finish*: set each new shard's cursor to that position, and delete the entities that moved away.

Each step of each shard is one transaction under that shard's transactional id. The cursors record
the progress, so resharding can be interrupted anywhere. No new shard publishes before all old ones
are aligned.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import reduce

from bridge.core.model.cursor import (
    Cursor,
    JournalIdentity,
    Resharding,
    TopicIdentity,
    furthest_behind,
)
from bridge.core.model.positions import (
    BackfillPosition,
    GapsPosition,
    Position,
    WatermarkPosition,
    WindowPosition,
    all_gaps,
    progress_key,
)
from bridge.core.plurals import count_of
from bridge.errors import OperatorError

__all__ = [
    "ReshardPlan",
    "alignment_position",
    "final_cursor",
    "merged_topics",
    "plan_reshard",
    "unfinished",
]


@dataclass(frozen=True, slots=True)
class ReshardPlan:
    """The progress of a resharding.

    Attributes:
        old: the cursors of the unfinished old shards, by number. A shard that never ran has none.
        marked: the shards, old and new, whose cursor is flagged.
        finished: the finished shards.
    """

    change: Resharding
    old: Mapping[int, Cursor]
    marked: frozenset[int]
    finished: frozenset[int]

    @property
    def is_done(self) -> bool:
        """Whether nothing is left to do."""
        return self.change.before == self.change.after

    @property
    def unfinished(self) -> list[int]:
        """The unfinished shards, old and new."""
        shards = range(max(self.change.before, self.change.after))
        return [shard for shard in shards if shard not in self.finished]


def plan_reshard(journal: str, cursors: Iterable[Cursor], shards: int) -> ReshardPlan:
    """Return the remaining work to give a journal `shards` shards.

    Args:
        cursors: the latest cursor of each partition of the cursor topic; at least one.

    Raises:
        OperatorError: another change is unfinished, or the backfill is not complete.
    """
    found = {cursor.shard: cursor for cursor in cursors}
    begun = {cursor.resharding for cursor in found.values() if cursor.resharding}
    if other := next((c for c in begun if c.reanchors or c.after != shards), None):
        raise unfinished(journal, other)
    before = max((cursor.shards for cursor in found.values() if cursor.in_use), default=0)
    change = next(iter(begun), Resharding(before, shards))
    if change.before == change.after:
        return ReshardPlan(change, {}, frozenset(), frozenset())
    marked = frozenset(n for n, cursor in found.items() if cursor.resharding)
    done = {n for n, cursor in found.items() if not cursor.resharding and cursor.shards == shards}
    old = {n: c for n, c in found.items() if n < change.before and n not in done}
    backfilling = [n for n, c in old.items() if isinstance(c.position, BackfillPosition)]
    if backfilling:
        raise OperatorError(
            f"journal {journal}: shard {backfilling[0]} is still publishing the backfill, the "
            "rows from before the installation",
            f"let relays with relay.shards={change.before} finish it: see `bridge status`",
            code="command-refused",
        )
    return ReshardPlan(change, old, marked, frozenset(done) if begun else frozenset())


def unfinished(journal: str, change: Resharding) -> OperatorError:
    """Return the error for a journal whose cursors are in the middle of a change."""
    if change.reanchors:
        what = "the re-anchoring of its cursors, or its cut-over,"
        hint = "run `bridge cursors reanchor` again. If it was a cut-over, run `bridge cut-over`"
    else:
        what = f"the change from {change.before} to {count_of(change.after, 'shard')}"
        hint = f"run `bridge cursors reshard --shards {change.after}` again"
    return OperatorError(
        f"journal {journal}: {what} is not finished", hint, code="change-unfinished"
    )


def alignment_position(cursors: Iterable[Cursor]) -> Position:
    """Return the position to align on: no shard has published anything after it."""
    ends = [_end(cursor.position) for cursor in cursors]
    if all_gaps(ends):
        return reduce(GapsPosition.joined, ends)
    if unordered := [end for end in ends if isinstance(end, WatermarkPosition)]:
        # Scanning from an earlier position duplicates nothing, because the heads decide. The
        # statistics are reset, so that one shard's counts are not copied to all.
        feed = min(end.feed for end in unordered)
        after = min(unordered, key=progress_key).after
        return WatermarkPosition(
            after, feed=feed, has_baseline=all(end.has_baseline for end in unordered)
        )
    return max(ends, key=progress_key)


def merged_topics(plan: ReshardPlan) -> tuple[TopicIdentity, ...]:
    """Return the topics that any old shard has used."""
    slowest = furthest_behind(plan.old.values())
    return slowest.topics if slowest else ()


def final_cursor(
    plan: ReshardPlan, shard: int, position: Position, identity: JournalIdentity, owner: str
) -> Cursor:
    """Return the cursor that finishes a shard, or that records its removal.

    Args:
        identity: must have the shard's own witness.
    """
    slowest = furthest_behind(plan.old.values())
    if slowest is None:
        raise ValueError("at least one old shard is not finished")
    latest_origin = max((c.origin for c in plan.old.values()), key=progress_key)
    return replace(
        slowest,
        shard=shard,
        shards=plan.change.after,
        owner=owner,
        identity=replace(identity, log=None),  # it may be older than `position`
        origin=latest_origin,
        position=position,
        rows=plan.old[shard].rows if shard in plan.old else 0,
        resharding=None,
        last_events=None,
    )


def _end(position: Position) -> Position:
    """Return the end of the current window, or `position` itself between windows."""
    match position:
        case WindowPosition(_, new) if new is not None:
            return WindowPosition(new)
    return position
