"""The relay's machine from its start to the first page, and how it ends."""

import pytest

from bridge.core.relay.effects import (
    Attached,
    AttachJournal,
    CheckTopics,
    ConfirmFencing,
    CursorRead,
    Effect,
    Failed,
    Opened,
    OpenPublisher,
    Publish,
    ReadCursor,
    ReadPage,
    RenewWitness,
    Superseded,
    TopicsMatch,
    Verdict,
    WaitUntil,
    WitnessRenewed,
)
from bridge.errors import BridgeError, FencedError, OperatorError, UnavailableError
from tests.core.relay.harness import Harness, at, committed, failed, go_to, identity, page, row


def test_a_first_start_fences_then_finds_its_position_then_claims_it() -> None:
    harness = Harness()
    assert harness.do(OpenPublisher, Opened()) == OpenPublisher(1000)
    harness.do(ReadCursor, CursorRead(None))
    assert harness.do(AttachJournal, Attached(identity("w0"), at(7), ())) == AttachJournal(0, None)
    assert harness.do(CheckTopics, TopicsMatch()) == CheckTopics(0, (), fresh=True)
    claim = harness.publish()
    assert [step.row for step in claim.batch.steps] == [None]
    assert claim.batch.steps[-1].position == claim.cursor.origin == at(7)
    assert claim.cursor.owner == "me"
    assert claim.cursor.identity == identity("w0")
    assert harness.expect(ReadPage) == ReadPage(0, at(7), False)


def test_a_start_with_a_cursor_resumes_there_as_the_new_owner() -> None:
    harness, cursor = Harness(), committed(40)
    harness.load_cursor(cursor)
    found = Attached(identity("w0"), at(40), ())
    assert harness.do(AttachJournal, found) == AttachJournal(0, cursor)
    assert harness.do(CheckTopics, TopicsMatch()) == CheckTopics(0, cursor.topics, fresh=False)
    claim = harness.publish()
    assert (claim.cursor.owner, claim.cursor.rows) == ("me", 40)
    assert claim.batch.steps[-1].position == at(40)
    assert claim.cursor.topics == cursor.topics
    renewed = harness.do(RenewWitness, WitnessRenewed(identity("w1")))
    assert renewed == RenewWitness(0, identity("w0")), "the relay before may have left it long ago"
    assert harness.expect(ReadPage).position == at(40)


def test_nothing_is_read_before_the_claim_is_committed() -> None:
    harness = Harness()
    harness.load_cursor(None)
    harness.attach(0)
    harness.do(CheckTopics, TopicsMatch())
    harness.do(Publish, failed(Verdict.NEW_PRODUCER))
    harness.rest()
    harness.load_cursor(None)
    assert harness.expect(AttachJournal).cursor is None


@pytest.mark.parametrize(
    ("reached", "verdict", "next_kind"),
    [
        (OpenPublisher, Verdict.RETRY, OpenPublisher),
        (OpenPublisher, Verdict.NEW_PRODUCER, OpenPublisher),
        (OpenPublisher, Verdict.FENCED, ConfirmFencing),
        (ReadCursor, Verdict.RETRY, ReadCursor),
        (ReadCursor, Verdict.NEW_PRODUCER, OpenPublisher),
        (AttachJournal, Verdict.RETRY, AttachJournal),
        (CheckTopics, Verdict.RETRY, CheckTopics),
        (CheckTopics, Verdict.NEW_PRODUCER, OpenPublisher),
        (Publish, Verdict.RETRY, OpenPublisher),
        (Publish, Verdict.NEW_PRODUCER, OpenPublisher),
        (Publish, Verdict.FENCED, ConfirmFencing),
    ],
)
def test_a_failure_before_the_claim_is_retried_after_a_pause(
    reached: type[Effect[str]], verdict: Verdict, next_kind: type[Effect[str]]
) -> None:
    harness = Harness()
    go_to(harness, reached)
    harness.do(reached, failed(verdict))
    assert harness.expect(WaitUntil).at_ms == harness.now + 100
    harness.rest()
    harness.expect(next_kind)


