"""One shard of several: rows of others are passed, and all begin at one place."""

from dataclasses import replace

import pytest

from bridge.core.model.cursor import Resharding
from bridge.core.relay.effects import (
    Attached,
    AttachJournal,
    CheckTopics,
    CursorRead,
    Opened,
    OpenPublisher,
    PageRead,
    Publish,
    ReadCursor,
    ReadPage,
    TopicsMatch,
    Verdict,
)
from tests.core.relay.relay_desk import Harness, at, committed, failed, identity, page, row


def _passed(end: int, rows: int, *, drained: bool = False) -> PageRead[str]:
    return replace(page(end=end, drained=drained), passed=rows)


def test_rows_of_other_shards_move_the_reader_and_commit_nothing() -> None:
    desk = Harness(shards=2).start()
    effect = desk.expect(ReadPage)
    desk.answer(effect, _passed(5, 5))
    assert desk.expect(ReadPage).position == at(5)


def test_a_cursor_is_committed_when_rows_were_passed_for_a_while() -> None:
    desk = Harness(shards=2).start()
    desk.answer(desk.expect(ReadPage), _passed(5, 5))
    desk.now += 1_001
    desk.answer(desk.expect(ReadPage), _passed(9, 4))
    assert desk.publish().batch.steps[-1].position == at(9)
    assert desk.sent == []


def test_a_row_of_its_own_takes_the_cursor_past_all_that_was_passed() -> None:
    desk = Harness(shards=2).start()
    desk.answer(desk.expect(ReadPage), replace(page(row(7)), end=at(9), passed=3))
    assert desk.publish().batch.steps[-1].position == at(9)


def test_passed_rows_are_no_reason_to_pause() -> None:
    desk = Harness(shards=2).start()
    desk.answer(desk.expect(ReadPage), _passed(5, 5, drained=True))
    desk.expect(ReadPage)


def test_a_shard_without_a_cursor_begins_where_the_others_began() -> None:
    sibling = replace(committed(50), shard=1, shards=2, origin=at(3))
    desk = Harness(shards=2)
    desk.do(OpenPublisher, Opened())
    desk.do(ReadCursor, CursorRead(None, (), sibling))
    desk.do(AttachJournal, Attached(identity("w0"), at(60), ()))
    check = desk.do(CheckTopics, TopicsMatch())
    assert isinstance(check, CheckTopics)
    assert not check.fresh, "the topics hold the records of the others"
    claim = desk.publish()
    assert (claim.cursor.position, claim.cursor.origin) == (at(3), at(3))
    assert (claim.cursor.shard, claim.cursor.shards) == (0, 2)
    assert desk.expect(ReadPage).position == at(3)


def test_a_shard_that_has_begun_goes_on_at_its_own_cursor_when_it_attaches_again() -> None:
    sibling = replace(committed(50), shard=1, shards=2, origin=at(3))
    desk = Harness(shards=2)
    desk.do(OpenPublisher, Opened())
    desk.do(ReadCursor, CursorRead(None, (), sibling))
    desk.do(AttachJournal, Attached(identity("w0"), at(60), ()))
    desk.do(CheckTopics, TopicsMatch())
    desk.publish()
    desk.read(page(row(7)))
    desk.publish()
    desk.answer(desk.expect(ReadPage), failed(Verdict.RETRY))
    desk.rest()
    again = desk.expect(AttachJournal)
    assert again.cursor is not None
    assert again.cursor.position == at(7)
    desk.answer(again, Attached(identity("w0"), at(7), ()))
    assert desk.expect(ReadPage).position == at(7)


def test_a_shard_that_begins_on_another_database_than_the_others_stops() -> None:
    sibling = replace(
        committed(50), shard=1, shards=2, identity=replace(identity("w0"), timeline=9)
    )
    desk = Harness(shards=2)
    desk.do(OpenPublisher, Opened())
    desk.do(ReadCursor, CursorRead(None, (), sibling))
    desk.do(AttachJournal, Attached(identity("w0"), at(60), ()))
    assert "timeline 9" in str(desk.stopped().error)


def test_a_shard_that_has_begun_meanwhile_is_asked_for_its_beginning() -> None:
    desk = Harness(shards=2)
    desk.recall(None)
    desk.attach(0)
    desk.do(CheckTopics, failed(Verdict.NEW_PRODUCER))
    desk.rest()
    desk.expect(OpenPublisher)


@pytest.mark.parametrize("own", [True, False], ids=["own", "sibling"])
def test_another_number_of_shards_than_the_cursor_knows_is_refused(own: bool) -> None:
    found = replace(committed(5), shards=4)
    desk = Harness(shards=2)
    desk.do(OpenPublisher, Opened())
    desk.do(ReadCursor, CursorRead(found) if own else CursorRead(None, (), found))
    assert "reshard --shards 2" in str(desk.stopped().error)


def test_a_change_of_the_number_that_is_not_finished_is_refused() -> None:
    found = replace(committed(5), resharding=Resharding(1, 2))
    desk = Harness()
    desk.do(OpenPublisher, Opened())
    desk.do(ReadCursor, CursorRead(found))
    assert "reshard --shards 2` again" in str(desk.stopped().error)


def test_the_relay_of_the_change_itself_goes_on_and_keeps_the_mark() -> None:
    change = Resharding(1, 2)
    desk = Harness(resharding=change).start(replace(committed(5), resharding=change))
    desk.read(page(row(6)))
    ahead = desk.expect(ReadPage)
    assert desk.expect(Publish).cursor.resharding == change
    assert ahead.position == at(6)
