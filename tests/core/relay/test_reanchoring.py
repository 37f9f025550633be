"""Cursors that are re-anchored: where they begin, who may go on with them, what relays remember."""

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
from tests.core.relay.relay_desk import Harness, at, committed, identity, page, row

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


def test_the_order_of_a_history_is_chosen_anew() -> None:
    by_entity = BackfillPosition(by_entity=True)
    assert reanchor_origin("orders", _began(_BEGINNINGS[0]), _ELSEWHERE, by_entity) == by_entity


@pytest.mark.parametrize("place", [_NOW, SequencePosition(3)], ids=str)
def test_where_start_now_was_is_known_to_the_same_server_only(place: Position) -> None:
    same = JournalIdentity("system", 2, "w9")
    assert reanchor_origin("orders", _began(place), same, at(7)) == place
    with pytest.raises(OperatorError, match="does not know"):
        reanchor_origin("orders", _began(place), _ELSEWHERE, at(7))


def test_a_new_beginning_in_the_binary_log_replaces_start_now_only_with_all_events() -> None:
    same = JournalIdentity("system", 2, "w9")
    before, anew = (BinlogPosition(GtidState.parse(text)) for text in ("0-1-70", "0-1-3"))
    assert reanchor_origin("orders", _began(before), same, before) == before
    assert (
        reanchor_origin("orders", _began(before), same, BackfillPosition(False)) == _BEGINNINGS[0]
    )
    with pytest.raises(OperatorError, match="new beginning"):
        reanchor_origin("orders", _began(before), same, anew)


def test_start_now_in_the_write_ahead_log_is_replaced_by_the_beginning_only() -> None:
    same, now = JournalIdentity("system", 2, "w9"), WalPosition(70)
    assert reanchor_origin("orders", _began(now), same, BackfillPosition(False)) == _BEGINNINGS[0]
    with pytest.raises(OperatorError, match="write-ahead log"):
        reanchor_origin("orders", _began(now), same, now)


def test_without_cursors_a_journal_begins_at_its_beginning_or_not_at_all() -> None:
    assert reanchor_origin("orders", None, _ELSEWHERE, WindowPosition(GENESIS)) == _BEGINNINGS[1]
    with pytest.raises(OperatorError, match="start: now"):
        reanchor_origin("orders", None, _ELSEWHERE, _NOW)


def test_a_marked_cursor_stands_at_the_beginning_of_the_database_as_it_is_now() -> None:
    cursor = begin_reanchoring(committed(40), at(0), _ELSEWHERE, "tool", _NO_TOPICS)
    assert (cursor.origin, cursor.position, cursor.identity) == (at(0), at(0), _ELSEWHERE)
    assert cursor.resharding == _REANCHORING
    assert finish_reanchoring(cursor, "tool") == replace(cursor, resharding=None)


def test_a_marked_cursor_knows_the_topics_as_they_are_now() -> None:
    """Restored ones have other ids; what is gone is made anew. The partitions have to stay."""
    topics = (TopicIdentity("shop.a", "old", 6), TopicIdentity("shop.gone", "gone", 6))
    cursor = replace(committed(40), topics=topics)
    again = begin_reanchoring(cursor, at(0), _ELSEWHERE, "tool", {"shop.a": "new"})
    assert again.topics == (TopicIdentity("shop.a", "new", 6),)


@pytest.mark.parametrize("found", [None, committed(40, owner="tool")], ids=["none", "unmarked"])
def test_what_somebody_else_has_committed_in_between_is_not_overwritten(
    found: Cursor | None,
) -> None:
    with pytest.raises(OperatorError, match="have changed"):
        require_reanchoring(found, "tool")
    with pytest.raises(OperatorError, match="have changed"):
        require_reanchoring(
            begin_reanchoring(committed(40), at(0), _ELSEWHERE, "another", _NO_TOPICS), "tool"
        )


def test_no_relay_and_no_change_of_shards_goes_on_from_a_marked_cursor() -> None:
    cursor = begin_reanchoring(committed(40), at(0), identity("w0"), "tool", _NO_TOPICS)
    desk = Harness()
    desk.recall(cursor)
    assert "bridge cursors reanchor" in str(desk.stopped().error)
    for shards in (1, 2):
        with pytest.raises(OperatorError, match="re-anchoring") as refused:
            plan_reshard("orders", [cursor], shards)
        assert "bridge cursors reanchor" in str(refused.value)


def test_the_end_of_what_the_topics_have_already_is_committed() -> None:
    """Else relays would go on from somewhere before it, and publish the rest again."""
    desk = Harness(resharding=_REANCHORING, until_caught_up=True, idle_commit_ms=0)
    desk.start(
        begin_reanchoring(replace(committed(0), rows=0), at(0), identity("w0"), "tool", _NO_TOPICS)
    )
    read = desk.read(replace(page(end=30, drained=True), passed=30))
    assert read.settle, "what is committed has to be durable in the journal"
    assert desk.publish().batch.steps[-1].position == at(30)
    assert desk.stopped().error is None


def test_a_last_page_of_repetitions_only_is_committed_too() -> None:
    desk = Harness(resharding=_REANCHORING, until_caught_up=True, idle_commit_ms=0)
    desk.start(
        begin_reanchoring(replace(committed(0), rows=0), at(0), identity("w0"), "tool", _NO_TOPICS)
    )
    desk.read(page(row(1, nr=1)))
    ahead = desk.expect(ReadPage)
    desk.publish()
    desk.answer(ahead, page(row(2, nr=1), drained=True))
    assert desk.publish().batch.steps[-1].position == at(2)
    assert desk.stopped().error is None


def test_numbers_of_lost_events_come_again_marked_late_and_later_ones_do_not() -> None:
    """A consumer would take them for repetitions."""
    desk = Harness().start(committed(5), lost={"e": 3})
    desk.read(page(row(6, nr=2), row(7, nr=3), row(8, nr=4)))
    desk.publish()
    desk.answer(desk.expect(ReadPage), page(row(9, "f", nr=1), end=9, drained=True))
    desk.publish()
    assert desk.sent == ["e/2 late", "e/3 late", "e/4", "f/1"]


def test_an_event_with_the_number_of_a_lost_one_is_parked_with_the_mark_still_to_come() -> None:
    desk = Harness().start(committed(5), lost={"e": 3})
    desk.read(page(row(6, nr=2, problem="too large")))
    (step,) = desk.publish().batch.steps
    assert step.parking is not None
    assert step.parking.after is not None
    assert step.parking.after.order_from == 4
