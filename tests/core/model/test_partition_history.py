"""The partition counts of a grown topic's records, from the cursors of its shards."""

from dataclasses import replace

from bridge.core.model.cursor import TopicIdentity, furthest_behind
from bridge.core.model.partition_history import PartitionHistory, switched
from bridge.core.relay.reanchoring import begin_reanchoring
from bridge.records.cursor_codec import decode_cursor, encode_cursor
from tests.core.relay.harness import committed

_TWO = TopicIdentity("t", "id", 2)
_FOUR = switched(_TWO, 4, {0: 10, 2: 0})
_SIX = switched(_FOUR, 6, {0: 15, 2: 5, 4: 0})


def _cursors(*topics):
    return [
        replace(committed(1), shard=shard, shards=2, topics=(topic,))
        for shard, topic in enumerate(topics)
    ]


def test_each_record_has_the_count_of_its_shard_at_that_time():
    history = PartitionHistory(_SIX, _cursors(_SIX, switched(_TWO, 6, {1: 7})))
    assert [history.count_at(0, offset) for offset in (9, 10, 14, 15)] == [2, 4, 4, 6]
    assert [history.count_at(*at) for at in ((2, 4), (2, 5), (4, 0))] == [4, 6, 6]
    assert [history.count_at(1, offset) for offset in (6, 7)] == [2, 6]
    assert [history.predecessors(n) for n in (2, 4, 6)] == [{}, {0: 10}, {0: 15, 1: 7, 2: 5}]
    assert history.counts == {2, 4, 6}


def test_a_shard_that_has_not_switched_keeps_its_count():
    cursors = _cursors(_FOUR, _TWO)
    for described in (_FOUR, _TWO):  # the metadata may be stale
        history = PartitionHistory(described, cursors)
        assert (history.count_at(0, 99), history.count_at(1, 99)) == (4, 2)
    assert furthest_behind(cursors).topics == (replace(_FOUR, partitions=2),)


def test_switches_apply_only_to_the_same_topic_id():
    (cursor,) = _cursors(_SIX)
    assert PartitionHistory(TopicIdentity("t", "new", 6), [cursor]).counts == {6}
    for topic_id, switches in (("id", _SIX.switches), ("new", ())):
        begun = begin_reanchoring(cursor, cursor.origin, cursor.identity, "me", {"t": topic_id})
        assert begun.topics[0].switches == switches


def test_a_cursor_stores_its_switches():
    (cursor,) = _cursors(_SIX)
    assert decode_cursor(encode_cursor(cursor)) == cursor
