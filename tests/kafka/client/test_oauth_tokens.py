"""A token serves until it expires, whatever happens to its endpoint."""

import json
import ssl
import threading
import time
from base64 import b64decode, urlsafe_b64encode
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from bridge.config.security import KafkaSecurity
from bridge.errors import SetupError, UnavailableError
from bridge.kafka.client import oauth_tokens
from bridge.kafka.client.oauth_tokens import Token, TokenSource, request_oidc_token
from tests.services.certificates import Identity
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


class _Endpoint(BaseHTTPRequestHandler):
    def do_POST(self):
        form = self.rfile.read(int(self.headers["Content-Length"]))
        login = b64decode(self.headers["Authorization"].removeprefix("Basic "))
        self.server.requests.append((login.decode(), form.decode()))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"access_token": self.server.token, "expires_in": 90}).encode())

    def log_message(self, *_):
        """Keep the tests' output clean."""


@contextmanager
def _endpoint(token="opaque", context=None):
    with HTTPServer(("127.0.0.1", 0), _Endpoint) as server:
        server.token, server.requests = token, []
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def _jwt(**claims):
    parts = (json.dumps({"alg": "RS256"}), json.dumps(claims), "a signature")
    return ".".join(urlsafe_b64encode(part.encode()).decode().rstrip("=") for part in parts)


def _request(server, origin="http://127.0.0.1", more=None):
    properties = {
        "sasl.oauthbearer.token.endpoint.url": f"{origin}:{server.server_port}/token",
        "sasl.oauthbearer.client.id": "shop",
        "sasl.oauthbearer.client.secret": "a+b/€",
    }
    return request_oidc_token(KafkaSecurity(properties | (more or {})), "never reached")


def test_the_secret_and_the_scope_are_sent_unescaped_as_librdkafka_sends_them():
    with _endpoint() as server:
        _request(server, more={"sasl.oauthbearer.scope": "a%20b&audience=kafka"})
    form = "grant_type=client_credentials&scope=a%20b&audience=kafka"
    assert server.requests == [("shop:a+b/€", form)]


def test_the_claim_exp_decides_the_expiry_even_if_it_has_passed():
    with _endpoint(_jwt(exp=1234, aud="kafka")) as server:
        assert _request(server).expires_s == 1234


@pytest.mark.parametrize("token", ["opaque", "a.b.c", _jwt(sub="shop")])
def test_without_that_claim_the_response_decides(token):
    with _endpoint(token) as server:
        before_s = time.time()
        found = _request(server)
    assert found.value == token
    assert before_s + 90 <= found.expires_s <= time.time() + 90


def test_a_token_that_is_not_a_string_is_refused():
    with _endpoint(None) as server, pytest.raises(SetupError, match="returned no access_token"):
        _request(server)


def _tls(folder, identity):
    (folder / "server.pem").write_text(identity.key_pem() + identity.certificate_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "server.pem")
    return context


def test_the_hints_for_a_rejected_certificate_work(tmp_path):
    ca = Identity("ca")
    (tmp_path / "ca.pem").write_text(ca.certificate_pem)
    by_location = {"https.ca.location": str(tmp_path / "ca.pem")}
    by_pem = {"https.ca.pem": ca.certificate_pem}
    with _endpoint(context=_tls(tmp_path, Identity("localhost", ca))) as server:
        with pytest.raises(SetupError, match=r"set https\.ca\.location or https\.ca\.pem"):
            _request(server, "https://localhost")
        with pytest.raises(SetupError, match="use a host name that the certificate lists"):
            _request(server, "https://127.0.0.1", by_pem)
        assert _request(server, "https://localhost", by_pem).value == "opaque"
        assert _request(server, "https://localhost", by_location).value == "opaque"
    expired = _tls(tmp_path, Identity("localhost", ca, valid_days=-1))
    with _endpoint(context=expired) as server, pytest.raises(SetupError, match="renew the cert"):
        _request(server, "https://localhost", by_pem)


def test_a_failed_handshake_is_an_outage_that_names_the_remedy():
    without_certificate = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with (
        _endpoint(context=without_certificate) as server,
        pytest.raises(UnavailableError, match=r"TLS handshake.*kafka\.publisher: librdkafka"),
    ):
        _request(server, "https://localhost")
