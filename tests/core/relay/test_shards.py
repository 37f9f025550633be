"""One shard of several: it skips the others' rows, and shares their origin."""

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
from tests.core.relay.harness import Harness, at, committed, failed, identity, page, row


def _passed(end: int, rows: int, *, drained: bool = False) -> PageRead[str]:
    return replace(page(end=end, drained=drained), passed=rows)


def test_rows_of_other_shards_move_the_reader_and_commit_nothing() -> None:
    harness = Harness(shards=2).start()
    effect = harness.expect(ReadPage)
    harness.answer(effect, _passed(5, 5))
    assert harness.expect(ReadPage).position == at(5)


def test_a_cursor_is_committed_after_skipping_rows_for_a_while() -> None:
    harness = Harness(shards=2).start()
    harness.answer(harness.expect(ReadPage), _passed(5, 5))
    harness.now += 1_001
    harness.answer(harness.expect(ReadPage), _passed(9, 4))
    assert harness.publish().batch.steps[-1].position == at(9)
    assert harness.sent == []


def test_a_run_that_ends_commits_the_position_after_the_skipped_rows() -> None:
    harness = Harness(shards=2, until_caught_up=True).start()
    harness.answer(harness.expect(ReadPage), _passed(5, 5, drained=True))
    assert harness.publish().batch.steps[-1].position == at(5)
    assert harness.stopped().error is None


def test_an_own_row_moves_the_cursor_past_all_skipped_rows() -> None:
    harness = Harness(shards=2).start()
    harness.answer(harness.expect(ReadPage), replace(page(row(7)), end=at(9), passed=3))
    assert harness.publish().batch.steps[-1].position == at(9)


def test_skipped_rows_cause_no_pause() -> None:
    harness = Harness(shards=2).start()
    harness.answer(harness.expect(ReadPage), _passed(5, 5, drained=True))
    harness.expect(ReadPage)


def test_a_shard_without_a_cursor_begins_where_the_others_began() -> None:
    sibling = replace(committed(50), shard=1, shards=2, origin=at(3))
    harness = Harness(shards=2)
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, CursorRead(None, (), sibling))
    harness.do(AttachJournal, Attached(identity("w0"), at(60), ()))
    check = harness.do(CheckTopics, TopicsMatch())
    assert isinstance(check, CheckTopics)
    assert not check.fresh, "the topics hold the records of the others"
    claim = harness.publish()
    assert (claim.cursor.position, claim.cursor.origin) == (at(3), at(3))
    assert (claim.cursor.shard, claim.cursor.shards) == (0, 2)
    assert harness.expect(ReadPage).position == at(3)


def test_a_started_shard_reattaches_at_its_own_cursor() -> None:
    sibling = replace(committed(50), shard=1, shards=2, origin=at(3))
    harness = Harness(shards=2)
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, CursorRead(None, (), sibling))
    harness.do(AttachJournal, Attached(identity("w0"), at(60), ()))
    harness.do(CheckTopics, TopicsMatch())
    harness.publish()
    harness.read(page(row(7)))
    harness.publish()
    harness.answer(harness.expect(ReadPage), failed(Verdict.RETRY))
    harness.rest()
    again = harness.expect(AttachJournal)
    assert again.cursor is not None
    assert again.cursor.position == at(7)
    harness.answer(again, Attached(identity("w0"), at(7), ()))
    assert harness.expect(ReadPage).position == at(7)


def test_a_shard_that_begins_on_another_database_than_the_others_stops() -> None:
    sibling = replace(
        committed(50), shard=1, shards=2, identity=replace(identity("w0"), system="other")
    )
    harness = Harness(shards=2)
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, CursorRead(None, (), sibling))
    harness.do(AttachJournal, Attached(identity("w0"), at(60), ()))
    assert "system other" in str(harness.stopped().error)


def test_the_origin_of_a_shard_that_started_meanwhile_is_adopted() -> None:
    harness = Harness(shards=2)
    harness.load_cursor(None)
    harness.attach(0)
    harness.do(CheckTopics, failed(Verdict.NEW_PRODUCER))
    harness.rest()
    harness.expect(OpenPublisher)


@pytest.mark.parametrize("own", [True, False], ids=["own", "sibling"])
def test_a_shard_count_that_differs_from_the_cursor_is_refused(own: bool) -> None:
    found = replace(committed(5), shards=4)
    harness = Harness(shards=2)
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, CursorRead(found) if own else CursorRead(None, (), found))
    assert "reshard --shards 2" in str(harness.stopped().error)


def test_an_unfinished_resharding_is_refused() -> None:
    found = replace(committed(5), resharding=Resharding(1, 2))
    harness = Harness()
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, CursorRead(found))
    assert "reshard --shards 2` again" in str(harness.stopped().error)


def test_the_resharding_relay_itself_runs_and_keeps_the_flag() -> None:
    change = Resharding(1, 2)
    harness = Harness(resharding=change).start(replace(committed(5), resharding=change))
    harness.read(page(row(6)))
    ahead = harness.expect(ReadPage)
    assert harness.expect(Publish).cursor.resharding == change
    assert ahead.position == at(6)
