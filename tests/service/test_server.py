"""The HTTP side of the service port, over a monitor that the test controls."""

import socket
from types import SimpleNamespace

import pytest

from bridge.errors import ConfigError, OperatorError
from bridge.service.health import Health
from bridge.service.metrics import new_registry
from bridge.service.server import serving
from tests.service.port import request
from tests.services.ports import reserve_port
from tests.tracing.recording import recorded_spans


@pytest.fixture
def monitor():
    return SimpleNamespace(
        registry=new_registry(list), stuck=lambda: None, health=lambda: Health("starting")
    )


@pytest.fixture
def port(monitor):
    reserved = reserve_port()
    with serving(monitor, "127.0.0.1", reserved.number):
        yield reserved.number
    reserved.release()


def test_liveness_fails_only_when_the_process_is_stuck(monitor, port):
    assert request(port, "/livez").status == 200
    assert request(port, "/readyz")[:2] == (503, "starting\n")
    monitor.stuck = lambda: "no move for 300 s"
    assert request(port, "/livez")[:2] == (503, "no move for 300 s\n")


def test_a_cause_shows_neither_secrets_nor_quoted_rows(monitor, port):
    what = "postgresql://shop:s3cr3t@db/shop \ud800 failed\nDETAIL: Failing row contains (card)"
    monitor.health = lambda: Health.failing(OperatorError(what, "fix it"))
    reply = request(port, "/readyz")
    assert reply.status == 503
    assert reply.text == (
        "needs_operator (operator): postgresql://shop:***@db/shop \\ud800 failed\n  → fix it\n"
    )
    assert reply.headers["content-type"].startswith("text/plain")
    assert reply.headers["content-security-policy"].startswith("default-src 'none'")


def test_the_port_only_reads(port):
    assert request(port, "/readyz", "POST").status == 405
    assert request(port, "/../pyproject.toml").status == 404


@pytest.mark.parametrize("accept", ["*/*", "application/openmetrics-text; version=1.0.0"])
def test_metrics_come_in_the_format_that_is_asked_for(port, accept):
    reply = request(port, "/metrics", headers={"Accept": accept})
    assert ("openmetrics" in reply.headers["content-type"]) is ("openmetrics" in accept)
    assert "process_resident_memory_bytes" in reply.text


def test_a_port_in_use_is_named(monitor):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        number = taken.getsockname()[1]
        with (
            pytest.raises(ConfigError, match=f"port {number}: .*in use") as raised,
            serving(monitor, "127.0.0.1", number),
        ):
            pass
    assert raised.value.code == "service-port"


def test_probes_leave_no_spans(monitor, port):
    with recorded_spans() as spans:
        monitor.stuck = spans.work
        assert request(port, "/livez").status == 200
        spans.work()
    assert len(spans.named("work")) == 1
