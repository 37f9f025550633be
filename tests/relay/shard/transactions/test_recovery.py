"""Recovery after missing transaction markers, in topics that other producers write to."""

from dataclasses import replace
from functools import partial
from random import Random
from unittest.mock import DEFAULT, Mock, patch

import pytest

from bridge.core.relay.batching import BatchLimits
from bridge.core.relay.effects import Failed
from bridge.errors import OperatorError, SetupError, UnavailableError
from bridge.kafka.produce.open_transactions import LogEnd
from bridge.records.cursor_codec import encode_cursor
from bridge.records.outbound import SEND_TIME
from bridge.records.transactions import transaction_header
from tests.logs.capture import capture_logs
from tests.relay.shard.transactions.shard import BLUE, CURSORS, HEADS, NOW_MS, RED, OneShard

_OTHER_JOURNAL = [("ce_source", "/other/orders"), ("ce_id", "a/1")]


@pytest.fixture(params=[False, True], ids=["format-4", "format-3"])
def shard(request):
    return OneShard(old=request.param)


def _hangs(shard, topic):
    return shard.broker.stable(topic, 0) < shard.broker.end(topic, 0)


def _refusal(shard, kind=OperatorError):
    """Return the error of a start, which must not have written or aborted anything."""
    before = {name: shard.broker.end(name, 0) for name in shard.broker.topics()}
    with pytest.raises(kind) as raised:
        shard.restart()
    assert {name: shard.broker.end(name, 0) for name in before} == before
    return raised.value


@pytest.mark.parametrize("foreign", [1, 600])
def test_a_committed_transaction_survives_foreign_records_after_it(shard, foreign):
    shard.publish(shard.events(RED, 2))
    shard.publish(shard.events(RED, 3), omitted=[RED])
    shard.foreign(RED, foreign)
    assert shard.restart() == 5
    assert shard.seen(RED) == [1, 2, 3, 4, 5]


def test_a_cursor_without_its_marker_counts_however_many_foreign_records_follow(shard):
    shard.publish(shard.events(RED, 3), omitted=[CURSORS])
    shard.foreign(RED, 600)
    assert shard.restart() == 3
    assert shard.seen(RED) == [1, 2, 3]


def test_a_transaction_that_no_consumer_has_seen_counts_as_aborted(shard):
    shard.publish(shard.events(RED, 3), omitted=[CURSORS, RED])
    shard.foreign(RED)
    assert shard.restart() == 0
    assert (shard.seen(RED), _hangs(shard, RED)) == ([], False)


def test_foreign_records_inside_a_transaction_are_not_written_again(shard):
    number = transaction_header(shard.recovery.writer.transaction)

    def others():
        shard.foreign(RED)
        shard.broker.abort(shard.foreign_transaction(RED, _OTHER_JOURNAL))
        if not shard.old:
            shard.broker.abort(shard.foreign_transaction(RED, [*_OTHER_JOURNAL, number]))

    shard.publish(others, shard.events(RED, 2), others, shard.events(RED), others, omitted=[RED])
    shard.restart()
    values = [record.value for record in shard.broker.committed(RED, 0)]
    assert values == [b"{}", b"{}", b"{}", b"1", b"2", b"3"]


def test_copies_of_the_shards_records_hide_nothing(shard):
    shard.publish(shard.events(RED, 2))
    shard.publish(shard.events(RED, 2), omitted=[RED])
    for index in range(4):
        shard.copy(RED, index)
    shard.restart()
    assert shard.seen(RED) == [1, 2, 3, 4]


@pytest.mark.parametrize("index", range(4))
def test_an_aborted_copy_is_not_written_again(index):
    shard = OneShard()
    shard.publish(shard.events(RED, 2))
    shard.publish(shard.events(RED, 2), omitted=[RED])
    shard.aborted_copy(RED, index)
    shard.restart()
    assert [record.value for record in shard.broker.committed(RED, 0)] == [b"1", b"2", b"3", b"4"]