@pytest.mark.parametrize(
    "reached", [OpenPublisher, ReadCursor, AttachJournal, CheckTopics, Publish]
)
def test_a_verdict_to_stop_ends_with_its_error(reached: type[Effect[str]]) -> None:
    harness = Harness()
    go_to(harness, reached)
    failure = failed(Verdict.STOP)
    harness.do(reached, failure)
    assert harness.stopped().error is failure.error
    assert harness.machine.stats.last_error is failure.error


def test_a_server_unreachable_at_the_start_stops_the_relay_after_the_limit() -> None:
    harness = Harness(start_limit_ms=1_000)
    for _ in range(4):
        harness.do(OpenPublisher, failed(Verdict.RETRY))
        harness.rest()
    assert harness.now == 1_000 + 100 + 200 + 400 + 800
    failure = failed(Verdict.RETRY)
    harness.do(OpenPublisher, failure)
    assert harness.stopped().error is failure.error


def _open_transaction(what: str) -> Failed:
    return Failed(Verdict.NEW_PRODUCER, UnavailableError(what, code="kafka-open-transaction"))


@pytest.mark.parametrize("until_caught_up", [False, True])
def test_the_limit_does_not_end_a_start_between_an_abort_and_the_rewriting(until_caught_up) -> None:
    harness = Harness(start_limit_ms=1_000, until_caught_up=until_caught_up)
    for what in ("hidden by another producer's", "aborted"):
        harness.do(OpenPublisher, Opened())
        harness.now += 10_000
        harness.do(ReadCursor, _open_transaction(what))
        harness.rest()
    harness.start()


@pytest.mark.parametrize("until_caught_up", [False, True])
def test_only_a_run_that_is_to_end_gives_up_on_an_open_transaction(until_caught_up) -> None:
    harness = Harness(start_limit_ms=1_000, until_caught_up=until_caught_up)
    failure = _open_transaction("hidden by another producer's")
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, failure)
    harness.rest()
    harness.now += 10_000
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, failure)
    if until_caught_up:
        assert harness.stopped().error is failure.error
    else:
        harness.rest()
        harness.start()


def test_after_the_first_success_no_limit_ends_the_relay() -> None:
    harness = Harness(start_limit_ms=1_000).start()
    harness.now += 10_000
    for verdict in (Verdict.RETRY, Verdict.NEW_PRODUCER):
        harness.do(ReadPage, failed(verdict))
        harness.rest()
        harness.do(AttachJournal, failed(verdict))
        harness.rest()
        harness.attach(0)


def test_pauses_grow_while_only_claims_succeed() -> None:
    harness, pauses = Harness().start(), list[float]()
    for _ in range(8):
        harness.read(page(row(1)))
        harness.expect(ReadPage)
        harness.do(Publish, failed(Verdict.NEW_PRODUCER))
        before = harness.now
        harness.rest()
        pauses.append(harness.now - before)
        harness.start(committed(0, owner="me"))
    assert pauses == [100, 200, 400, 800, 1600, 3200, 5000, 5000]
    harness.read(page(row(1)))
    reading = harness.expect(ReadPage)
    harness.publish()
    harness.answer(reading, failed(Verdict.RETRY))
    assert harness.expect(WaitUntil).at_ms == harness.now + 100


def test_a_relay_that_was_cut_off_yields_to_its_successor() -> None:
    harness = Harness().start()
    harness.read(page(row(1)))
    harness.expect(ReadPage)
    harness.do(Publish, failed(Verdict.NEW_PRODUCER))
    harness.rest()
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, CursorRead(committed(1, owner="successor")))
    error = harness.stopped().error
    assert isinstance(error, FencedError)
    assert "successor" in str(error)


