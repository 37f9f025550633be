"""The keys whose last row a backfill cannot know."""

from hypothesis import given
from hypothesis import strategies as st

from bridge.core.compare.order import CLOSE_MS
from bridge.records.topic_names import TopicNames
from bridge.relay.backfill_order import has_unordered_key, keys_in_doubt
from tests.records.rows import row

_NAMES = TopicNames(app="shop", journal="orders", template="{tag}", compacted=["states"])


def _rows(*events, tag="states"):
    return [row(key, n, tags=(tag,), timestamp_ms=ms) for n, (key, ms) in enumerate(events)]


def test_without_times_each_key_with_two_rows_is_in_doubt():
    rows = _rows(("a", 1), ("b", 60_000), ("a", 120_000))
    assert keys_in_doubt(rows, _NAMES, has_times=False) == {("states", "a")}


def test_other_topics_do_not_count():
    assert not keys_in_doubt(_rows(("a", 1), ("a", 1), tag="log"), _NAMES, has_times=True)


def test_a_key_is_unordered_if_a_topic_gets_two_of_its_rows_with_one_time():
    rows = _rows(("a", 1), ("b", 1), ("a", 2), tag="log")
    assert not has_unordered_key(rows, _NAMES, has_times=True)
    assert has_unordered_key(rows, _NAMES, has_times=False)
    assert has_unordered_key([*rows, *_rows(("a", 2), tag="log")], _NAMES, has_times=True)
    assert not has_unordered_key([*rows, *_rows(("a", 2))], _NAMES, has_times=True)


@given(st.lists(st.tuples(st.sampled_from("abc"), st.integers(1, 6 * CLOSE_MS))))
def test_a_key_is_in_doubt_if_its_last_two_times_are_close(events):
    events.sort(key=lambda event: event[1])
    times = {key: [ms for other, ms in events if other == key] for key, _ in events}
    close = {key for key, ms in times.items() if ms[1:] and ms[-1] - ms[-2] <= CLOSE_MS}
    found = keys_in_doubt(_rows(*events), _NAMES, has_times=True)
    assert found == {("states", key) for key in close}
