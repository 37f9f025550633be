"""A projection's duplicate detection, retries and batch size."""

import pytest

from bridge.core.model.backoff import Backoff
from bridge.core.projection.offsets import (
    DEDUPE_WINDOW_OFFSETS,
    AppliedEvents,
    EntityKey,
    IncomingEvent,
    eviction_offset,
)
from bridge.core.projection.pacing import TARGET_S, BatchSizer, RetryPolicy

ANNA, BERT = EntityKey("/shop", b"anna"), EntityKey("/shop", b"bert")


@pytest.mark.parametrize(
    ("events", "new"),
    [
        ([(1, False), (2, False), (3, False)], [True, True, True]),
        ([(1, False), (4, False)], [True, True]),  # gaps are normal: other tags
        ([(4, False), (4, False), (3, False)], [True, False, False]),
        ([(4, False), (2, True), (2, True), (3, True)], [True, True, False, True]),
        ([(4, False), (2, True), (2, False)], [True, True, False]),
        ([(5, True), (5, False), (6, False)], [True, False, True]),
    ],
)
def test_duplicates_are_detected(events: list[tuple[int, bool]], new: list[bool]) -> None:
    known = AppliedEvents({}, [])
    assert [known.is_new(IncomingEvent(ANNA, number, late, 0)) for number, late in events] == new


def test_stored_sequence_numbers_count() -> None:
    known = AppliedEvents({ANNA: 3}, [(ANNA, 2)])
    assert not known.is_new(IncomingEvent(ANNA, 3, False, 0))
    assert not known.is_new(IncomingEvent(ANNA, 2, True, 0))
    assert known.is_new(IncomingEvent(ANNA, 1, True, 0))
    assert known.is_new(IncomingEvent(BERT, 1, False, 0))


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
