"""A projection's duplicate detection, retries and batch size."""

import pytest

from bridge.core.model.backoff import Backoff
from bridge.core.projection.digests import UNKNOWN, digests_of, forgotten
from bridge.core.projection.offsets import (
    DEDUPE_WINDOW_OFFSETS,
    AppliedEvents,
    EntityHead,
    EntityKey,
    IncomingEvent,
    eviction_offset,
)
from bridge.core.projection.pacing import TARGET_S, BatchSizer, RetryPolicy

ANNA, BERT = EntityKey("/shop", b"anna"), EntityKey("/shop", b"bert")


def _event(number, *, late=False, payload=b"{}", time_ms=1_000, key=ANNA):
    return IncomingEvent(key, number, late, 0, digests_of(number, time_ms, "added", payload))


def _judge(known, event):
    if not known.is_new(event):
        return "duplicate"
    if known.overtaken_by(event) is not None:
        return "fails"
    known.add(event)
    return "new"


def _after(events):
    known = AppliedEvents({}, {})
    assert {_judge(known, event) for event in events} <= {"new"}
    return known


@pytest.mark.parametrize(
    ("earlier", "event", "verdict"),
    [
        ([], _event(0), "new"),
        ([], _event(-5), "new"),
        ([_event(0)], _event(0), "duplicate"),
        ([_event(1)], _event(4), "new"),  # gaps are normal: other tags
        ([_event(3), _event(4)], _event(3), "duplicate"),
        ([_event(4)], _event(3), "fails"),
        ([_event(1), _event(2)], _event(1, payload=b"[]"), "fails"),
        ([_event(1), _event(2)], _event(2, time_ms=1_001), "fails"),
        ([_event(4)], _event(2, late=True), "new"),
        ([_event(4)], _event(4, late=True), "duplicate"),
        ([_event(4), _event(2, late=True)], _event(2, late=True), "duplicate"),
        ([_event(4), _event(2, late=True)], _event(2), "duplicate"),
        ([_event(4), _event(2, late=True)], _event(2, late=True, payload=b"[]"), "new"),
        ([_event(5, late=True)], _event(5), "duplicate"),
        ([_event(5, late=True)], _event(6), "new"),
        ([_event(4)], _event(1, key=BERT), "new"),
    ],
)
def test_only_the_same_event_is_a_duplicate(earlier, event, verdict):
    assert _judge(_after(earlier), event) == verdict


def test_an_entity_with_many_events_takes_little_room_and_is_still_recognized():
    events = [_event(number, time_ms=number) for number in range(1, 1_000)]
    known = _after(events)
    assert len(known.add(_event(1_000)).digests) < 300
    assert {_judge(known, event) for event in events} == {"duplicate"}
    again = [_event(number, time_ms=2_000) for number in range(1, 1_000)]
    assert {_judge(known, event) for event in again} == {"fails"}
    assert _judge(known, _event(1, time_ms=1, payload=b"[]")) == "fails"


def test_an_event_behind_the_head_of_another_topic_fails():
    known = AppliedEvents({}, {}, elsewhere=[(ANNA, 5), (ANNA, 2)])
    assert [_judge(known, _event(number)) for number in (4, 5, 6)] == ["fails", "fails", "new"]


def test_events_without_digests_are_told_by_their_time():
    known = AppliedEvents({ANNA: EntityHead(3, forgotten(1_000))}, {(ANNA, 2): UNKNOWN})
    assert _judge(known, _event(2, late=True)) == "duplicate"
    assert _judge(known, _event(1, late=True)) == "new"
    assert _judge(known, _event(3)) == "duplicate"
    assert _judge(known, _event(3, time_ms=1_001)) == "fails"
    assert _judge(known, _event(5)) == "new"
    assert _judge(known, _event(3)) == "duplicate"
    assert _judge(known, _event(4)) == "fails"


@pytest.mark.parametrize(
    ("start", "end", "below"),
    [
        (0, 500, None),
        (0, 50_000, None),  # nothing is old enough
        (
            DEDUPE_WINDOW_OFFSETS + 19_000,
            DEDUPE_WINDOW_OFFSETS + 19_500,
            None,
        ),  # the next sweep is not due
        (DEDUPE_WINDOW_OFFSETS + 19_800, DEDUPE_WINDOW_OFFSETS + 20_300, 20_300),
    ],
)
def test_entities_are_evicted_periodically(start: int, end: int, below: int | None) -> None:
    assert eviction_offset(start, end) == below


def test_attempts_are_counted_per_offset() -> None:
    attempts = RetryPolicy(3, Backoff(first_ms=10, max_ms=1_000))
    assert [attempts.failed("t", 0, 7) for _ in range(3)] == [10, 20, None]
    assert [attempts.failed("t", 0, 8), attempts.failed("t", 1, 8)] == [10, 10]


def test_batches_grow_while_they_are_quick() -> None:
    sizer = BatchSizer(max_events=6)
    sizes = []
    for _ in range(4):
        sizes.append(sizer.events)
        sizer.took(sizer.events, TARGET_S / 10)
    assert sizes == [1, 2, 4, 6]
    sizer.took(1, TARGET_S / 10)  # a small batch says nothing about large ones
    assert sizer.events == 6
    sizer.took(6, TARGET_S * 2)
    assert sizer.events == 3
    sizer.took(3, TARGET_S * 100)
    assert sizer.events == 1


def test_a_held_size_grows_again_only_after_many_batches() -> None:
    sizer = BatchSizer(max_events=6)
    sizer.hold()
    sizes = []
    for _ in range(103):
        sizer.took(sizer.events, TARGET_S / 10)
        sizes.append(sizer.events)
    assert sizes == [1] * 100 + [2, 4, 6]