@pytest.mark.parametrize(
    ("by", "kind"), [("successor", FencedError), (None, UnavailableError)], ids=str
)
def test_a_journal_that_seems_restored_may_be_a_successors(
    by: str | None, kind: type[BridgeError]
) -> None:
    harness = Harness().start()
    harness.do(ReadPage, failed(Verdict.RETRY))
    harness.rest()
    harness.do(AttachJournal, failed(Verdict.STOP))
    harness.do(ConfirmFencing, Superseded(by))
    assert isinstance(harness.stopped().error, kind)


@pytest.mark.parametrize(("by", "kind"), [("successor", FencedError), (None, OperatorError)])
@pytest.mark.parametrize("refused", [AttachJournal, CheckTopics])
def test_a_startup_error_may_be_caused_by_a_successor(
    refused: type[AttachJournal | CheckTopics], by: str | None, kind: type[BridgeError]
) -> None:
    """The relay froze after reading the cursor, and another has committed cursors since."""
    harness = Harness()
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, CursorRead(None))
    if refused is CheckTopics:
        harness.do(AttachJournal, Attached(identity("w0"), at(0), ()))
    harness.do(refused, Failed(Verdict.STOP, OperatorError("topic a holds records")))
    harness.do(ConfirmFencing, Superseded(by))
    assert isinstance(harness.stopped().error, kind)


def test_a_rival_found_after_fencing_ends_the_relay() -> None:
    harness = Harness().start()
    harness.read(page(row(1)))
    harness.expect(ReadPage)
    harness.do(Publish, failed(Verdict.FENCED))
    harness.rest()
    assert harness.do(ConfirmFencing, Superseded("rival")) == ConfirmFencing(("me",))
    error = harness.stopped().error
    assert isinstance(error, FencedError)
    assert "rival" in str(error)
    assert harness.machine.stats.fenced == 1


def test_fenced_before_its_first_commit_it_does_not_take_its_predecessor_for_a_rival() -> None:
    harness = Harness()
    harness.do(OpenPublisher, Opened())
    harness.do(ReadCursor, CursorRead(committed(0, owner="predecessor")))
    harness.do(AttachJournal, Attached(identity("w0"), at(0), ()))
    harness.do(CheckTopics, TopicsMatch())
    harness.do(Publish, failed(Verdict.FENCED))
    harness.rest()
    assert harness.do(ConfirmFencing, Superseded(None)) == ConfirmFencing(("me", "predecessor"))


def test_fenced_by_a_time_out_the_relay_starts_from_the_cursor() -> None:
    harness = Harness().start()
    harness.read(page(row(1)))
    harness.expect(ReadPage)
    harness.do(Publish, failed(Verdict.FENCED))
    harness.rest()
    harness.do(ConfirmFencing, failed(Verdict.RETRY))
    harness.rest()
    harness.do(ConfirmFencing, Superseded(None))
    harness.rest()
    harness.start(committed(0, owner="me"))
    harness.read(page(row(1)))
    harness.expect(ReadPage)
    harness.publish()
    assert harness.sent == ["e/1"]


@pytest.mark.parametrize(
    "reached", [OpenPublisher, ReadCursor, AttachJournal, CheckTopics, Publish]
)
def test_a_stop_request_ends_cleanly_in_every_phase(reached: type[Effect[str]]) -> None:
    harness = Harness()
    go_to(harness, reached)
    effect: Effect[str] = harness.expect(reached)
    harness.machine.stop(harness.now)
    harness.answer(effect, failed(Verdict.STOP))
    assert harness.stopped().error is None


def test_nothing_is_published_after_a_stop_request() -> None:
    harness = Harness().start()
    harness.read(page(row(1), row(2), row(3), row(4)))
    harness.publish()
    harness.machine.stop(harness.now)
    assert harness.stopped().error is None
    assert harness.sent == ["e/1", "e/2", "e/3"]
