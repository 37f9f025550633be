"""Recovery after missing transaction markers, while the cleaner removes records."""

import pytest

from bridge.errors import UnavailableError
from tests.logs.capture import capture_logs
from tests.relay.shard.transactions.shard import CURSORS, RED, OneShard


@pytest.fixture
def shard():
    return OneShard(compacted=(RED,))


def _remove_first(shard, records):
    shard.broker.log(RED)[:records] = [(None, None)] * records


def test_a_cursor_without_its_marker_counts_although_its_first_record_has_gone(shard):
    shard.publish(shard.events(RED, 3), omitted=[CURSORS])
    _remove_first(shard, 2)
    assert (shard.restart(), shard.seen(RED)) == (3, [3])


def test_the_rest_of_an_aborted_transaction_does_not_count(shard):
    shard.publish(shard.events(RED, 3), omitted=[CURSORS, RED])
    shard.new_process()
    shard.attempt()
    _remove_first(shard, 2)
    assert (shard.restart(), shard.seen(RED)) == (0, [])


def test_committed_records_survive_a_cleaning_between_their_abort_and_their_rewriting(shard):
    shard.publish(shard.events(RED, 3), omitted=[RED])
    shard.new_process()
    shard.attempt()
    _remove_first(shard, 3)
    assert (shard.restart(), shard.seen(RED)) == (3, [1, 2, 3])


@pytest.mark.parametrize("removed", [2, 3])
def test_compacted_records_are_no_loss(shard, removed):
    shard.publish(shard.events(RED, 3))
    _remove_first(shard, removed)
    with capture_logs() as logs:
        assert (shard.restart(), shard.seen(RED), logs) == (3, [1, 2, 3][removed:], [])


def test_a_record_that_goes_between_two_reads_is_not_written_again(shard):
    shard.publish(shard.events(RED, 3))
    read = shard.tails.read

    def read_beside_the_cleaner(spans, **options):
        if options["committed"] and (RED, 0) in spans:
            _remove_first(shard, 2)
        return read(spans, **options)

    shard.tails.read = read_beside_the_cleaner
    with pytest.raises(UnavailableError, match="compacted while it was read"):
        shard.restart()
    assert (shard.restart(), shard.seen(RED)) == (3, [3])
