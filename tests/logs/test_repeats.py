"""The rate limit for repeated log lines."""

from bridge.logs.rate_limit import LogRateLimiter


def test_a_repeated_line_is_logged_once_per_period() -> None:
    now_s = 1000.0
    limiter = LogRateLimiter(30.0, lambda: now_s)
    assert [limiter.due(what) for what in ("one", "one", "two", "one")] == [
        True,
        False,
        True,
        False,
    ]
    now_s += 29.9
    assert not limiter.due("one")
    now_s += 0.1
    assert limiter.due("one")
    assert not limiter.due("one")
