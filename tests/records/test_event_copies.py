"""Copies of parked events in the dead-letter topic."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.parking import ParkedEntity, ParkingChange
from bridge.core.model.rows import JournalRow, UnreadableRow, original_of, with_original
from bridge.core.relay.batching import EncodedRow
from bridge.records.dead_letters import ParkingRecords
from bridge.records.event_copies import copied_number, copied_rows, copy_records
from bridge.records.outbound import exact_size
from bridge.records.topic_facts import TopicFacts

_TOPIC = TopicFacts("dlq", "id", 3, 600, -1, 2**63 - 1, 2**63 - 1, append_time=False)
_TEXT = st.text(st.characters(exclude_categories=["Cs"]), max_size=20) | st.just("\udcff\n")
_ROWS = st.builds(
    JournalRow,
    _TEXT,
    st.integers(1, 2**63 - 1),
    st.none() | st.binary(max_size=2_000),
    st.lists(_TEXT, max_size=3).map(tuple),
    st.integers(),
    st.none() | _TEXT,
    st.none() | _TEXT,
    st.lists(st.tuples(_TEXT, _TEXT), max_size=3).map(tuple),
    st.just(()),
)


def _consumed(records):
    return [({name: text.encode() for name, text in one.headers}, one.value) for one in records]


@given(_ROWS)
def test_a_copy_fits_its_topic_and_gives_the_event_back(row):
    records = copy_records(row, _TOPIC)
    assert all(exact_size(record) <= _TOPIC.max_message_bytes for record in records)
    assert {copied_number(headers) for headers, _ in _consumed(records)} == {row.sequence_nr}
    assert list(copied_rows(_consumed(records))) == [row]


def test_an_unreadable_event_stays_unreadable():
    row = JournalRow("a", 1, b"{}", (), 0, None, None, (), ())
    [copy] = copied_rows(
        _consumed(copy_records(UnreadableRow.of(row, "why", tags_known=False), _TOPIC))
    )
    assert (copy, copy.reason, copy.tags_known) == (row, "why", False)


@pytest.mark.parametrize("limit", [{"retention_ms": 60_000}, {"retention_bytes": 1 << 30}])
def test_an_event_is_not_parked_in_a_topic_that_would_delete_its_only_copy(limit):
    row = JournalRow("a", 1, b"{}", ("t",), 0, None, None, (), ())
    unsendable = EncodedRow("a", 1, (), (), 0, (), "too large", row)
    change = ParkingChange("a", ParkedEntity("a", ((1, 1),), 1, "too large", 0))
    letters = replace(_TOPIC, max_message_bytes=10_000, **limit)
    parking = ParkingRecords("/shop", letters, letters, 0, copies=True)
    assert "until topic dlq has retention.ms=-1" in parking.park(unsendable, change).problem


def test_a_copy_without_its_first_record_is_left_out():
    first, second = (JournalRow("a", n, b"x" * 900, (), 0, None, None, (), ()) for n in (1, 2))
    records = [*copy_records(first, _TOPIC)[1:], *copy_records(second, _TOPIC)]
    assert list(copied_rows(_consumed(records))) == [second]


@pytest.mark.parametrize("unreadable", [False, True])
def test_a_copy_keeps_the_row_as_it_was_read(unreadable):
    row, original = JournalRow("a", 1, None, (), 0, None, None, (), ()), {"values": ["\udcff\n"]}
    row = with_original(UnreadableRow.of(row, "why") if unreadable else row, original)
    [copy] = copied_rows(_consumed(copy_records(row, _TOPIC)))
    assert (copy, type(copy), original_of(copy)) == (row, type(row), original)


def test_a_copy_that_version_0_3_0_wrote_is_replayed_as_it_was_mapped():
    value = (
        b'{"persistence_id": "a", "sequence_nr": 7, "tags": ["t"], "timestamp_ms": 5, '
        b'"event_type": "Placed", "content_type": "application/json", '
        b'"metadata": [["id", "e1"]], "has_payload": true}\n{"n": 1}'
    )
    [copy] = copied_rows([({"bridge_dlq_copy": b"7/1/1"}, value)])
    metadata = (("id", "e1"),)
    assert copy == ("a", 7, b'{"n": 1}', ("t",), 5, "Placed", "application/json", metadata, ())
    assert original_of(copy) is None
    [again] = copy_records(with_original(copy, {"format": "x"}), _TOPIC)
    assert again.value == value.replace(b"true}", b'true, "original": {"format": "x"}}')
