"""Waiting numbers stay exact when they are cut into chunks, stored and read back."""

from itertools import chain

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model import runs
from bridge.core.model.parking import ParkedEntity
from bridge.records.parked_codec import ParkedLedger, encode_entity, entity_entries
from bridge.records.parked_resharding import copies_for_shard, tombstones_for_moved


def _numbers(entity):
    return [n for first, last in (entity.waiting if entity else ()) for n in range(first, last + 1)]


def _ledger(entries):
    ledger = ParkedLedger()
    for key, value in entries:
        ledger.apply(key, value)
    return ledger


def _with_even_numbers(count, aggregate_type=None):
    waiting = runs.chunked(tuple((2 * n, 2 * n) for n in range(1, count + 1)))
    return ParkedEntity("a/1", waiting, 0, "why", 0, aggregate_type)


@given(st.lists(st.integers(1, 60) | st.none(), min_size=20, max_size=90), st.randoms())
def test_the_stored_state_follows_each_step_and_survives_compaction(steps, rng):
    """A step adds a number, in any order, or releases the first."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(runs, "MAX_RUNS", 3)
        patch.setattr(runs, "CHUNK_RUNS", 2)
        entity, expected, ledger, compacted = None, set(), ParkedLedger(), {}
        for number in steps:
            before = entity
            if number is not None:
                new = ParkedEntity("a", ((number, number),), 0, "why", 0)
                entity = entity.with_number(number) if entity else new
                expected.add(number)
            elif entity:
                entity = entity.without_first()
                expected.remove(min(expected))
            for key, value in entity_entries("a", before, entity):
                ledger.apply(key, value)
                compacted[key] = value
                assert expected & {*_numbers(before)} <= {*_numbers(ledger.entities.get("a"))}
            assert _numbers(entity) == sorted(expected)
            assert ledger.entities.get("a") == entity
            assert {n for n in range(62) if ledger.is_parked("a", n)} == expected
            assert not entity or (entity.first, entity.last) == (min(expected), max(expected))
    assert _ledger(rng.sample(list(compacted.items()), len(compacted))) == ledger


def test_one_more_event_writes_one_small_record_however_many_wait():
    entity = _with_even_numbers(50_050)
    after = entity.with_number(10**15)
    [(_, value)] = entity_entries(entity.key, entity, after)
    assert len(value) < 1_000
    assert after.chunks.earlier is entity.chunks.earlier


def test_an_entity_with_few_ranges_has_only_its_own_record():
    entity = _with_even_numbers(runs.MAX_RUNS)
    assert list(entity_entries(entity.key, None, entity)) == [
        (b"entity/a/1", encode_entity(entity))
    ]


@pytest.mark.parametrize("aggregate_type", [None, "Order/7"])
def test_resharding_moves_the_chunks_with_their_entity(aggregate_type):
    entity = _with_even_numbers(1_250, aggregate_type)
    stored = list(entity_entries(entity.key, None, entity))
    ledger = _ledger(stored)
    copies = list(chain(*(copies_for_shard("t", shard, 2, [ledger]) for shard in (0, 1))))
    assert _ledger((one.key, one.value) for one in copies).entities == {entity.key: entity}
    removals = tombstones_for_moved("t", 1 - copies[0].partition, 2, ledger)
    left = _ledger([*stored, *((one.key, one.value) for one in removals)])
    assert (left.entities, left.chunks) == ({}, {})
