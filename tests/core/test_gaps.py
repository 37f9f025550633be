"""The gaps ordering against a table with open, late and rolled-back transactions."""

from dataclasses import dataclass, field, replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core import gaps
from bridge.core.gaps import (
    ExpiryStage,
    GapExpiry,
    IllegalStageError,
    never_allocated,
    rows_within_gap_limit,
)
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.positions import MAX_RETIRED, GapsPosition


@dataclass
class Table:
    """Allocates ids in order; a transaction holds its ids until it ends."""

    next_id: int = 1
    open: dict[int, list[int]] = field(default_factory=dict)
    visible: set[int] = field(default_factory=set)
    begun: int = 0

    def begin(self) -> None:
        self.begun += 1
        self.open[self.begun] = []

    def insert(self, which: int) -> None:
        if self.open:
            list(self.open.values())[which % len(self.open)].append(self.next_id)
            self.next_id += 1

    def end(self, which: int, commit: bool) -> None:
        if self.open:
            ids = self.open.pop(list(self.open)[which % len(self.open)])
            self.visible.update(ids if commit else [])


class Reader:
    """Uses the core as an adapter does: read, take a horizon, read again.

    A restart keeps only the position. Each step of the horizon is separate, so that writers can run
    between any two.
    """

    def __init__(self, table: Table) -> None:
        self.table = table
        self.position = GapsPosition(0)
        self.published: list[int] = []
        self.restart()

    def restart(self) -> None:
        self.retirement = GapExpiry(0)
        self.fence: set[int] = set()

    def read(self, limit: int, keep: int) -> None:
        """A page of at most `limit` rows, of which `keep` are published before a crash."""
        here, there = self.position, sorted(self.table.visible)
        found = [id_ for id_ in there if id_ > here.highest or id_ in here.missing]
        ids = found[:limit]
        end = here.after_ids(ids)
        up_to = ids[-1] if len(ids) < len(found) else None
        end = end.without(self.retirement.read(end.missing, up_to))
        if keep < len(ids):
            self.published += ids[:keep]
            if keep:
                self.position = replace(here, page_end=end).after_row((ids[keep - 1],))
            self.restart()
            return
        self.published += ids
        self.position = end

    def ask(self) -> None:
        if self.retirement.wants_horizon(0):
            self.fence = set(self.table.open)
            self.retirement.horizon_taken(0)
        elif self.retirement.wants_horizon_check(0):
            if self.fence & set(self.table.open):
                self.retirement.horizon_pending(0)
            else:
                self.retirement.horizon_passed(0)


_ACTIONS = st.one_of(
    st.tuples(st.just("begin")),
    st.tuples(st.just("insert"), st.integers(0, 9)),
    st.tuples(st.just("end"), st.integers(0, 9), st.booleans()),
    st.tuples(st.just("read"), st.integers(1, 5), st.integers(0, 9)),
    st.tuples(st.just("ask")),
)


@given(actions=st.lists(_ACTIONS, max_size=60))
def test_each_committed_row_is_published_once_whatever_comes_between(
    actions: list[tuple[str, int, int]],
) -> None:
    table = Table()
    reader = Reader(table)
    for name, *args in actions:
        getattr(reader if name in {"read", "ask"} else table, name)(*args)
        here = reader.position
        taken = IdRanges.between(1, here.highest) - here.left_out(here.highest)
        assert taken == IdRanges.of(sorted(reader.published)), (
            "the position records the published ids"
        )
        held = {id_ for ids in table.open.values() for id_ in ids}
        assert not any(id_ in here.retired for id_ in held | table.visible), "expired too early"
    while table.open:
        table.end(0, True)
    for _ in range(5):
        reader.read(1_000, 1_000)
        reader.ask()
        reader.ask()
    assert sorted(reader.published) == sorted(table.visible)
    assert not reader.position.missing, "no transaction can commit them"


def test_joined_is_the_union_of_two_readers() -> None:
    first = GapsPosition(9, IdRanges(((2, 3), (8, 8))), IdRanges(((5, 5),)))
    second = GapsPosition(7, IdRanges(((3, 5),)))
    assert first.joined(second) == second.joined(first)
    assert first.joined(second) == GapsPosition(9, IdRanges(((3, 3), (8, 8))), IdRanges(((5, 5),)))


def test_shared_is_the_intersection_of_two_readers() -> None:
    first = GapsPosition(9, IdRanges(((2, 3), (8, 8))), IdRanges(((5, 5),)))
    second = GapsPosition(7, IdRanges(((4, 4),)), IdRanges(((5, 5),)))
    shared = first.shared(second)
    assert shared == second.shared(first)
    for id_ in range(1, 12):
        assert shared.took(id_) == (first.took(id_) and second.took(id_))


def test_a_thousand_rollbacks_and_a_late_first_id_take_no_room() -> None:
    position = GapsPosition(0).after_ids([30_000_000, 30_001_001])
    assert position.missing.ranges == ((1, 29_999_999), (30_000_001, 30_001_000))


def test_ids_that_expired_long_ago_are_forgotten() -> None:
    position = GapsPosition(0).after_ids(range(2, 5_000, 2))
    position = position.without(position.missing)
    assert not position.missing
    assert len(position.retired.ranges) == MAX_RETIRED
    assert 4_997 in position.retired


def test_at_the_limit_no_row_is_read_that_adds_missing_ids(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(gaps, "MAX_MISSING", 3)
    position = GapsPosition(9, IdRanges(((2, 2), (4, 4), (6, 8))))
    assert rows_within_gap_limit(position, [10, 11, 12]) == 3
    assert rows_within_gap_limit(position, [11]) == 0, "a fourth range"
    assert rows_within_gap_limit(position, [7]) == 0, "a range made two"
    assert rows_within_gap_limit(position, [4, 11]) == 2
    assert rows_within_gap_limit(position, [10, 12]) == 1


def test_ids_skipped_by_the_increment_are_recognized() -> None:
    position = GapsPosition(1).after_ids([11, 21, 31, 61, 71])
    assert never_allocated(position.missing, 10).ranges == ((2, 10), (12, 20), (22, 30), (62, 70))
    assert never_allocated(position.missing, 1) == NO_IDS
    assert never_allocated(position.after_ids([73]).missing, 10) == NO_IDS, "hi/lo allocation"


def test_an_unrequested_horizon_raises() -> None:
    retirement = GapExpiry(10)
    with pytest.raises(IllegalStageError):
        retirement.horizon_taken(0)
    retirement.read(IdRanges.between(1, 1), None)
    with pytest.raises(IllegalStageError):
        retirement.horizon_passed(0)
    assert retirement.stage is ExpiryStage.MISSING


def test_the_horizon_is_checked_once_a_period() -> None:
    retirement = GapExpiry(10)
    assert retirement.read(IdRanges.between(1, 3), None) == NO_IDS
    assert retirement.wants_horizon(0)
    retirement.horizon_taken(0)
    assert (retirement.wants_horizon(0), retirement.wants_horizon_check(0)) == (False, True)
    retirement.horizon_pending(0)
    assert (retirement.wants_horizon_check(9), retirement.wants_horizon_check(10)) == (False, True)
    retirement.horizon_passed(10)
    assert retirement.read(IdRanges.between(2, 9), None) == IdRanges.between(2, 3)
    assert retirement.stage is ExpiryStage.MISSING, "the others are doubted next"
