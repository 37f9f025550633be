"""The machine's periodic work: idle commits, topic checks, witness renewals, batch limits."""

from dataclasses import replace

import pytest

from bridge.core.relay.effects import (
    AttachJournal,
    CheckTopics,
    ConfirmFencing,
    OpenPublisher,
    ReadPage,
    RenewWitness,
    Superseded,
    TopicsMatch,
    TopicsPending,
    Verdict,
    WaitUntil,
    WitnessRenewed,
)
from bridge.errors import OperatorError
from tests.core.relay.harness import (
    TOPIC,
    Harness,
    at,
    committed,
    failed,
    identity,
    page,
    publish_one,
    row,
)


def test_an_idle_relay_commits_its_position_once_a_period() -> None:
    harness = Harness(idle_commit_ms=1_000).start()
    harness.now += 999
    assert harness.read(page(end=3, drained=True)).settle is False
    harness.rest(at_least_ms=10)
    assert harness.read(page(end=4, drained=True)).settle is True
    idle = harness.publish()
    assert [step.position for step in idle.batch.steps] == [at(4)]
    assert harness.machine.cursor is not None
    assert (harness.machine.cursor.position, harness.machine.cursor.rows) == (at(4), 0)
    harness.rest()
    assert harness.read(page(end=5, drained=True)).settle is False
    harness.expect(WaitUntil)


def test_one_witness_follows_an_idle_cursor_that_has_moved() -> None:
    harness = Harness(idle_commit_ms=10_000, witness_period_ms=5_000).start()
    harness.now += 10_000
    harness.read(page(end=3, drained=True))
    harness.publish()
    harness.do(RenewWitness, WitnessRenewed(identity("w1")))
    for pause_ms in (10, 10_000, 10_000):
        harness.now += pause_ms
        harness.do(ReadPage, page(end=4, drained=True))  # past the witness's own write
        assert harness.publish().cursor.identity == identity("w1")


def test_a_checkpoint_is_committed_without_rows() -> None:
    harness = Harness().start()
    harness.read(replace(page(end=3), rests=True, checkpoint=True))
    assert [step.position for step in harness.publish().batch.steps] == [at(3)]


def test_polls_of_an_idle_journal_back_off_to_the_interval_and_reset() -> None:
    harness, pauses = Harness(poll_interval_ms=20).start(), list[float]()
    for _ in range(19):
        harness.read(page(end=0, drained=True))
        before = harness.now
        harness.rest()
        pauses.append(harness.now - before)
    assert pauses == pytest.approx([*(1.2**polls for polls in range(17)), 20, 20])
    harness.read(page(row(1), drained=True))
    harness.publish()
    harness.read(page(end=1, drained=True))
    assert harness.expect(WaitUntil).at_ms == harness.now + 1


def test_a_wait_with_a_page_under_way_is_bounded() -> None:
    harness = Harness().start()
    harness.expect(ReadPage)
    assert harness.expect(WaitUntil).at_ms == harness.now + 1_000


def test_topics_are_compared_periodically_with_all_that_were_used() -> None:
    harness = Harness(topics_period_ms=3_000).start()
    publish_one(harness, 1)
    harness.now += 3_000
    assert harness.expect(CheckTopics) == CheckTopics(0, (TOPIC,), fresh=False, may_defer=True)


def test_rows_are_read_beside_a_topic_check_until_its_outcome_is_due() -> None:
    harness = Harness(topics_period_ms=3_000).start()
    harness.now += 3_000
    harness.do(CheckTopics, TopicsPending())
    publish_one(harness, 1)
    harness.now += 200
    check = harness.expect(CheckTopics)
    assert not check.may_defer
    harness.answer(check, TopicsMatch())
    harness.now += 3_000
    harness.do(CheckTopics, replace(failed(Verdict.STOP), error=OperatorError("recreated")))
    harness.do(ConfirmFencing, Superseded(None))
    # The row was published after the brokers had answered.
    assert "1 row was published since all topics last matched" in harness.stopped().error.what


def test_a_long_poll_interval_does_not_delay_the_outcome_of_a_topic_check() -> None:
    harness = Harness(poll_interval_ms=60_000, poll_growth=60_000, topics_period_ms=3_000).start()
    for _ in range(2):
        harness.now += 1
        harness.read(page(end=0, drained=True))
    harness.now += 3_000
    harness.do(CheckTopics, TopicsPending())
    assert harness.expect(WaitUntil).at_ms == harness.now + 200


