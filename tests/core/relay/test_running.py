"""The running machine: prefetching, failures, recovery and the cursor."""

from dataclasses import replace

import pytest

from bridge.core.model.cursor import LastEvents
from bridge.core.model.rows import RowKey
from bridge.core.relay.effects import (
    AttachJournal,
    ConfirmFencing,
    OpenPublisher,
    Publish,
    ReadPage,
    RenewWitness,
    Superseded,
    Verdict,
    WaitUntil,
    WitnessRenewed,
)
from bridge.errors import FencedError
from tests.core.relay.harness import (
    TOPIC,
    Harness,
    at,
    committed,
    failed,
    identity,
    page,
    publish_one,
    published,
    row,
)


def test_the_next_page_is_requested_before_the_last_is_committed() -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2)))
    ahead = harness.expect(ReadPage)
    assert ahead.position == at(2)
    transaction = harness.publish()
    assert transaction.cursor.topics == (TOPIC,)
    harness.answer(ahead, page(row(3)))
    assert harness.expect(ReadPage).position == at(3)
    harness.publish()
    harness.expect(WaitUntil)
    assert harness.sent == ["e/1", "e/2", "e/3"]


def test_reading_stops_while_a_whole_transaction_waits() -> None:
    harness = Harness().start()
    harness.read(page(*(row(n) for n in range(1, 8))))
    harness.publish()
    harness.publish()  # six of seven are committed, and only now is there room
    assert harness.expect(ReadPage).position == at(7)


def test_a_page_that_exhausts_its_window_moves_the_cursor_past_the_window() -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2), end=9, drained=True))
    harness.publish()
    assert harness.machine.cursor is not None
    assert (harness.machine.cursor.position, harness.machine.cursor.rows) == (at(9), 2)


def test_at_the_journals_end_the_next_page_is_read_after_the_transaction() -> None:
    harness = Harness().start()
    harness.read(page(row(1), drained=True))
    transaction = harness.machine.next_effect(harness.now)
    assert (type(transaction), harness.prefetch()) == (Publish, None)
    harness.answer(transaction, published(transaction, harness.now))
    assert harness.expect(ReadPage).position == at(1)


def test_a_transaction_cut_short_leaves_the_rest_for_the_next() -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2), row(3), end=9))
    harness.publish(steps=1)
    assert harness.machine.cursor is not None
    assert (harness.machine.cursor.position, harness.machine.cursor.rows) == (at(1), 1)
    harness.expect(ReadPage)
    rest = harness.publish()
    assert [step.row for step in rest.batch.steps] == [row(2), row(3)]
    assert (harness.machine.cursor.position, harness.machine.cursor.rows) == (at(9), 3)
    assert harness.sent == ["e/1", "e/2", "e/3"]


@pytest.mark.parametrize(
    ("verdict", "next_kind"),
    [
        (Verdict.RETRY, OpenPublisher),
        (Verdict.NEW_PRODUCER, OpenPublisher),
        (Verdict.FENCED, ConfirmFencing),
    ],
)
def test_a_failed_transaction_drops_everything_that_was_read(
    verdict: Verdict, next_kind: type[OpenPublisher] | type[ConfirmFencing]
) -> None:
    harness = Harness().start()
    harness.read(page(*(row(n) for n in range(1, 6))))
    harness.do(Publish, failed(verdict))
    harness.rest()
    harness.expect(next_kind)


@pytest.mark.parametrize("happened", [False, True])
def test_after_an_unknown_outcome_the_relay_resumes_from_the_committed_cursor(
    happened: bool,
) -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2), row(3), row(4)))
    harness.do(Publish, failed(Verdict.NEW_PRODUCER))
    harness.rest()
    harness.start(committed(3 if happened else 0, owner="me"))
    assert harness.expect(ReadPage).position == at(3 if happened else 0)


@pytest.mark.parametrize("verdict", [Verdict.RETRY, Verdict.NEW_PRODUCER])
def test_a_failed_page_reattaches_and_keeps_the_producer(verdict: Verdict) -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2), row(3), row(4)))
    harness.publish()
    harness.do(ReadPage, failed(verdict))
    harness.rest()
    attach = harness.expect(AttachJournal)
    assert attach.cursor is not None
    assert (attach.cursor.position, attach.cursor.owner) == (at(3), "me")
    harness.answer(attach, failed(verdict))
    harness.rest()
    harness.attach(3, recent=[RowKey("e", 3)])
    assert harness.read(page(row(4))).position == at(3)
    harness.expect(ReadPage)
    harness.publish()
    assert harness.sent == ["e/1", "e/2", "e/3", "e/4"]


