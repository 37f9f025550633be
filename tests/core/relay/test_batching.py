"""Cutting rows into transactions: order, limits, nothing lost."""

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.positions import SequencePosition
from bridge.core.relay.batching import Batch, Batcher, BatchLimits, BatchStep, EncodedRow

_TOPICS = [("a", 0), ("a", 1), ("b", 0), ("c", 0)]


@st.composite
def _steps(draw: st.DrawFn) -> list[BatchStep[str]]:
    count = draw(st.integers(0, 30))
    return [_step(draw, number) for number in range(1, count + 1)]


def _step(draw: st.DrawFn, number: int) -> BatchStep[str]:
    if draw(st.integers(0, 9)) == 0:
        return BatchStep(None, SequencePosition(number), None)
    partitions = tuple(draw(st.lists(st.sampled_from(_TOPICS), max_size=4, unique=True)))
    records = tuple(f"{number}/{where}" for where in partitions)
    size = draw(st.integers(0, 60))
    row = EncodedRow("e", number, (number,), records, size, partitions, None)
    return BatchStep(row, SequencePosition(0), None)


_LIMITS = st.builds(
    BatchLimits,
    max_records=st.integers(1, 12),
    max_bytes=st.integers(1, 200),
    max_partitions=st.integers(1, 4),
)


def _rows(steps: tuple[BatchStep[str], ...]) -> list[EncodedRow[str]]:
    return [step.row for step in steps if step.row is not None]


def _fits(rows: list[EncodedRow[str]], limits: BatchLimits) -> bool:
    return (
        sum(max(1, len(row.records)) for row in rows) <= limits.max_records
        and sum(row.size for row in rows) <= limits.max_bytes
        and len({where for row in rows for where in row.partitions}) <= limits.max_partitions
    )


@given(steps=_steps(), limits=_LIMITS)
def test_batches_keep_the_order_within_limits_and_are_as_large_as_they_can_be(
    steps: list[BatchStep[str]], limits: BatchLimits
) -> None:
    batcher: Batcher[str] = Batcher(limits)
    batcher.add(steps)
    batches: list[Batch[str]] = []
    while (batch := batcher.take()) is not None:
        batches.append(batch)
    assert [step for batch in batches for step in batch.steps] == steps
    for batch in batches:
        rows = _rows(batch.steps)
        assert len(rows) <= 1 or _fits(rows, limits)
    for batch, following in pairwise(batches):
        first = following.steps[0].row
        assert first is not None, "a step without a row always fits"
        assert not _fits([*_rows(batch.steps), first], limits)


@given(steps=_steps(), limits=_LIMITS, data=st.data())
def test_requeued_steps_keep_their_order(
    steps: list[BatchStep[str]], limits: BatchLimits, data: st.DataObject
) -> None:
    batcher: Batcher[str] = Batcher(limits)
    waiting, done = list(steps), list[BatchStep[str]]()
    while waiting or len(batcher):
        added = data.draw(st.integers(0, len(waiting))) if len(batcher) else len(waiting)
        batcher.add(waiting[:added])
        waiting = waiting[added:]
        batch = batcher.take()
        assert batch is not None
        sent = data.draw(st.integers(1, len(batch.steps)))
        done += batch.steps[:sent]
        batcher.put_back(batch.steps[sent:])
        assert batcher.full == _is_full(steps[len(done) : len(steps) - len(waiting)], limits)
    assert done == steps
    assert batcher.take() is None


def _is_full(queued: list[BatchStep[str]], limits: BatchLimits) -> bool:
    rows = _rows(tuple(queued))
    records = sum(max(1, len(row.records)) for row in rows)
    size = sum(row.size for row in rows)
    return records >= 2 * limits.max_records or size >= 2 * limits.max_bytes


@given(steps=_steps(), limits=_LIMITS)
def test_clearing_leaves_an_empty_queue(steps: list[BatchStep[str]], limits: BatchLimits) -> None:
    batcher: Batcher[str] = Batcher(limits)
    batcher.add(steps)
    batcher.clear()
    assert (len(batcher), batcher.full, batcher.take()) == (0, False, None)


def test_a_step_ends_after_its_row_after_its_page_or_at_its_own_position() -> None:
    row = EncodedRow("e", 1, (7,), ("r",), 1, (("a", 0),), None)
    window, end = SequencePosition(3), SequencePosition(9)
    assert BatchStep(row, window, None).position == SequencePosition(7)
    assert BatchStep(row, window, end).position == end
    assert BatchStep(None, window, None).position == window


@given(limits=_LIMITS, failures=st.integers(0, 20))
def test_limits_halve_after_a_failure_and_grow_back(limits: BatchLimits, failures: int) -> None:
    batcher: Batcher[str] = Batcher(limits)
    for number in range(failures):
        _take_one(batcher)
        batcher.clear()
        assert batcher.limits.max_records == max(1, limits.max_records >> (number + 1))
        assert batcher.limits.max_bytes == max(1, limits.max_bytes >> (number + 1))
        assert batcher.limits.max_partitions == limits.max_partitions
    for _ in range(32):
        _take_one(batcher)
        batcher.committed()
    assert batcher.limits == limits


def test_under_a_quota_limits_drop_at_once_and_grow_only_after_it() -> None:
    batcher: Batcher[str] = Batcher(BatchLimits(5_000, 2**23, 500))
    _take_one(batcher)
    batcher.fit_quota()
    batcher.clear()
    batcher.committed(throttled=True)
    assert batcher.limits.max_bytes == 2**17
    batcher.committed()
    assert batcher.limits.max_bytes > 2**17


def test_clearing_an_untaken_queue_changes_no_limit() -> None:
    limits = BatchLimits(8, 100, 2)
    batcher: Batcher[str] = Batcher(limits)
    _take_one(batcher)
    batcher.committed()
    batcher.add([BatchStep(None, SequencePosition(2), None)])
    batcher.clear()
    batcher.clear()
    assert batcher.limits == limits


def _take_one(batcher: Batcher[str]) -> None:
    batcher.add([BatchStep(None, SequencePosition(1), None)])
    assert batcher.take() is not None
