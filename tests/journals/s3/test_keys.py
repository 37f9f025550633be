"""Object keys are unique per id, and sort in the order that readers need."""

import re
from hashlib import sha256

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from bridge.writer.s3.keys import (
    IndexEntry,
    ListedAppend,
    append_key,
    entity_name,
    persistence_id_of,
)

_IDS = st.text("a-=3d,/.", min_size=1, max_size=4) | st.text(min_size=1, max_size=255)
_NUMBERS = st.integers(1, 2**63 - 1)
_TIMES = st.just(7) | st.integers(0, 10**13 - 1)
_ENTRIES = st.builds(IndexEntry, _TIMES, _IDS.map(entity_name), _NUMBERS)
_UNHURRIED = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])


def test_the_key_format_is_stable() -> None:
    assert append_key(entity_name("order/é"), 3) == "events/order=2f=c3=a9/9999999999999999996.json"
    entry = IndexEntry(1_700_000_012_345, "order-1", 4)
    assert entry.key == "index/17000000/12345,order-1,0000000000000000004"
    assert entity_name("a" * 200) == "a" * 200
    assert entity_name("a" * 201) == "==" + sha256(b"a" * 201).hexdigest()


@_UNHURRIED
@given(_IDS)
def test_a_name_is_safe_and_decodes_to_its_id_unless_it_is_a_hash(pid: str) -> None:
    name = entity_name(pid)
    assert re.fullmatch(r"[A-Za-z0-9_=-]{1,200}", name)
    assert persistence_id_of(name) == (None if name.startswith("==") else pid)


@_UNHURRIED
@given(_NUMBERS, _NUMBERS)
def test_later_appends_are_listed_first(one: int, other: int) -> None:
    assert (append_key("p", one) < append_key("p", other)) == (one > other)
    assert ListedAppend.of(append_key("p", one), 2_003) == ("p", one, one + 2, 2_003)


@_UNHURRIED
@given(_ENTRIES, _ENTRIES)
def test_entries_of_the_index_sort_as_their_keys(one: IndexEntry, other: IndexEntry) -> None:
    assert (one.key < other.key) == (one < other)
    assert IndexEntry(one.time_ms, "", 0).key < one.key
    assert IndexEntry.of(one.key, 0) == one


@pytest.mark.parametrize("key", ["events/p/1.json", "events/notes.txt", "index/1/2,p,3"])
def test_unrelated_keys_are_not_mistaken_for_journal_keys(key: str) -> None:
    assert (ListedAppend.of(key, 1), IndexEntry.of(key, 0)) == (None, None)