def test_several_transactions_in_a_row_lack_their_marker(shard):
    shard.publish(shard.events(RED))
    for _ in range(3):
        shard.publish(shard.events(RED, 2), omitted=[RED])
        shard.foreign(RED)
    shard.publish(shard.events(BLUE))
    shard.publish(shard.events(RED), omitted=[RED], commits=False)
    assert shard.restart() == 8
    assert shard.seen(RED) == [1, 2, 3, 4, 5, 6, 7]


def test_a_later_abort_or_a_crash_during_recovery_loses_nothing(shard):
    shard.publish(shard.events(RED, 2), shard.events(BLUE, 2), omitted=[RED, BLUE])
    shard.publish(shard.events(RED), commits=False)
    shard.foreign(BLUE)
    shard.new_process()
    assert isinstance(shard.attempt(), Failed)
    assert not _hangs(shard, BLUE)
    shard.restart()
    assert (shard.seen(RED), shard.seen(BLUE)) == ([1, 2], [3, 4])


def test_a_foreign_open_transaction_delays_a_start_only_if_the_shards_records_follow(shard):
    shard.publish(shard.events(RED))
    other = shard.foreign_transaction(RED)
    shard.restart()
    shard.publish(shard.events(RED), omitted=[RED])
    assert f"offset 2 of {RED}[0]" in _refusal(shard, UnavailableError).what
    shard.broker.commit(other)
    shard.restart()
    assert shard.seen(RED) == [1, 2]


def test_a_changed_source_loses_nothing():
    shard = OneShard()
    shard.publish(shard.events(RED, 2), omitted=[RED])
    shard.source = "/renamed"
    shard.restart()
    assert shard.seen(RED) == [1, 2]


class TestRefusals:
    def test_a_copy_inside_the_transaction(self):
        shard = OneShard()
        copy = partial(shard.copy, RED, 1)
        shard.publish(shard.events(RED, 2), copy, shard.events(RED), omitted=[RED])
        error = _refusal(shard)
        assert error.code == "recovery-refused"
        assert f"abort --topic {RED} --partition 0 --start-offset 0" in error.hint
        assert shard.publisher.open(0) is shard.publisher.abort_with(shard.events(RED)) is None
        shard.restart()
        assert shard.seen(RED) == [1, 2, 3]

    def test_a_command_that_publishes_what_is_missing_passes_it(self):
        shard = OneShard()

        def aborted_copy():
            shard.broker.abort(shard.foreign_transaction(RED, [("ce_source", shard.source)]))

        parts = shard.events(RED, 2), aborted_copy, shard.events(RED)
        shard.publish(*parts, shard.events(BLUE), omitted=[RED, BLUE])
        shard.restart(skip_unidentified=True)
        assert (shard.seen(RED), _hangs(shard, RED), shard.seen(BLUE)) == ([], False, [4])

    def test_the_cursor_of_an_earlier_transaction_is_compacted(self):
        shard = OneShard()
        for _ in range(2):
            shard.publish(shard.events(RED), omitted=[RED])
        shard.broker.log(CURSORS)[:-2] = [(None, None)] * 4
        assert "from offset 0 on is deleted" in _refusal(shard).what

    def test_retention_has_deleted_the_first_record(self):
        shard = OneShard()
        shard.publish(shard.events(RED, 3), omitted=[RED])
        shard.tails.fixed[RED, 0] = LogEnd(1, 1, 3)
        assert "has lost its first records" in _refusal(shard).what

    def test_a_changed_source_after_format_3(self):
        shard = OneShard(old=True)
        shard.publish(shard.events(RED, 2), omitted=[RED])
        shard.source = "/renamed"
        assert "another ce_source" in _refusal(shard).what

    @pytest.mark.parametrize("index", range(4))
    def test_an_aborted_copy_after_format_3(self, index):
        shard = OneShard(old=True)
        shard.publish(shard.events(RED, 2))
        shard.publish(shard.events(RED, 2), omitted=[RED])
        shard.aborted_copy(RED, index)
        assert "is there twice" in _refusal(shard).what

    def test_a_command_of_format_3_has_replaced_the_cursor(self):
        shard = OneShard(old=True)
        shard.publish(shard.events(RED, 2), omitted=[RED])
        assert (
            shard.publisher.begin() or shard.publisher.commit(encode_cursor(shard.cursor))
        ) is None
        assert "no cursor shows the outcome" in _refusal(shard).what

    def test_a_record_that_its_topic_no_longer_takes(self, shard):
        shard.publish(shard.events(RED, value=b"1" * 2_000), omitted=[RED])
        shard.broker.configure(RED, max_message_bytes=1_000)
        hint = _refusal(shard, SetupError).hint
        shard.broker.configure(RED, max_message_bytes=int(hint.split()[4]))
        shard.restart()
        assert len(shard.seen(RED)) == 1


