"""Shards of entities: every partition of every topic belongs to one of them."""

from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.murmur2 import partition_of
from bridge.core.model.sharding import Shard

_IDS = st.text(max_size=30)
_COUNTS = st.integers(1, 64)


@given(persistence_id=_IDS, shards=_COUNTS, times=st.integers(1, 20))
def test_all_partitions_of_an_entity_belong_to_its_shard(
    persistence_id: str, shards: int, times: int
) -> None:
    key = persistence_id.encode("utf-8", "surrogatepass")
    assert partition_of(key, shards * times) % shards == Shard.of(persistence_id, shards)


@given(persistence_id=_IDS, shards=_COUNTS)
def test_an_entity_has_exactly_one_shard(persistence_id: str, shards: int) -> None:
    owners = [n for n in range(shards) if Shard(n, shards).owns(persistence_id)]
    assert owners == [Shard.of(persistence_id, shards)]


@given(ids=st.lists(_IDS, max_size=30))
def test_the_cached_result_is_the_same(ids: list[str]) -> None:
    shard = Shard(1, 3)
    first = [shard.owns(one) for one in ids]
    assert [shard.owns(one) for one in ids] == first