def test_topics_that_cannot_be_compared_are_compared_again_before_anything_is_read() -> None:
    harness = Harness(topics_period_ms=3_000).start()
    harness.now += 3_000
    harness.do(CheckTopics, failed(Verdict.RETRY))
    harness.rest()
    assert not harness.do(CheckTopics, TopicsMatch()).may_defer
    assert harness.expect(ReadPage).position == at(0)


def test_topics_that_differ_stop_the_relay() -> None:
    harness = Harness(topics_period_ms=3_000).start()
    harness.now += 3_000
    failure = failed(Verdict.STOP)
    harness.do(CheckTopics, failure)
    harness.do(ConfirmFencing, Superseded(None))
    assert harness.stopped().error is failure.error


def test_the_witness_is_renewed_only_while_rows_flow() -> None:
    harness = Harness(witness_period_ms=5_000).start()
    harness.now += 50_000
    harness.read(page(end=0, drained=True))
    harness.rest()
    publish_one(harness, 1)
    assert harness.expect(RenewWitness).committed == identity("w0")


def test_a_renewed_witness_is_renewed_again_only_after_a_cursor_named_it() -> None:
    harness = Harness(witness_period_ms=5_000).start()
    publish_one(harness, 1)
    harness.now += 5_000
    harness.do(RenewWitness, WitnessRenewed(identity("w1")))
    harness.now += 50_000
    harness.read(page(row(2)))  # no cursor names w1 yet
    ahead = harness.expect(ReadPage)
    assert harness.publish().cursor.identity == identity("w1")
    harness.answer(ahead, page(end=2, drained=True))
    assert harness.expect(RenewWitness).committed == identity("w1")


def test_rows_committed_while_a_witness_is_being_renewed_name_the_former_one() -> None:
    harness = Harness(witness_period_ms=5_000).start()
    harness.read(page(*(row(n) for n in range(1, 8))))
    harness.publish()
    harness.now += 5_000
    renewal = harness.expect(RenewWitness)
    assert harness.publish().cursor.identity == identity("w0")
    harness.answer(renewal, WitnessRenewed(identity("w1")))
    harness.now += 50_000
    harness.expect(ReadPage)  # the cursor in Kafka names w0: w1 must not become the former one
    assert harness.publish().cursor.identity == identity("w1")


def test_a_renewal_that_failed_attaches_with_the_witness_that_is_in_the_cursor() -> None:
    harness = Harness(witness_period_ms=5_000).start()
    publish_one(harness, 1)
    harness.now += 5_000
    harness.do(RenewWitness, failed(Verdict.RETRY))
    harness.rest()
    attach = harness.expect(AttachJournal)
    assert attach.cursor is not None
    assert attach.cursor.identity == identity("w0")


def test_a_witness_that_attaching_brought_is_not_renewed_before_a_cursor_named_it() -> None:
    harness = Harness(witness_period_ms=5_000).start()
    publish_one(harness, 1)
    harness.rest()
    harness.do(ReadPage, failed(Verdict.RETRY))
    harness.rest()
    harness.attach(1, witness="w9")
    harness.now += 50_000
    harness.expect(ReadPage)


def test_a_topic_with_a_lower_limit_reopens_the_producer_before_its_rows_are_sent() -> None:
    harness = Harness().start()
    harness.read(page(row(1)))
    ahead = harness.expect(ReadPage)
    harness.answer(ahead, page(row(2), batch_bytes=400))
    harness.publish()
    assert harness.do(OpenPublisher, failed(Verdict.RETRY)) == OpenPublisher(400)
    harness.rest()
    assert harness.expect(OpenPublisher) == OpenPublisher(400)
    assert harness.sent == ["e/1"]


def test_a_smaller_producer_reads_the_same_rows_again() -> None:
    harness = Harness(until_caught_up=True).start()
    harness.read(page(row(1), drained=True, batch_bytes=400))
    harness.start(committed(0, owner="me"))
    harness.read(page(row(1), drained=True, batch_bytes=400))
    harness.publish()
    assert harness.stopped().error is None
    assert harness.sent == ["e/1"]
    assert harness.machine.stats.rows == 1


def test_a_row_without_a_topic_is_counted_apart() -> None:
    harness = Harness(until_caught_up=True).start()
    harness.read(page(row(1), row(2)._replace(records=(), partitions=()), drained=True))
    harness.publish()
    assert (harness.machine.stats.rows, harness.machine.stats.without_topic) == (2, 1)
