"""A lane gives out each entity's records in order, however they are fetched."""

from collections import defaultdict
from random import Random

import pytest

from bridge.core.projection import merge
from bridge.core.projection.merge import Lane, WaitingRecord
from bridge.core.relay.missing_markers import TransactionId

_A, _B, _C = ("a", 0), ("b", 0), ("c", 0)


def _record(offset, entity, number, time=0, begins=None):
    return WaitingRecord(offset, entity.encode(), number, b"%09d" % time, 1, begins)


def _published(rng, *, is_marked):
    """Return three logs of very different density. Marked ones have useless event times."""
    logs, ends, heads, clock = {_A: [], _B: [], _C: []}, defaultdict(int), defaultdict(int), 0
    for transaction in range(60):
        begun = set()
        for _ in range(rng.choice((1, 3, 80))):
            (tp,), entity = rng.choices(list(logs), (20, 4, 1)), f"e{rng.randrange(40)}"
            mark = TransactionId(1 + transaction // 20, transaction % 20)
            begins = mark if is_marked and tp not in begun else None
            time = rng.randrange(9) if is_marked else (clock := clock + 1)
            logs[tp].append(_record(ends[tp], entity, heads[entity], time, begins))
            begun.add(tp)
            ends[tp] += 1
            heads[entity] += 1
        for tp in begun:
            ends[tp] += 1  # the marker
    return logs, ends


def _merged(logs, ends, rng):
    """Drive a lane as a worker does. Return the applied records, and the most that waited."""
    lane, applied, most = Lane(logs), [], 0
    fetched, done = dict.fromkeys(logs, 0), dict.fromkeys(logs, 0)
    for _ in range(20_000):
        tp = rng.choice(list(logs))
        if fetched[tp] == done[tp] or (not lane.admitted(tp, 1) and lane.needs(tp)):
            records = logs[tp][fetched[tp] : fetched[tp] + rng.randint(1, 8)]
            lane.add(tp, records)
            fetched[tp] += len(records)
            most = max(most, fetched[tp] - done[tp])
        lane.note_ends({one: ends[one] for one in lane.ends_needed()})
        rest = {one: logs[one][fetched[one] :] for one in logs}
        lane.note_positions({one: rest[one][0].offset if rest[one] else ends[one] for one in logs})
        if count := lane.admitted(tp, 5):
            applied += logs[tp][done[tp] : done[tp] + count]
            done[tp] += count
            lane.drop(tp, applied[-1].offset + 1)
        if len(applied) == sum(map(len, logs.values())):
            return applied, most
    raise AssertionError(f"stuck at {done}")


@pytest.mark.parametrize("is_marked", [True, False])
@pytest.mark.parametrize("seed", range(10))
def test_each_entity_is_in_order_with_little_in_memory(seed, is_marked, monkeypatch):
    monkeypatch.setattr(merge, "LOOK_AHEAD_BYTES", 30)
    rng = Random(seed)
    applied, most = _merged(*_published(rng, is_marked=is_marked), rng)
    numbers = defaultdict(list)
    for record in applied:
        numbers[record.entity].append(record.sequence_nr)
    assert all(found == list(range(len(found))) for found in numbers.values())
    assert most < 100


def test_a_record_waits_until_the_other_partition_is_read_to_its_end():
    lane = Lane([_A, _B])
    lane.add(_A, [_record(0, "anna", 2)])
    assert lane.ends_needed() == {_B}
    lane.note_ends({_B: 2})
    lane.note_positions({_A: 2, _B: 0})
    assert (lane.admitted(_A, 9), lane.needs(_B)) == (0, True)

    lane.add(_B, [_record(0, "anna", 1)])
    lane.note_ends({_A: 2})
    lane.note_positions({_A: 2, _B: 2})
    assert (lane.admitted(_A, 9), lane.admitted(_B, 9)) == (0, 1)
    lane.drop(_B, 1)
    assert lane.admitted(_A, 9) == 1

    lane.restart(_B)
    assert lane.admitted(_A, 9) == 0


def test_a_second_life_follows_the_first_although_its_number_is_lower():
    logs = {
        _A: [_record(0, "anna", 1, begins=TransactionId(2, 0))],
        _B: [_record(0, "anna", 2, begins=TransactionId(1, 7))],
    }
    for seed in range(5):
        assert _merged(logs, {_A: 2, _B: 2}, Random(seed))[0] == [*logs[_B], *logs[_A]]


@pytest.mark.parametrize(("entity", "time"), [("e", 5), ("other", 4)])
def test_a_copy_of_a_transactions_start_does_not_put_its_rest_first(entity, time):
    lane, transaction = Lane([_A, _B]), TransactionId(1, 5)
    lane.add(_A, [_record(3, "e", 22, 5), _record(6, entity, 20, time, transaction)])
    lane.add(_B, [_record(0, "e", 21, 5, transaction)])
    lane.note_ends({_A: 7, _B: 2})
    lane.note_positions({_A: 7, _B: 2})
    assert (lane.admitted(_A, 9), lane.admitted(_B, 9)) == (0, 1)


def test_a_record_that_waits_for_a_copy_goes_before_those_of_later_transactions():
    lane, first, second = Lane([_A, _B]), TransactionId(1, 3), TransactionId(1, 5)
    lane.add(_A, [_record(2, "e", 22, 1, second), _record(4, "f", 14, 1, first)])
    lane.add(_B, [_record(0, "f", 15, 9, first), _record(2, "e", 21, 9, second)])
    lane.note_ends({_A: 5, _B: 4})
    lane.note_positions({_A: 5, _B: 4})
    assert (lane.admitted(_A, 9), lane.admitted(_B, 9)) == (0, 1)


def test_an_entity_that_is_created_again_does_not_disorder_another():
    """A worker has resumed in the middle of a transaction of each partition."""
    lane, fifth, seventh = Lane([_A, _B]), TransactionId(1, 5), TransactionId(1, 7)
    second_life = [_record(17, "again", 0, 9, fifth), _record(18, "e", 8, 3)]
    lane.add(_A, [_record(15, "again", 6, 6), *second_life])
    lane.add(_B, [_record(10, "e", 13, 4), _record(12, "again", 3, 9, seventh)])
    lane.note_ends({_A: 20, _B: 14})
    lane.note_positions({_A: 20, _B: 14})
    assert (lane.admitted(_A, 9), lane.admitted(_B, 9)) == (1, 0)


def test_records_that_wait_for_each_other_do_not_stall_the_lane():
    logs = {
        _A: [_record(0, "anna", 2, time=1), _record(1, "bert", 1, time=4)],
        _B: [_record(0, "bert", 2, time=2), _record(1, "anna", 1, time=3)],
    }
    applied, _ = _merged(logs, {_A: 2, _B: 2}, Random(0))
    assert (applied[0], len(applied)) == (logs[_A][0], 4)
