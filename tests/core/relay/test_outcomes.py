"""Unexpected outcomes raise and change nothing."""

import pytest

from bridge.core.relay.effects import (
    Attached,
    AttachJournal,
    CheckTopics,
    CursorRead,
    Effect,
    IllegalOutcomeError,
    Opened,
    OpenPublisher,
    Outcome,
    Publish,
    ReadCursor,
    ReadPage,
    TopicsMatch,
    Verdict,
)
from bridge.core.relay.machine import Phase
from tests.core.relay.harness import Harness, at, failed, go_to, identity, page, published, row

_BAD: list[tuple[type[Effect[str]], Outcome[str]]] = [
    (OpenPublisher, CursorRead(None)),
    (ReadCursor, Opened()),
    (AttachJournal, TopicsMatch()),
    (CheckTopics, Attached(identity("w0"), at(0), ())),
    (Publish, Opened()),
]


@pytest.mark.parametrize(("reached", "outcome"), _BAD)
def test_an_outcome_of_another_effect_raises_and_changes_nothing(
    reached: type[Effect[str]], outcome: Outcome[str]
) -> None:
    harness = Harness()
    go_to(harness, reached)
    effect: Effect[str] = harness.expect(reached)
    phase, cursor = harness.machine.phase, harness.machine.cursor
    with pytest.raises(IllegalOutcomeError):
        harness.answer(effect, outcome)
    assert (harness.machine.phase, harness.machine.cursor) == (phase, cursor)
    harness.answer(effect, failed(Verdict.RETRY))  # the effect is still in progress
    assert harness.machine.stats.failures == 1


def test_a_repeated_or_unrequested_outcome_raises() -> None:
    harness = Harness()
    opened = harness.do(OpenPublisher, Opened())
    with pytest.raises(IllegalOutcomeError, match="not in progress"):
        harness.answer(opened, Opened())
    harness.do(ReadCursor, CursorRead(None))
    attach = harness.expect(AttachJournal)
    with pytest.raises(IllegalOutcomeError, match="not in progress"):
        harness.answer(AttachJournal(attach.generation, None), failed(Verdict.RETRY))
    assert harness.machine.phase is Phase.ATTACHING
    assert harness.machine.stats.failures == 0


def test_only_the_reader_continues_during_a_transaction() -> None:
    harness = Harness().start()
    harness.read(page(row(1)))
    reading, transaction = harness.expect(ReadPage), harness.expect(Publish)
    with pytest.raises(IllegalOutcomeError, match="no outcome was reported"):
        harness.machine.next_effect(harness.now)
    assert harness.machine.prefetch(harness.now) is None, "one effect at a time"
    harness.answer(reading, page(row(2)))
    following = harness.prefetch()
    assert isinstance(following, ReadPage)
    assert following.position == at(2)
    harness.answer(transaction, published(transaction, harness.now))
    harness.answer(following, page(row(3)))
    assert [step.row for step in harness.publish().batch.steps] == [row(2), row(3)]


def test_a_reader_failure_is_deferred_until_the_transaction_ends() -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2), row(3)))
    reading, transaction = harness.expect(ReadPage), harness.expect(Publish)
    harness.answer(reading, failed(Verdict.RETRY))
    assert harness.machine.stats.failures == 0
    harness.answer(transaction, published(transaction, harness.now, steps=1))
    assert harness.machine.stats.failures == 1
    harness.rest()
    attach = harness.expect(AttachJournal)
    assert attach.cursor is not None
    assert attach.cursor.position == at(1), "the rest is read again, not queued as well"


def test_a_reader_failure_is_dropped_if_the_transaction_fails_too() -> None:
    harness = Harness().start()
    harness.read(page(row(1)))
    reading, transaction = harness.expect(ReadPage), harness.expect(Publish)
    harness.answer(reading, failed(Verdict.STOP))
    harness.answer(transaction, failed(Verdict.NEW_PRODUCER))
    harness.rest()
    harness.expect(OpenPublisher)


@pytest.mark.parametrize("steps", [0, 3, -1])
def test_more_or_fewer_steps_than_there_were_are_illegal(steps: int) -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2)))
    harness.expect(ReadPage)
    transaction = harness.expect(Publish)
    good = published(transaction, harness.now)
    with pytest.raises(IllegalOutcomeError, match="steps"):
        harness.answer(transaction, type(good)(steps, good.cursor))
    harness.answer(transaction, good)
    assert harness.machine.cursor is not None
    assert harness.machine.cursor.position == at(2)
