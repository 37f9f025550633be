"""A stand-in for the services that hand out credentials: a container's endpoint, STS, OIDC."""

import json
import os
import threading
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

__all__ = ["credentials_service"]


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        issued = {
            "AccessKeyId": "testing",
            "SecretAccessKey": "testing",
            "Token": "testing",
            "Expiration": (datetime.now(UTC) + timedelta(hours=6)).isoformat(),
            "access_token": "testing",
        }
        status, body = self.server.failure or (200, json.dumps(issued))
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    do_POST = do_GET  # noqa: N815

    def log_message(self, *_):
        """Keep the tests' output clean."""


@contextmanager
def credentials_service(monkeypatch):
    """Yield a server that is the AWS SDK's only source; set its `failure` to (status, body)."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.failure, server.url = None, f"http://127.0.0.1:{server.server_port}/"
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            monkeypatch.delenv(name)
        for name, value in {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": server.url,
            "AWS_ENDPOINT_URL": server.url,
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_MAX_ATTEMPTS": "1",
            "AWS_REGION": "eu-west-1",
        }.items():
            monkeypatch.setenv(name, value)
        monkeypatch.setattr("botocore.utils.ContainerMetadataFetcher.SLEEP_TIME", 0)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
