"""Re-anchored cursors: their origin, their flag, and events that a restore has lost."""

from dataclasses import replace

import pytest

from bridge.core.model.cursor import Cursor, JournalIdentity, Resharding, TopicIdentity
from bridge.core.model.gtids import GtidState
from bridge.core.model.pg_snapshot import GENESIS, PgSnapshot
from bridge.core.model.positions import (
    BackfillPosition,
    BinlogPosition,
    Position,
    SequencePosition,
    WalPosition,
    WindowPosition,
)
from bridge.core.relay.effects import ReadPage
from bridge.core.relay.reanchoring import (
    begin_reanchoring,
    finish_reanchoring,
    reanchor_origin,
    require_reanchoring,
)
from bridge.core.relay.resharding import plan_reshard
from bridge.errors import OperatorError
from tests.core.relay.harness import Harness, at, committed, identity, page, row

_BEGINNINGS: list[Position] = [
    BackfillPosition(by_entity=False),
    WindowPosition(GENESIS),
    SequencePosition(0),
]
_NOW = WindowPosition(PgSnapshot(5, 9, frozenset({5})))
_ELSEWHERE = JournalIdentity("other system", 1, "w9")
_REANCHORING = Resharding(1, 1)
_NO_TOPICS: dict[str, str] = {}


def _began(place: Position) -> Cursor:
    return replace(committed(40), origin=place)


@pytest.mark.parametrize("place", _BEGINNINGS, ids=str)
def test_a_journal_that_began_at_its_beginning_begins_there_in_any_database(
    place: Position,
) -> None:
    assert reanchor_origin("orders", _began(place), _ELSEWHERE, at(7)) == place


def test_the_backfill_order_is_chosen_again() -> None:
    by_entity = BackfillPosition(by_entity=True)
    assert reanchor_origin("orders", _began(_BEGINNINGS[0]), _ELSEWHERE, by_entity) == by_entity


@pytest.mark.parametrize("place", [_NOW, SequencePosition(3)], ids=str)
def test_the_position_of_start_now_is_valid_on_the_same_server_only(place: Position) -> None:
    same = JournalIdentity("system", 2, "w9")
    assert reanchor_origin("orders", _began(place), same, at(7)) == place
    with pytest.raises(OperatorError, match="does not know"):
        reanchor_origin("orders", _began(place), _ELSEWHERE, at(7))


def test_a_new_beginning_in_the_binary_log_replaces_start_now_only_with_all_events() -> None:
    same = JournalIdentity("system", 2, "w9")
    before, reset = (BinlogPosition(GtidState.parse(text)) for text in ("0-1-70", "0-1-3"))
    assert reanchor_origin("orders", _began(before), same, before) == before
    assert (
        reanchor_origin("orders", _began(before), same, BackfillPosition(False)) == _BEGINNINGS[0]
    )
    with pytest.raises(OperatorError, match="new start position"):
        reanchor_origin("orders", _began(before), same, reset)


def test_start_now_in_the_write_ahead_log_is_replaced_by_the_beginning_only() -> None:
    same, now = JournalIdentity("system", 2, "w9"), WalPosition(70)
    assert reanchor_origin("orders", _began(now), same, BackfillPosition(False)) == _BEGINNINGS[0]
    with pytest.raises(OperatorError, match="write-ahead log"):
        reanchor_origin("orders", _began(now), same, now)


def test_without_cursors_a_journal_begins_at_its_beginning_or_not_at_all() -> None:
    assert reanchor_origin("orders", None, _ELSEWHERE, WindowPosition(GENESIS)) == _BEGINNINGS[1]
    with pytest.raises(OperatorError, match="start: now"):
        reanchor_origin("orders", None, _ELSEWHERE, _NOW)


def test_a_flagged_cursor_is_at_the_origin_in_the_current_database() -> None:
    cursor = begin_reanchoring(committed(40), at(0), _ELSEWHERE, "tool", _NO_TOPICS)
    assert (cursor.origin, cursor.position, cursor.identity) == (at(0), at(0), _ELSEWHERE)
    assert cursor.resharding == _REANCHORING
    assert finish_reanchoring(cursor, "tool") == replace(cursor, resharding=None)


