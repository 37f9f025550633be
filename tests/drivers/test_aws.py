"""Connections to DynamoDB and S3, against a local server that responds with their error codes."""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from bridge.journals.aws import clients as session
from tests.drivers.probes import HOST, LOGIN, OUTAGE, PRIVILEGE, TLS, UNKNOWN, outcome, verify
from tests.services.database_tls import SERVER_NAME, tls_files

pytestmark = pytest.mark.usefixtures("aws_credentials")

_TABLE = "dynamodb://eu-central-1/events?endpoint="
_BUCKET = "s3://bucket/orders?region=us-east-1&endpoint="
each_service = pytest.mark.parametrize("prefix", [_TABLE, _BUCKET])


class _Refusing(BaseHTTPRequestHandler):
    def do_GET(self):
        self._refuse(f"<Error><Code>{self.server.code}</Code></Error>")

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self._refuse(json.dumps({"__type": self.server.code}))

    def _refuse(self, body):
        self.send_response(400)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())


@pytest.fixture(autouse=True)
def _direct_and_once(monkeypatch):
    monkeypatch.setattr(session, "_TRIES", 1)
    monkeypatch.setenv("no_proxy", "*")


@pytest.fixture
def server(monkeypatch):
    files = tls_files()
    monkeypatch.setenv("AWS_CA_BUNDLE", str(files.ca))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.cert, files.key)
    with HTTPServer(("127.0.0.1", 0), _Refusing) as running:
        running.socket = context.wrap_socket(running.socket, server_side=True)
        running.files, running.code = files, "InternalError"
        running.url = f"https://127.0.0.1:{running.server_port}"
        threading.Thread(target=running.serve_forever, args=(0.02,), daemon=True).start()
        yield running
        running.shutdown()


@pytest.mark.parametrize(
    ("prefix", "code", "expected"),
    [
        (_TABLE, "UnrecognizedClientException", LOGIN),
        (_TABLE, "AccessDeniedException", PRIVILEGE),
        (_TABLE, "ResourceNotFoundException", UNKNOWN),
        (_TABLE, "InternalServerError", OUTAGE),
        (_BUCKET, "SignatureDoesNotMatch", LOGIN),
        (_BUCKET, "AccessDenied", PRIVILEGE),
        (_BUCKET, "NoSuchBucket", UNKNOWN),
        (_BUCKET, "SlowDown", OUTAGE),
    ],
)
def test_a_refusal_is_named(server, prefix, code, expected):
    server.code = code
    assert outcome(verify, prefix + server.url) == expected


@each_service
def test_a_network_failure_is_named(server, prefix, dns, closed_port, monkeypatch):
    dns["other.test"] = "127.0.0.1"
    assert outcome(verify, f"{prefix}https://other.test:{server.server_port}") == TLS
    assert outcome(verify, f"{prefix}https://gone.test") == HOST
    assert outcome(verify, f"{prefix}https://127.0.0.1:{closed_port}") == OUTAGE
    for bundle in (server.files.other_ca, "absent.pem"):
        monkeypatch.setenv("AWS_CA_BUNDLE", str(bundle))
        assert outcome(verify, prefix + server.url) == TLS


@each_service
def test_a_name_that_resolved_before_is_an_outage(server, prefix, dns):
    url, server.code = f"{prefix}https://{SERVER_NAME}:{server.server_port}", "AccessDenied"
    dns[SERVER_NAME] = "127.0.0.1"
    assert outcome(verify, url) == PRIVILEGE
    del dns[SERVER_NAME]
    assert outcome(verify, url) == OUTAGE
