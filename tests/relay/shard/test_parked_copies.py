"""Only events that may be parked get their original rows, and a replay stays within its shard."""

from bridge.core.model.rows import JournalRow, UnreadableRow, original_of
from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import single_rows
from bridge.records.encoder import RowEncoder
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames
from bridge.relay.shard.parked_copies import with_originals, within_shard

_TOPICS = {"t": TopicFacts("t", "id", 2, 10_000, -1, 2**63 - 1, 2**63 - 1, append_time=False)}
_ENCODER = RowEncoder(TopicNames(app="shop", journal="o", template="{tag}"), "/shop", block_rows=2)


def _row(pid, number, payload=b"{}"):
    return JournalRow(pid, number, payload, ("t",), 5, None, None, (), (number,))


def _fetch(rows):
    return {row.sequence_nr: {"n": row.sequence_nr} for row in rows}


def test_entities_that_are_parked_or_fail_in_the_page_get_their_originals():
    rows = [_row("new", 1, None), _row("fine", 2), _row("new", 3), _row("old", 4), _row("fine", 5)]
    page = single_rows(with_originals(_ENCODER.encode_page(rows, _TOPICS, 0), {"old"}, _fetch))
    assert [one.source for one in page] == rows
    assert [original_of(one.source) for one in page] == [{"n": 1}, None, {"n": 3}, {"n": 4}, None]


def test_a_page_of_other_entities_keeps_its_blocks_and_fetches_nothing():
    page = _ENCODER.encode_page([_row("a", 1), _row("b", 2)], _TOPICS, 0)
    assert with_originals(page, {"old"}, None) == page


def test_an_event_whose_new_key_belongs_to_another_shard_stays_parked():
    row, own = _row("a", 1), Shard.of("a", 2)
    assert not isinstance(within_shard(row, Shard(own, 2)), UnreadableRow)
    assert "another shard" in within_shard(row, Shard(1 - own, 2)).reason
