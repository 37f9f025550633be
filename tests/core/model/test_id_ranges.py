"""`IdRanges` behaves like a set of integers."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.id_ranges import IdRange, IdRanges

_SETS = st.frozensets(st.integers(-3, 40))


def _ranges(ids: frozenset[int]) -> IdRanges:
    return IdRanges.of(sorted(ids))


def _ids(ranges: IdRanges) -> set[int]:
    return {id_ for first, last in ranges.ranges for id_ in range(first, last + 1)}


@given(left=_SETS, right=_SETS, id_=st.integers(-4, 41))
def test_ranges_are_sets(left: frozenset[int], right: frozenset[int], id_: int) -> None:
    a, b = _ranges(left), _ranges(right)
    assert _ids(a | b) == left | right
    assert _ids(a - b) == left - right
    assert _ids(a & b) == left & right
    assert _ids(a.up_to(id_)) == {x for x in left if x <= id_}
    assert _ids(a.above(id_)) == {x for x in left if x > id_}
    assert (id_ in a, a.size, bool(a)) == (id_ in left, len(left), bool(left))


@pytest.mark.parametrize(
    "ranges",
    [((3, 2),), ((1, 2), (3, 4)), ((1, 5), (4, 9)), ((7, 8), (1, 2))],
    ids=["backwards", "touching", "overlapping", "falling"],
)
def test_invalid_ranges_are_rejected(ranges: tuple[IdRange, ...]) -> None:
    with pytest.raises(ValueError, match="not a set of ids"):
        IdRanges(ranges)


def test_a_million_adjacent_ids_are_one_range() -> None:
    assert IdRanges.between(1, 30_000_000).ranges == ((1, 30_000_000),)
    assert not IdRanges.between(2, 1)
