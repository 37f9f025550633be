"""Rows in blocks give the same transactions as the same rows one by one."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.columns import Rows
from bridge.core.model.positions import BackfillPosition, SequencePosition, WalPosition
from bridge.core.model.rows import JournalRow, RowKey
from bridge.core.relay.accumulator import Accumulator
from bridge.core.relay.batching import BatchLimits, EncodedBlock, rows_taken, single_rows
from bridge.core.relay.effects import PageRead
from bridge.core.relay.settings import RelaySettings

_START, _END = SequencePosition(0), SequencePosition(1_000)
_KEYS = st.builds(RowKey, st.sampled_from("abcdef"), st.integers(1, 6))


class _LateMarker:
    def mark_late(self, row):
        return row._replace(records=tuple(f"{record} late" for record in row.records))


def _block(keys):
    rows = [JournalRow(*key, b"", (), 0, None, None, (), (at + 1,)) for at, key in enumerate(keys)]
    partitions = [tuple((key[0], n) for n in range(key.sequence_nr % 3)) for key in keys]
    records = [(f"{key[0]}/{key[1]}",) * len(of) for key, of in zip(keys, partitions, strict=True)]
    return EncodedBlock(Rows.of(rows), records, [10 * key.sequence_nr for key in keys], partitions)


def _transactions(encoded, settings, late=(), lost=None):
    accumulator = Accumulator(settings, _LateMarker())
    accumulator.load((), lost or {})
    accumulator.reset(_START)
    accumulator.accept(PageRead(encoded, _START, _END, True, (), 1, late=late))
    found = []
    while (batch := accumulator.take()) is not None:
        rows = single_rows(step.row for step in batch.steps)
        found.append((rows, rows_taken(batch.steps), batch.steps[-1].position))
    return found, str(accumulator.halt), accumulator.duplicates_dropped, accumulator.late


def _settings(limits, **more):
    return replace(RelaySettings("shop", "orders", "relay", limits, 20), **more)


@given(
    keys=st.lists(_KEYS, min_size=1, max_size=20),
    block_rows=st.integers(1, 9),
    limits=st.builds(BatchLimits, st.integers(1, 12), st.integers(1, 400), st.integers(1, 6)),
    on_inversion=st.sampled_from(["stop", "late"]),
    max_heads=st.sampled_from([1, 100]),
    late=st.sets(_KEYS, max_size=1),
    lost=st.dictionaries(st.sampled_from("af"), st.integers(1, 3), max_size=1),
)
def test_blocks_change_no_transaction(
    keys, block_rows, limits, on_inversion, max_heads, late, lost
):
    whole = _block(keys)
    blocks = [whole[at : at + block_rows] for at in range(0, len(keys), block_rows)]
    settings = _settings(limits, on_inversion=on_inversion, max_heads=max_heads)
    expected = _transactions(list(whole), settings, late, lost)
    assert _transactions(blocks, settings, late, lost) == expected


def test_a_limit_cuts_a_block_and_only_its_last_part_ends_the_page():
    block = _block([RowKey("a", number) for number in range(1, 21, 3)])
    found, *_ = _transactions([block], _settings(BatchLimits(3, 1_000, 10)))
    assert [(taken, position) for _, taken, position in found] == [
        (3, SequencePosition(3)),
        (3, SequencePosition(6)),
        (1, _END),
    ]


@pytest.mark.parametrize("window", [BackfillPosition(True, ("a", 1)), WalPosition(7), _START])
def test_a_duplicate_in_a_block_is_dropped_at_any_position(window):
    accumulator = Accumulator(_settings(BatchLimits(9, 1_000, 9)), _LateMarker())
    accumulator.reset(window, [RowKey("a", 1)])
    accumulator.accept(PageRead([_block([RowKey("a", 1)])], window, window, True, (), 1))
    assert accumulator.duplicates_dropped == 1
