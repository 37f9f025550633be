"""GTID sets of MariaDB and MySQL."""

import random

import pytest

from bridge.core.model.gtids import NO_GTIDS, Gtid, GtidState, SourceGtid


def _state(text: str) -> GtidState:
    return GtidState.parse(text)


def test_a_mariadb_state_is_formatted_as_by_the_server() -> None:
    assert str(_state("1-2-9,0-1-17")) == "0-1-17,1-2-9"
    assert str(NO_GTIDS) == ""
    assert _state("") == NO_GTIDS
    with pytest.raises(ValueError, match="not enough values"):
        _state("0-1")


@pytest.mark.parametrize(
    ("state", "other", "covers"),
    [
        ("0-1-17", "", True),
        ("", "0-1-1", False),
        ("0-1-17", "0-1-17", True),
        ("0-1-17", "0-2-16", True),
        ("0-1-17", "0-1-18", False),
        ("0-1-17", "0-1-3,1-1-1", False),
        ("0-1-17,1-1-4", "1-1-4", True),
        ("a:1-9,b:1", "a:2-4:9", True),
        ("a:1-3:5-9", "a:4", False),
        ("a:1-9", "a:1,b:1", False),
        ("a:1-9", "0-1-1", False),
        ("0-1-9", "a:1", False),
    ],
)
def test_covers_compares_each_domain(state: str, other: str, covers: bool) -> None:
    assert _state(state).covers(_state(other)) is covers


def test_a_new_gtid_replaces_the_last_of_its_domain() -> None:
    state = _state("0-1-17,2-1-4")
    assert str(state.having(Gtid(0, 3, 18))) == "0-3-18,2-1-4"
    assert str(state.having(Gtid(1, 1, 1))) == "0-1-17,1-1-1,2-1-4"
    assert state.size == 21


def test_a_mysql_set_is_formatted_as_by_the_server() -> None:
    state = _state("b:1-3:7,\na:5")
    assert (str(state), state.size) == ("a:5,b:1-3:7", 5)
    assert str(state.having(SourceGtid("b", 4)).having(SourceGtid("c", 2))) == "a:5,b:1-4:7,c:2"
    with pytest.raises(ValueError, match="tag"):
        _state("a:1:tag:1")


@pytest.mark.parametrize(
    ("state", "floor", "earlier"),
    [
        ("0-1-17,2-1-4", "", "0-1-7"),
        ("0-1-17,2-1-4", "0-1-2,2-1-4", "0-1-7,2-1-4"),
        ("0-1-17", "0-1-9", "0-1-9"),
        ("a:1-17,b:1-4", "", "a:1-7"),
        ("a:1-17,b:1-40", "a:1-2,b:1-40", "a:1-7,b:1-40"),
    ],
)
def test_rewinding_stops_at_the_floor_of_each_source(state: str, floor: str, earlier: str) -> None:
    assert _state(state).earlier(10, _state(floor)) == _state(earlier)


@pytest.mark.parametrize("seed", range(5))
def test_consecutive_gtids_are_added_at_once_as_they_are_one_by_one(seed: int) -> None:
    draw = random.Random(seed)
    for _ in range(100):
        is_mysql, state = draw.random() < 0.5, NO_GTIDS
        numbers = [draw.randint(1, 15) for _ in range(draw.randint(1, 8))]
        *known, first = (
            SourceGtid(draw.choice("abc"), n) if is_mysql else Gtid(draw.randrange(3), n % 2, n)
            for n in numbers
        )
        for gtid in known:
            state = state.having(gtid)
        count, states = draw.randint(1, 12), [state]
        for number in range(first.number, first.number + count):
            states.append(states[-1].having(first._replace(number=number)))
        assert state.having(first, count) == states[-1]
        assert state.texts_before(first, count) == list(map(str, states[:-1]))


def test_a_sequence_of_gtids_ends_at_the_first_that_a_set_lacks() -> None:
    mysql, mariadb = _state("a:1-5:7-9"), _state("0-1-17,2-1-4")
    assert [mysql.last_in_sequence(SourceGtid("a", n)) for n in (1, 5, 7)] == [5, 5, 9]
    assert mariadb.last_in_sequence(Gtid(2, 1, 3)) == 4
    for absent in (SourceGtid("a", 6), SourceGtid("b", 1)):
        assert mysql.last_in_sequence(absent) < absent.number
    for later in (Gtid(1, 1, 1), Gtid(2, 1, 5)):
        assert mariadb.last_in_sequence(later) < later.number
