"""The loop for polling and retrying."""

import gc
import math
import weakref
from contextlib import suppress
from itertools import islice
from types import SimpleNamespace

import pytest
from tenacity import wait_exponential

from bridge.retry import attempts


@pytest.fixture
def pauses(monkeypatch):
    """Record the pauses, which alone advance the clock."""
    slept = []
    monkeypatch.setattr("tenacity.nap.time", SimpleNamespace(sleep=slept.append))
    monkeypatch.setattr("tenacity.time", SimpleNamespace(monotonic=lambda: sum(slept)))
    return slept


@pytest.mark.parametrize(("limit", "numbers"), [(0, [1]), (5, [1, 2, 3, 4])])
def test_pauses_lie_only_between_attempts(pauses, limit, numbers):
    assert list(attempts(limit, 2)) == numbers
    assert pauses == [2] * (len(numbers) - 1)


def test_a_limit_that_was_shortened_ends_the_loop(pauses):
    limit = SimpleNamespace(expired=False)
    for number in attempts(limit, 1):
        limit.expired = number == 2
    assert pauses == [1]


def test_pauses_can_grow(pauses):
    list(islice(attempts(math.inf, wait_exponential(multiplier=1, max=5)), 5))
    assert pauses == [1, 2, 4, 5]


def test_an_error_keeps_no_client_alive():
    class Client:
        def call(self):
            for _ in attempts(1, 0):
                raise ConnectionError

    client = Client()
    alive = weakref.ref(client)
    gc.disable()
    try:
        with suppress(ConnectionError):
            client.call()
        del client
        assert alive() is None
    finally:
        gc.enable()
