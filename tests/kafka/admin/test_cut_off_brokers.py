"""Which brokers are cut off, by what they say about each other."""

import pytest

from bridge.kafka.admin.cut_off_brokers import current_view


def _view(**lists):
    view = current_view({broker: frozenset(listed) for broker, listed in lists.items()})
    return "".join(sorted(view.sound)), "".join(sorted(view.cut_off))


@pytest.mark.parametrize(
    ("lists", "expected"),
    [
        pytest.param({"a": "abx", "b": "abx", "x": "abx"}, ("abx", ""), id="all agree"),
        pytest.param({"a": "ab", "b": "ab"}, ("ab", ""), id="x is down"),
        pytest.param({"a": "ab", "b": "ab", "x": "abx"}, ("ab", "x"), id="x is cut off"),
        pytest.param({"a": "a", "x": "ax"}, ("a", "x"), id="one against one"),
        pytest.param({"a": "a", "x": "axy", "y": "axy"}, ("a", "xy"), id="most are cut off"),
        pytest.param({"a": "ab", "b": "ab", "x": "ax"}, ("ab", "x"), id="b has joined since"),
    ],
)
def test_the_broker_that_most_others_list_is_believed(lists, expected):
    assert {_view(**lists) for _ in range(50)} == {expected}


def test_a_tie_is_not_always_broken_the_same_way():
    assert {_view(a="a", x="x") for _ in range(100)} == {("a", "x"), ("x", "a")}