class TestLimits:
    def test_batches_fit_the_topic(self, shard):
        shard.broker.configure(RED, max_message_bytes=5_000)
        shard.publish(shard.events(RED, 100), omitted=[RED])
        shard.restart()
        assert (shard.publisher.opened_bytes, len(shard.seen(RED))) == (5_000, 100)

    def test_a_timestamp_that_has_become_too_old_is_replaced(self, shard):
        events = shard.events(RED, timestamp_ms=NOW_MS - 2_000) + shard.events(RED)
        shard.publish(events, omitted=[RED])
        shard.broker.configure(RED, timestamp_before_max_ms=1_000)
        shard.restart()
        assert [r.timestamp_ms for r in shard.broker.committed(RED, 0)] == [SEND_TIME, NOW_MS]

    def test_transactions_keep_their_limits_and_survive_a_crash_between_them(self):
        shard = OneShard(limits=BatchLimits(100, 100_000, 1))
        shard.publish(shard.events(RED), omitted=[RED])
        shard.publish(shard.events(BLUE), omitted=[BLUE])
        shard.new_process()
        shard.attempt()
        only_once = Mock(wraps=shard.publisher.begin, side_effect=[DEFAULT, SystemExit])
        with patch.object(shard.publisher, "begin", only_once), pytest.raises(SystemExit):
            shard.attempt()
        assert (shard.seen(RED), shard.seen(BLUE)) == ([1], [])
        shard.restart()
        assert (shard.seen(RED), shard.seen(BLUE)) == ([1], [2])


def test_compaction_after_the_abort_loses_neither_the_cursor_nor_the_heads(shard):
    shard.publish(shard.events(RED), shard.events(HEADS, 2), omitted=[CURSORS, HEADS])
    hanging = {topic: shard.broker.stable(topic, 0) for topic in (CURSORS, HEADS)}
    ends = {topic: shard.broker.end(topic, 0) for topic in hanging}
    shard.new_process()
    shard.attempt()
    for topic, start in hanging.items():
        shard.broker.log(topic)[start : ends[topic]] = [(None, None)] * (ends[topic] - start)
    assert shard.restart() == 3
    assert shard.seen(HEADS) == [2, 3]


def test_the_witness_of_an_aborted_cursor_outlasts_the_rewriting(shard):
    shard.publish(shard.events(RED), omitted=[RED])
    shard.cursor = replace(shard.cursor, identity=replace(shard.cursor.identity, witness="later"))
    shard.publish(omitted=[CURSORS])
    shard.restart()
    shard.new_process()
    assert shard.attempt().later_witness == "later"


