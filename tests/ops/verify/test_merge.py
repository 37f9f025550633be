"""The comparison of sorted streams, case by case."""

import pytest

from bridge.journals.ports.verify import RowState
from bridge.ops.verify.merge import (
    ExpectedRecord,
    FoundRecord,
    MatchOutcome,
    differing_parts,
    flag_out_of_order,
    match,
    out_of_order_records,
)

EXPECTED, PENDING, BEFORE = RowState.EXPECTED, RowState.PENDING, RowState.BEFORE_START


def want(seq: int, state: RowState = EXPECTED, gone: int = 0, topic: int = 0) -> ExpectedRecord:
    return ExpectedRecord(topic, b"a", seq, state, gone)


def have(seq: int, offset: int = 0, astray: int = 0, late: int = 0, topic: int = 0) -> FoundRecord:
    return FoundRecord(topic, b"a", seq, astray, offset, late)


def at_home(_topic: int, _entity: bytes) -> int:
    return 0


@pytest.mark.parametrize(
    ("expected", "found", "outcomes"),
    [
        ([], [], []),
        ([want(1)], [have(1)], []),
        ([want(1), want(2)], [have(2)], [MatchOutcome.MISSING]),
        ([want(1, PENDING)], [], [MatchOutcome.NOT_PUBLISHED_YET]),
        ([want(1, PENDING)], [have(1)], [MatchOutcome.AHEAD]),
        ([want(1, BEFORE)], [], [MatchOutcome.BEFORE_START]),
        ([want(1, gone=1)], [have(1)], [MatchOutcome.GONE]),
        ([want(1, gone=1)], [], [MatchOutcome.MISSING]),
        ([want(1)], [have(1), have(1, 1), have(1, 2)], [MatchOutcome.DUPLICATED] * 2),
        ([want(1, gone=1)], [have(1), have(1, 1)], [MatchOutcome.GONE, MatchOutcome.DUPLICATED]),
        ([], [have(1)], [MatchOutcome.UNEXPLAINED]),
        ([want(2)], [have(1), have(2), have(3)], [MatchOutcome.UNEXPLAINED] * 2),
        ([want(1)], [have(1, topic=1)], [MatchOutcome.MISSING, MatchOutcome.UNEXPLAINED]),
    ],
)
def test_outcomes(
    expected: list[ExpectedRecord], found: list[FoundRecord], outcomes: list[MatchOutcome]
) -> None:
    assert [outcome for outcome, _, _ in match(expected, found)] == outcomes


@pytest.mark.parametrize(
    ("found", "offsets"),
    [
        ([have(1, 0), have(2, 1), have(9, 2)], []),
        ([have(2, 0), have(1, 1), have(3, 2)], [1]),
        ([have(3, 0), have(1, 1), have(2, 2)], [1, 2]),
        ([have(2, 0), have(1, 1, late=1), have(3, 2)], []),
        ([have(1, 0), have(2, 5, astray=1)], [5]),
        ([have(2, 0), have(1, 0, topic=1)], []),
        ([have(1, 7)._replace(era=2), have(2, 0, astray=3)._replace(home=3, era=4)], []),
        ([have(2, 7)._replace(era=2), have(1, 9, astray=3)._replace(home=3, era=4)], [9]),
    ],
)
def test_out_of_order_records(found: list[FoundRecord], offsets: list[int]) -> None:
    assert [record.offset for record, _ in out_of_order_records(found, at_home)] == offsets
    noted: list[tuple[int, bytes]] = []
    by_number = sorted(found, key=lambda record: (record.topic, record.sequence_nr))
    assert (
        list(flag_out_of_order(by_number, at_home, lambda *entity: noted.append(entity)))
        == by_number
    )
    assert bool(noted) == (found != by_number or bool(offsets))


@pytest.mark.parametrize(
    ("row", "parts"),
    [
        ((1, 2, 30, 0), ()),
        ((1, None, None, 0), ()),
        ((1, 2, 29, 1), ()),
        ((1, 2, 29, 0), ("time",)),
        ((1, 2, 31, 1), ("time",)),
        ((7, 7, 30, 0), ("payload", "type")),
    ],
)
def test_only_stored_parts_count_and_a_time_may_be_rounded_up(
    row: tuple[int, int | None, int | None, int], parts: tuple[str, ...]
) -> None:
    record = FoundRecord(0, b"a", 1, 0, 0, 0, 1, 2, 30)
    assert differing_parts(ExpectedRecord(0, b"a", 1, EXPECTED, 0, *row), record) == parts


def test_of_equal_keys_the_one_in_the_right_partition_comes_first() -> None:
    found = [have(1, astray=1), have(2, 7), have(2, 3, astray=1), have(3, 4, astray=1)]
    in_order = flag_out_of_order(found, lambda *_: 1, lambda *_: None)
    assert list(in_order) == [found[0], found[2], found[1], found[3]]