def test_a_flagged_cursor_has_the_current_topic_ids() -> None:
    """Restored topics have new ids, and deleted ones are recreated. Partition counts must stay."""
    topics = (TopicIdentity("shop.a", "old", 6), TopicIdentity("shop.gone", "gone", 6))
    cursor = replace(committed(40), topics=topics)
    again = begin_reanchoring(cursor, at(0), _ELSEWHERE, "tool", {"shop.a": "new"})
    assert again.topics == (TopicIdentity("shop.a", "new", 6),)


@pytest.mark.parametrize("found", [None, committed(40, owner="tool")], ids=["none", "unmarked"])
def test_a_concurrently_committed_cursor_is_not_overwritten(
    found: Cursor | None,
) -> None:
    with pytest.raises(OperatorError, match="have changed"):
        require_reanchoring(found, "tool")
    with pytest.raises(OperatorError, match="have changed"):
        require_reanchoring(
            begin_reanchoring(committed(40), at(0), _ELSEWHERE, "another", _NO_TOPICS), "tool"
        )


def test_neither_a_relay_nor_resharding_starts_from_a_flagged_cursor() -> None:
    cursor = begin_reanchoring(committed(40), at(0), identity("w0"), "tool", _NO_TOPICS)
    harness = Harness()
    harness.load_cursor(cursor)
    assert "bridge cursors reanchor" in str(harness.stopped().error)
    for shards in (1, 2):
        with pytest.raises(OperatorError, match="re-anchoring") as refused:
            plan_reshard("orders", [cursor], shards)
        assert "bridge cursors reanchor" in str(refused.value)


def test_the_position_after_already_published_rows_is_committed() -> None:
    """Otherwise relays would resume earlier, and publish the rest again."""
    harness = Harness(resharding=_REANCHORING, until_caught_up=True, idle_commit_ms=0)
    harness.start(
        begin_reanchoring(replace(committed(0), rows=0), at(0), identity("w0"), "tool", _NO_TOPICS)
    )
    read = harness.read(replace(page(end=30, drained=True), passed=30))
    assert read.settle, "what is committed has to be durable in the journal"
    assert harness.publish().batch.steps[-1].position == at(30)
    assert harness.stopped().error is None


def test_a_last_page_of_only_duplicates_is_committed_too() -> None:
    harness = Harness(resharding=_REANCHORING, until_caught_up=True, idle_commit_ms=0)
    harness.start(
        begin_reanchoring(replace(committed(0), rows=0), at(0), identity("w0"), "tool", _NO_TOPICS)
    )
    harness.read(page(row(1, nr=1)))
    ahead = harness.expect(ReadPage)
    harness.publish()
    harness.answer(ahead, page(row(2, nr=1), drained=True))
    assert harness.publish().batch.steps[-1].position == at(2)
    assert harness.stopped().error is None


def test_only_reused_sequence_numbers_of_lost_events_are_marked_late() -> None:
    """A consumer would otherwise drop them as duplicates."""
    harness = Harness().start(committed(5), lost={"e": 3})
    harness.read(page(row(6, nr=2), row(7, nr=3), row(8, nr=4)))
    harness.publish()
    harness.answer(harness.expect(ReadPage), page(row(9, "f", nr=1), end=9, drained=True))
    harness.publish()
    assert harness.sent == ["e/2 late", "e/3 late", "e/4", "f/1"]


def test_a_parked_event_with_a_reused_sequence_number_is_released_as_late() -> None:
    harness = Harness().start(committed(5), lost={"e": 3})
    harness.read(page(row(6, nr=2, problem="too large")))
    (step,) = harness.publish().batch.steps
    assert step.parking is not None
    assert step.parking.after is not None
    assert step.parking.after.order_from == 4


def test_an_event_with_the_number_zero_is_not_late() -> None:
    harness = Harness().start(committed(5), lost={"e": 3})
    harness.read(page(row(6, "f", nr=0), row(7, "g", nr=0, problem="too large")))
    _, parked = harness.publish().batch.steps
    assert harness.sent[0] == "f/0"
    assert parked.parking.after.order_from == 0
