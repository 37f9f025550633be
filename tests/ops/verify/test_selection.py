"""Sample buckets are disjoint, complete, and in the partitions that are read for them."""

from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.murmur2 import partition_of
from bridge.ops.verify.incremental import Candidates, RecentSequenceNumbers
from bridge.reconcile.verification.selection import Selection, bucket_count

counts = st.integers(1, 40)


@given(st.lists(st.binary(max_size=8), max_size=30), counts, counts)
def test_one_rotation_covers_every_entity_once_in_its_partition(
    keys: list[bytes], buckets: int, partitions: int
) -> None:
    rotation = [Selection(bucket, buckets) for bucket in range(buckets)]
    for key in keys:
        (selection,) = [one for one in rotation if one.holds(key)]
        assert partition_of(key, partitions) in selection.partitions(partitions)


@given(st.sets(st.binary(max_size=8), max_size=5), st.binary(max_size=8), counts)
def test_named_entities_are_selected_in_every_bucket(
    named: set[bytes], other: bytes, partitions: int
) -> None:
    selection = Selection(buckets=0, named=frozenset(named))
    assert selection.holds(other) == (other in named)
    assert selection.partitions(partitions) == {partition_of(key, partitions) for key in named}
    assert selection.nothing == (not named)


@given(st.floats(1e-4, 1), st.lists(counts, max_size=4))
def test_a_bucket_is_no_larger_than_the_sample(sample: float, partitions: list[int]) -> None:
    buckets = bucket_count(sample, partitions)
    assert 1 / buckets <= sample * (1 + 1e-6)
    assert buckets == 1 or sample < 1


def test_a_small_bucket_lies_in_one_partition_of_each_topic() -> None:
    assert bucket_count(0.01, [6, 12]) == 102
    assert [len(Selection(bucket, 102).partitions(6)) for bucket in range(102)] == [1] * 102


@given(st.lists(st.tuples(st.integers(0, 3), st.integers(1, 9)), max_size=40))
def test_a_number_below_a_remembered_one_is_out_of_order(events: list[tuple[int, int]]) -> None:
    heads = RecentSequenceNumbers(remembered=4)
    highest: dict[int, int] = {}
    for entity, number in events:
        assert heads.is_out_of_order(0, b"%d" % entity, number) == (number < highest.get(entity, 0))
        highest[entity] = max(number, highest.get(entity, 0))


def test_too_many_candidates_select_everything() -> None:
    candidates = Candidates(at_most=2)
    for key in (b"a", b"b", b"b"):
        candidates.add(key)
    assert candidates.with_bucket(1, 9) == Selection(1, 9, frozenset({b"a", b"b"}))
    for key in (b"c", b"d"):
        candidates.add(key)
    assert candidates.with_bucket(1, 9).everything
