"""The plan and cursors of a resharding; integration tests cover the rest."""

from dataclasses import replace

import pytest

from bridge.core.model.cursor import Cursor, JournalIdentity, Resharding, TopicIdentity
from bridge.core.model.discovery_stats import DiscoveryStats
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import (
    BackfillPosition,
    Position,
    SequencePosition,
    WatermarkPosition,
    WindowPosition,
)
from bridge.core.relay.resharding import (
    alignment_position,
    final_cursor,
    merged_topics,
    plan_reshard,
)
from bridge.errors import OperatorError


def _cursor(shard: int, shards: int, position: Position | None = None, **changes: object) -> Cursor:
    cursor = Cursor(
        app="shop",
        journal="orders",
        shard=shard,
        shards=shards,
        owner="me",
        identity=JournalIdentity("system", 1, f"w{shard}"),
        origin=SequencePosition(0),
        position=position or SequencePosition(10 + shard),
        topics=(TopicIdentity(f"shop.{shard}", "id", 8),),
        rows=100 + shard,
        committed_at_ms=1,
    )
    return replace(cursor, **changes)  # type: ignore[arg-type]


_CHANGE = Resharding(2, 4)


def test_nothing_is_to_do_when_the_shard_count_matches() -> None:
    assert plan_reshard("orders", [_cursor(0, 2), _cursor(1, 2)], 2).is_done


def test_a_change_that_has_not_started() -> None:
    plan = plan_reshard("orders", [_cursor(0, 2), _cursor(1, 2)], 4)
    assert plan.change == _CHANGE
    assert sorted(plan.old) == [0, 1]
    assert (plan.marked, plan.finished) == (frozenset(), frozenset())
    assert plan.unfinished == [0, 1, 2, 3]


def test_a_shard_that_never_began_is_one_of_the_old_ones() -> None:
    plan = plan_reshard("orders", [_cursor(0, 2)], 4)
    assert (plan.change, sorted(plan.old)) == (_CHANGE, [0])


def test_a_partly_marked_change() -> None:
    plan = plan_reshard("orders", [_cursor(0, 2, resharding=_CHANGE), _cursor(1, 2)], 4)
    assert sorted(plan.old) == [0, 1]
    assert (set(plan.marked), set(plan.finished)) == ({0}, set())


def test_a_partly_finished_change() -> None:
    found = [_cursor(0, 2, resharding=_CHANGE), _cursor(1, 4), _cursor(2, 4), _cursor(3, 4)]
    plan = plan_reshard("orders", found, 4)
    assert sorted(plan.old) == [0]
    assert (set(plan.marked), set(plan.finished)) == ({0}, {1, 2, 3})
    assert plan.unfinished == [0]


def test_removed_shards_do_not_count() -> None:
    found = [_cursor(0, 2), _cursor(1, 2), _cursor(2, 2), _cursor(3, 2)]
    plan = plan_reshard("orders", found, 4)
    assert plan.change == _CHANGE
    assert sorted(plan.old) == [0, 1]


def test_another_change_has_to_be_finished_first() -> None:
    with pytest.raises(OperatorError, match=r"from 2 to 4 shards is not finished"):
        plan_reshard("orders", [_cursor(0, 2, resharding=_CHANGE), _cursor(1, 2)], 8)


def test_the_backfill_must_be_published_first() -> None:
    with pytest.raises(OperatorError, match="backfill"):
        plan_reshard("orders", [_cursor(0, 1, BackfillPosition(by_entity=False))], 2)


def test_shards_align_on_the_end_of_the_latest_window() -> None:
    early, late = PgSnapshot(5, 10, frozenset({5})), PgSnapshot(12, 20, frozenset({12}))
    cursors = [
        _cursor(0, 2, WindowPosition(early, late, (3,))),
        _cursor(1, 2, WindowPosition(early)),
    ]
    assert alignment_position(cursors) == WindowPosition(late)
    assert alignment_position(cursors[1:]) == WindowPosition(early)


def test_of_two_snapshots_with_one_end_the_later_has_fewer_open() -> None:
    early, late = PgSnapshot(5, 10, frozenset({5, 7})), PgSnapshot(7, 10, frozenset({7}))
    cursors = [_cursor(0, 2, WindowPosition(late)), _cursor(1, 2, WindowPosition(early))]
    assert alignment_position(cursors) == WindowPosition(late)


def test_a_final_cursor_is_at_the_aligned_position_and_has_all_topics() -> None:
    plan = plan_reshard("orders", [_cursor(0, 2, resharding=_CHANGE), _cursor(1, 2)], 4)
    identity = JournalIdentity("system", 1, "own")
    final = final_cursor(plan, 3, SequencePosition(11), identity, "tool")
    assert (final.shard, final.shards, final.resharding) == (3, 4, None)
    assert (final.position, final.identity, final.rows) == (SequencePosition(11), identity, 0)
    assert [topic.name for topic in final.topics] == ["shop.0", "shop.1"]
    assert final.topics == merged_topics(plan)
    assert final_cursor(plan, 1, SequencePosition(11), identity, "tool").rows == 101


def test_unordered_shards_align_on_the_earliest_position_and_reset_their_statistics() -> None:
    first = WatermarkPosition((5, "", 0), "=p", "8209", DiscoveryStats(given_up=1))
    second = WatermarkPosition((7, "", 0), feed="8203")
    place = alignment_position([_cursor(0, 2, first), _cursor(1, 2, second)])
    assert place == WatermarkPosition((5, "", 0), feed="8203")
