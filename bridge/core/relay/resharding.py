"""Changing the number of shards: how far a change has come, and the cursors that it commits.

Every shard stands at a place of its own, and an entity may move from any shard to any other. So:

1. *mark*: the cursor of each old shard says that the number is being changed; no relay runs on it;
2. *align*: each old shard publishes what is its own, up to one and the same place;
3. *move*: what is parked is copied to the partition of the entity's new shard;
4. *finish*: the cursor of each new shard stands at that place; copies that moved away are removed.

Each step of each shard is one transaction under that shard's fence, and cursors say how far it
came: it can be broken off anywhere. No new shard publishes before all old ones are aligned.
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
    """How far a change has come.

    Attributes:
        old: cursors of the old shards that are not finished, by number; one that has never begun
            has none.
        marked: numbers of all shards, old and new, whose cursor is marked.
        finished: numbers of the shards that are finished.
    """

    change: Resharding
    old: Mapping[int, Cursor]
    marked: frozenset[int]
    finished: frozenset[int]

    @property
    def is_done(self) -> bool:
        """Whether nothing is to be done."""
        return self.change.before == self.change.after

    @property
    def unfinished(self) -> list[int]:
        """Numbers of all shards, old and new, that are not finished."""
        shards = range(max(self.change.before, self.change.after))
        return [shard for shard in shards if shard not in self.finished]


def plan_reshard(journal: str, cursors: Iterable[Cursor], shards: int) -> ReshardPlan:
    """What is to be done to give a journal so many shards.

    Args:
        cursors: the last one of each partition of the cursor topic; at least one.

    Raises:
        OperatorError: another change was begun and not finished, or the history is not published.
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
    behind = [n for n, c in old.items() if isinstance(c.position, BackfillPosition)]
    if behind:
        raise OperatorError(
            f"journal {journal}: shard {behind[0]} is still publishing the history, the rows from "
            "before the installation",
            "let the relays finish it: see `bridge status`",
            code="command-refused",
        )
    return ReshardPlan(change, old, marked, frozenset(done) if begun else frozenset())


def unfinished(journal: str, change: Resharding) -> OperatorError:
    """The cursors of a journal are being changed, and nothing else may go on with them."""
    if change.reanchors:
        what, command = "the re-anchoring of its cursors", "reanchor"
    else:
        what = f"the change from {change.before} to {change.after} shards"
        command = f"reshard --shards {change.after}"
    return OperatorError(
        f"journal {journal}: {what} is not finished",
        f"run `bridge cursors {command}` again",
        code="change-unfinished",
    )


def alignment_position(cursors: Iterable[Cursor]) -> Position:
    """The place furthest ahead: no shard has published anything behind it."""
    ends = [_end(cursor.position) for cursor in cursors]
    if all_gaps(ends):
        return reduce(GapsPosition.joined, ends)
    if unordered := [end for end in ends if isinstance(end, WatermarkPosition)]:
        # The heads say what is published: whoever looks from further behind doubles nothing.
        # Counts begin anew: those of one shard must not become those of all.
        feed = min(end.feed for end in unordered)
        return WatermarkPosition(min(unordered, key=progress_key).after, feed=feed)
    return max(ends, key=progress_key)


def merged_topics(plan: ReshardPlan) -> tuple[TopicIdentity, ...]:
    """The topics that any old shard has used."""
    slowest = furthest_behind(plan.old.values())
    return slowest.topics if slowest else ()


def final_cursor(
    plan: ReshardPlan, shard: int, place: Position, identity: JournalIdentity, owner: str
) -> Cursor:
    """The cursor that finishes a shard, or says that it is no more.

    Args:
        identity: with a witness of the shard's own.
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
        identity=identity,
        origin=latest_origin,
        position=place,
        rows=plan.old[shard].rows if shard in plan.old else 0,
        resharding=None,
        last_events=None,
    )


def _end(position: Position) -> Position:
    """Where the window in progress ends."""
    match position:
        case WindowPosition(_, new) if new is not None:
            return WindowPosition(new)
    return position
