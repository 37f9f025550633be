"""The cursor names a log position that includes its rows, and adopts a new primary at once."""

from dataclasses import replace

from bridge.core.model.cursor import JournalIdentity
from bridge.core.relay.effects import (
    Attached,
    AttachJournal,
    ReadPage,
    RenewWitness,
    Verdict,
    WitnessRenewed,
)
from tests.core.relay.harness import Harness, at, failed, identity, page, row


def _published_up_to(log: str | None) -> Harness:
    harness = Harness().start()
    harness.do(ReadPage, replace(page(row(1)), log=log))
    assert harness.publish().cursor.identity.log == log
    return harness


def test_rows_without_a_log_position_leave_none_in_the_cursor() -> None:
    harness = _published_up_to("10")
    harness.do(ReadPage, page(row(2)))
    assert harness.publish().cursor.identity.log is None


def test_a_new_primary_needs_only_what_was_committed() -> None:
    harness = _published_up_to("10")
    harness.do(ReadPage, replace(page(row(2)), log="20"))
    harness.do(ReadPage, failed(Verdict.RETRY))
    harness.rest()
    cursor = harness.expect(AttachJournal).cursor
    assert (cursor.position, cursor.identity.log) == (at(1), "10")


def test_a_new_timeline_is_committed_without_waiting_for_rows() -> None:
    harness = _published_up_to("10")
    harness.do(ReadPage, failed(Verdict.RETRY))
    harness.rest()
    promoted = JournalIdentity("system", 2, "w1", "10")
    harness.do(AttachJournal, Attached(promoted, at(1), ()))
    assert harness.do(ReadPage, replace(page(end=1, drained=True), log="11")).settle
    assert harness.publish().cursor.identity == promoted


def test_an_uncommitted_witness_is_adopted_before_further_rows_are_read() -> None:
    harness = _published_up_to("10")
    harness.now += 5_000
    harness.do(ReadPage, page(end=1, drained=True))
    harness.do(RenewWitness, WitnessRenewed(identity("w1")))
    harness.rest()
    harness.do(ReadPage, failed(Verdict.RETRY))
    harness.rest()
    harness.attach(1)
    assert harness.expect(RenewWitness).committed == identity("w0")