def test_a_page_read_for_a_producer_that_is_gone_is_ignored() -> None:
    harness = Harness().start()
    harness.read(page(row(1)))
    stale = harness.expect(ReadPage)
    harness.do(Publish, failed(Verdict.NEW_PRODUCER))
    harness.answer(stale, page(row(2), row(3)))
    harness.rest()
    harness.start(committed(0, owner="me"))
    harness.answer(stale, page(row(2), row(3)))
    harness.answer(stale, failed(Verdict.STOP))
    harness.read(page(row(1)))
    harness.expect(ReadPage)
    harness.publish()
    assert harness.sent == ["e/1"]
    assert harness.machine.cursor is not None
    assert harness.machine.cursor.position == at(1)


@pytest.mark.parametrize("successor", [None, "successor"])
@pytest.mark.parametrize("kind", [ReadPage, RenewWitness])
def test_a_fatal_reader_error_stops_the_relay_after_a_fence_check(
    kind: type[ReadPage] | type[RenewWitness], successor: str | None
) -> None:
    harness = Harness(witness_period_ms=5_000).start()
    if kind is RenewWitness:
        publish_one(harness, 1)
        harness.now += 5_000
    failure = failed(Verdict.STOP)
    harness.do(kind, failure)
    harness.do(ConfirmFencing, Superseded(successor))
    error = harness.stopped().error
    assert isinstance(error, FencedError) if successor else error is failure.error


def test_when_caught_up_it_commits_the_queue_and_stops() -> None:
    harness = Harness(until_caught_up=True).start()
    harness.read(page(row(1), row(2), row(3), row(4)))
    harness.publish()
    harness.read(page(row(5), end=6, drained=True))
    harness.publish()
    assert harness.stopped().error is None
    assert harness.sent == [f"e/{n}" for n in range(1, 6)]


def _publish_with_digests(harness: Harness) -> None:
    effect = harness.expect(Publish)
    outcome = published(effect, harness.now)
    digests = LastEvents(outcome.cursor.identity.witness, ())
    harness.answer(effect, replace(outcome, cursor=replace(outcome.cursor, last_events=digests)))


def test_a_run_ends_with_a_committed_witness_that_covers_its_last_events() -> None:
    harness = Harness(until_caught_up=True).start()
    harness.read(page(row(1), drained=True))
    _publish_with_digests(harness)
    harness.do(RenewWitness, WitnessRenewed(identity("last")))
    last = harness.publish().cursor
    assert (last.position, last.identity.witness) == (at(1), "last")
    assert harness.stopped().error is None


def _stopped_after_publishing() -> Harness:
    harness = Harness().start()
    harness.read(page(row(1), row(2), row(3), row(4)))
    _publish_with_digests(harness)
    harness.machine.stop(harness.now)
    harness.read(page(row(5)))  # it began before the stop
    return harness


def test_a_requested_stop_commits_a_last_witness_and_no_further_row() -> None:
    harness = _stopped_after_publishing()
    harness.do(RenewWitness, WitnessRenewed(identity("last")))
    last = harness.publish()
    assert [step.row for step in last.batch.steps] == [None]
    assert last.cursor.identity.witness == "last"
    assert harness.stopped().error is None


def test_a_requested_stop_does_not_wait_long_for_the_database() -> None:
    harness = _stopped_after_publishing()
    harness.expect(RenewWitness)
    harness.rest()
    assert harness.stopped().error is None


@pytest.mark.parametrize("verdict", list(Verdict))
def test_a_requested_stop_does_not_retry_its_witness(verdict: Verdict) -> None:
    harness = _stopped_after_publishing()
    harness.do(RenewWitness, failed(verdict))
    assert harness.stopped().error is None


def test_an_empty_page_inside_a_window_is_not_caught_up() -> None:
    harness = Harness(until_caught_up=True).start()
    harness.read(page(end=3))
    assert harness.read(page(end=5, drained=True)).position == at(3)
    assert harness.stopped().error is None


def test_caught_up_holds_only_for_the_journal_as_it_is_attached() -> None:
    harness = Harness(until_caught_up=True).start()
    harness.read(page(row(1), end=1, drained=True))
    harness.do(Publish, failed(Verdict.NEW_PRODUCER))
    harness.rest()
    harness.start(committed(0, owner="me"))
    harness.read(page(row(1), end=1, drained=True))
    harness.publish()
    assert harness.stopped().error is None
    assert harness.sent == ["e/1"]


def test_it_is_not_caught_up_while_events_wait_and_fails_if_some_never_come() -> None:
    harness = Harness(until_caught_up=True).start()
    harness.read(replace(page(end=1, drained=True), pending=True))
    harness.rest()
    harness.read(replace(page(end=1, drained=True), blocked="p waits"))
    assert "p waits" in harness.stopped().error.what