class TestAbsentRecords:
    def test_a_deposed_leader_cannot_hide_a_committed_transaction(self):
        shard = OneShard()
        shard.publish(shard.events(RED, 2), omitted=[RED])
        shard.tails.stale[RED, 0] = LogEnd(0, 0, 0)
        shard.restart()
        assert shard.seen(RED) == [1, 2]

    def test_a_deposed_leader_cannot_make_it_look_aborted(self):
        shard = OneShard()
        shard.publish(shard.events(RED, 2), omitted=[CURSORS])
        shard.new_process()
        shard.attempt()
        shard.tails.stale[RED, 0] = LogEnd(0, 0, 0)
        assert shard.restart() == 2

    def test_records_that_a_broker_has_lost_are_reported(self):
        shard = OneShard()
        shard.publish(shard.events(RED, 2))
        shard.broker.log(RED).clear()
        with capture_logs() as lines:
            assert shard.restart() == 2
        assert [(one["event"], one["topic"]) for one in lines] == [("records_missing", RED)]

    def test_nothing_is_written_to_a_recreated_topic(self):
        shard = OneShard()
        shard.publish(shard.events(RED, 2))
        shard.broker.delete_topic(RED)
        shard.broker.create_topic(RED, 1, {})
        assert (shard.restart(), shard.broker.end(RED, 0)) == (2, 0)


def test_a_start_does_not_read_the_records_of_others():
    shard = OneShard()
    shard.foreign(BLUE, 20_000)
    shard.publish(shard.events(RED))
    shard.foreign(RED, 20_000)
    shard.publish(shard.events(RED))
    shard.foreign(RED, 20_000)
    shard.tails.offsets_read = 0
    shard.restart()
    assert shard.tails.offsets_read < 100


def test_a_hanging_transaction_after_a_long_gap_fails_the_next_write():
    shard = OneShard()
    shard.foreign(RED, 20_000)
    shard.publish(shard.events(RED), omitted=[RED], commits=False)
    shard.tails.stale[RED, 0] = LogEnd(0, 0, 0)
    shard.restart()
    writer = shard.recovery.writer
    failure = writer.begin() or writer.send(shard.events(RED)) or writer.commit(shard.cursor)
    assert "a former leader" in failure.error.what
    assert shard.seen(RED) == []


def test_the_manifest_forgets_only_partitions_that_have_their_marker():
    shard = OneShard()
    shard.publish(shard.events(RED), omitted=[RED])
    for number in range(700):
        shard.broker.create_topic(f"topic-{number}", 1, {})
        shard.publish(shard.events(f"topic-{number}"))
    assert dict(shard.broker.written(CURSORS, 0)[-1].headers)["bridge_manifest"].count("=") < 250
    shard.restart()
    assert shard.seen(RED) == [1]


@pytest.mark.parametrize("first", range(0, 300, 100))
def test_each_event_is_visible_once_whichever_markers_are_missing(first):
    for seed in range(first, first + 100):
        rng, shard = Random(seed), OneShard(old=seed % 4 == 0)
        transactions = []  # the cursor after each, and its records
        for _ in range(rng.randint(1, 12)):
            records = [one for t in (RED, BLUE) for one in shard.events(t, rng.randint(0, 3))]
            others = partial(shard.foreign, rng.choice((RED, BLUE)), rng.randint(0, 6))
            omitted = [topic for topic in (RED, BLUE, CURSORS) if rng.random() < 0.5]
            commits = rng.random() < 0.8
            shard.publish(records[:2], others, records[2:], omitted=omitted, commits=commits)
            transactions += [(shard.cursor.rows, records)] * commits
            others()
            if not commits or rng.random() < 0.2:
                shard.old = False
                shard.broker.omitted = [topic for topic in omitted if rng.random() < 0.5]
                shard.new_process()
                shard.attempt()  # and crash
                rows = shard.restart()
                transactions = [one for one in transactions if one[0] <= rows]
                shard.publish()
        rows = shard.restart()
        kept = [record for after, records in transactions if after <= rows for record in records]
        for topic in (RED, BLUE):
            assert shard.seen(topic) == [int(r.value) for r in kept if r.topic == topic], seed
