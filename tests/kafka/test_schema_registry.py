"""The registry's client and the cache of ids, against a mock that fails in the usual ways."""

import base64
import json
import ssl
import sys
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from bridge.config.schema_registry import SchemaRegistry
from bridge.core.model.parking import REGISTRY_UNAVAILABLE
from bridge.errors import BridgeError, ConfigError, OperatorError, SetupError, UnavailableError
from bridge.kafka.schema_registry.client import RegistryClient
from bridge.kafka.schema_registry.schema_ids import SchemaIds
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.base import UnencodableError
from tests.services.certificates import Identity

_A, _B = (AvroSchema(json.dumps({"type": "record", "name": n, "fields": []})) for n in "AB")
_HANG = (0, "")


class _Handler(BaseHTTPRequestHandler):
    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.path, self.headers.get("Authorization")))
        status, body = self.server.reply
        if not status:
            self.server.ending.wait()
            return
        data = (body if isinstance(body, str) else json.dumps(body)).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = answer  # noqa: N815

    def log_message(self, *_):
        pass


@contextmanager
def _serving(tls=None):
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.requests, server.ending, server.reply = [], threading.Event(), (200, [])
        server.now_s = 0
        server.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.ending.set()
            server.shutdown()
            thread.join()


@pytest.fixture
def mock():
    with _serving() as server:
        yield server


def _client(url, **keys):
    return closing(RegistryClient(SchemaRegistry(url=url, **keys)))


@contextmanager
def _ids(mock, may_park=0):
    """Yield a cache that knows `_A` as id 1, and whose clock is the mock's `now_s`."""
    with _client(mock.url) as client:
        ids = SchemaIds(
            client,
            "topic_record",
            auto_register=False,
            may_park=may_park,
            clock_s=lambda: mock.now_s,
        )
        mock.reply = (200, {"id": 1, "schema": _A.text})
        assert ids.id_of("t", _A) == 1
        yield ids


@pytest.mark.parametrize(
    ("reply", "code", "said"),
    [
        (
            (503, {"error_code": 50003, "message": "no leader"}),
            "unavailable",
            "HTTP 503: no leader",
        ),
        ((500, "<html>\nOops</html>"), "unavailable", "HTTP 500"),
        ((429, ""), "unavailable", "HTTP 429"),
        ((200, "<html>"), "unavailable", "JSONDecodeError"),
        ((200, {}), "unavailable", "Error"),
        (_HANG, "unavailable", "Timeout"),
        ((401, ""), "login", "HTTP 401"),
        ((404, "<html>"), "url", "HTTP 404"),
    ],
)
def test_an_error_names_the_registry_the_subject_and_the_status(mock, reply, code, said):
    mock.reply = reply
    timeout_ms = 100 if reply is _HANG else 30_000
    with (
        _client(mock.url, username="me", password="hunter2", timeout_ms=timeout_ms) as client,
        pytest.raises(BridgeError) as raised,
    ):
        client.look_up("t-value", _A)
    assert raised.value.code == f"registry-{code}"
    assert all(part in raised.value.what for part in (mock.url, "t-value", said)), raised.value
    assert "hunter2" not in str(raised.value)


def test_login_and_both_certificates_are_used(tmp_path):
    authority = Identity("ca")
    files = {"password": "p:@ss\n", "ca": authority.certificate_pem}
    for name in ("server", "client"):
        identity = Identity(name, authority, addresses=["127.0.0.1"])
        files |= {name: identity.certificate_pem, f"{name}-key": identity.key_pem()}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tmp_path / "ca")
    tls.load_cert_chain(tmp_path / "server", tmp_path / "server-key")
    tls.verify_mode = ssl.CERT_REQUIRED
    keys = {"password_file": "password", "cert_file": "client", "key_file": "client-key"}
    keys = {key: tmp_path / name for key, name in keys.items()} | {"username": "me"}
    with _serving(tls) as server:
        with _client(server.url, **keys) as client, pytest.raises(SetupError, match="ca_file"):
            client.subjects()
        with _client(server.url, ca_file=tmp_path / "ca", **keys) as client:
            assert client.subjects() == []
        assert server.requests[0][1] == f"Basic {base64.b64encode(b'me:p:@ss').decode()}"
        with pytest.raises(ConfigError, match="cannot be loaded"):
            _client(server.url, ca_file=tmp_path / "password")


def test_the_missing_extra_is_named(mock, monkeypatch):
    monkeypatch.setitem(sys.modules, "confluent_kafka.schema_registry.schema_registry_client", None)
    with pytest.raises(SetupError, match=r"journal-bridge\[avro\]"):
        _client(mock.url)


def test_in_an_outage_a_limited_number_of_events_is_parked(mock):
    with _ids(mock, may_park=2) as ids:
        mock.reply = (503, "")
        ids.refresh()
        assert (ids.id_of("t", _A), ids.outage) == (1, None)
        for _ in range(2):
            with pytest.raises(UnencodableError, match="waits for the schema registry") as raised:
                ids.id_of("t", _B)
            assert raised.value.code == REGISTRY_UNAVAILABLE
        with pytest.raises(UnavailableError, match="subject t-B"):
            ids.id_of("t", _B)
        assert ids.id_of("t", _A) == 1

        mock.reply, mock.now_s = (200, {"id": 2, "schema": _B.text}), 10
        ids.refresh()
        assert (ids.outage, ids.id_of("t", _B)) == (None, 2)


def test_without_a_known_schema_nothing_is_parked(mock):
    mock.reply = (503, "")
    with _client(mock.url) as client:
        ids = SchemaIds(client, "topic", auto_register=True, may_park=9, clock_s=lambda: 0)
        for _ in range(3):
            with pytest.raises(UnavailableError, match="subject t-value"):
                ids.id_of("t", _A)
    assert len(mock.requests) == 1


def test_a_refusal_is_remembered_until_the_next_refresh(mock):
    with _ids(mock) as ids:
        mock.reply = (404, {"error_code": 40401, "message": "no subject"})
        for _ in range(3):
            with pytest.raises(UnencodableError, match="B is not registered for subject t-B"):
                ids.id_of("t", _B)
        assert len(mock.requests) == 2
        mock.reply = (200, {"id": 2, "schema": _A.text})
        ids.refresh()
        assert ids.id_of("t", _B) == 2


@pytest.mark.parametrize("notice", [SchemaIds.refresh, lambda ids: ids.id_of("t", _B)])
def test_an_id_that_now_means_another_schema_stops_the_relay(mock, notice):
    with _ids(mock) as ids:
        mock.reply = (200, {"id": 1, "schema": _B.text})
        with pytest.raises(OperatorError, match="has another schema as id 1"):
            notice(ids)
