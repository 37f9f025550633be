"""How often the same is said."""

from bridge.logs.repeats import LogRateLimiter


def test_the_same_is_said_once_in_a_while() -> None:
    now_s = 1000.0
    seldom = LogRateLimiter(30.0, lambda: now_s)
    assert [seldom.due(what) for what in ("one", "one", "two", "one")] == [True, False, True, False]
    now_s += 29.9
    assert not seldom.due("one")
    now_s += 0.1
    assert seldom.due("one")
    assert not seldom.due("one")
