"""A token serves until it expires, whatever happens to its endpoint."""

import threading
import time

import pytest

from bridge.errors import SetupError, UnavailableError
from bridge.kafka.client import oauth_tokens
from bridge.kafka.client.oauth_tokens import Token, TokenSource
from tests.waiting import wait_until


@pytest.fixture(autouse=True)
def _impatient(monkeypatch):
    monkeypatch.setattr(oauth_tokens, "_REUSE_S", 0.0)
    monkeypatch.setattr(oauth_tokens, "_RENEWAL_WAIT_S", 0.01)


def test_logins_share_one_hanging_request_and_then_its_token():
    responds, requests = threading.Event(), []

    def fetch(worked):
        requests.append(worked)
        if worked:
            responds.wait(60)
        return Token("second" if worked else "first", time.time() + 900)

    tokens = TokenSource(fetch)
    assert {tokens().value for _ in range(5)} == {"first"}
    wait_until(lambda: requests == [False, True], 30, "one more request")
    responds.set()
    wait_until(lambda: tokens().value == "second", 30, "the new token")


def test_without_a_valid_token_a_hanging_request_is_an_outage(monkeypatch):
    monkeypatch.setattr(oauth_tokens, "_REQUEST_LIMIT_S", 0.01)
    ended = threading.Event()
    with pytest.raises(UnavailableError, match="no response"):
        TokenSource(lambda _: ended.wait(60) and Token("late", 0))()
    ended.set()


def test_an_expired_token_is_not_handed_out():
    def fetch(worked):
        if worked:
            raise SetupError("rejected")
        return Token("first", time.time() - 1)

    tokens = TokenSource(fetch)
    tokens()
    with pytest.raises(SetupError, match="rejected"):
        tokens()


def test_a_token_is_renewed_without_a_login(monkeypatch):
    monkeypatch.setattr(oauth_tokens, "_MIN_VALID_S", -60.0)
    tokens = TokenSource(
        lambda worked: Token(str(worked), time.time() + (900 if worked else 0.1)), renews=True
    )
    tokens()
    wait_until(lambda: tokens.valid_token.value == "True", 30, "the next token")
