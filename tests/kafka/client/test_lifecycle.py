"""Clients that are dropped are freed, and a process exits cleanly with those that are not."""

import gc
import socket
import subprocess
import sys

import pytest

from bridge.drivers import failures
from bridge.errors import ConfigError, UnavailableError
from bridge.kafka.admin import topics
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.client import diagnosis
from bridge.kafka.client import lifecycle as clients
from bridge.kafka.client.settings import KafkaSettings
from tests.services.ports import reserve_port
from tests.waiting import wait_until


def test_an_outage_leaks_no_client(monkeypatch):
    monkeypatch.setattr(diagnosis, "_LIMIT_S", 0.5)
    monkeypatch.setattr(topics, "CALL_TIMEOUT_S", 3.0)
    port = reserve_port()
    settings = KafkaSettings(f"127.0.0.1:{port.number}", {})
    before = set(clients._loggers_of_live_clients)
    gc.disable()
    try:
        with pytest.raises(UnavailableError) as outage:
            topics.KafkaTopics(settings, TopicDefaults(1, 1)).existing()
        assert outage.value.code == "kafka-unavailable"
        del outage
        wait_until(lambda: set(clients._loggers_of_live_clients) <= before, what="no client lives")
    finally:
        gc.enable()
        port.release()


@pytest.mark.parametrize(
    ("errno", "reached", "unknown"),
    [
        (socket.EAI_NONAME, False, True),
        (socket.EAI_NONAME, True, False),
        (socket.EAI_AGAIN, False, False),
    ],
)
def test_a_wrong_host_name_is_distinguished_from_a_dns_outage(monkeypatch, errno, reached, unknown):
    def fail(*_, **__):
        raise socket.gaierror(errno, "no address")

    port = reserve_port()
    servers = f"localhost:{port.number}"
    monkeypatch.setattr(socket, "getaddrinfo", fail)
    monkeypatch.setattr(diagnosis, "_LIMIT_S", 0.3)
    monkeypatch.setattr(failures, "_reached", {servers} if reached else set())
    cause = diagnosis.diagnose(KafkaSettings(servers, {}))
    port.release()
    assert (cause is not None and cause.code == "kafka-host") is unknown


def test_a_missing_ca_file_is_named(tmp_path):
    properties = {"security.protocol": "SSL", "ssl.ca.location": str(tmp_path / "ca.crt")}
    with pytest.raises(ConfigError, match=r"ssl\.ca\.location names no readable file"):
        topics.KafkaTopics(KafkaSettings("localhost:1", properties), TopicDefaults(1, 1))


_KEEPS_A_CLIENT = """
import atexit, sys
from bridge.cli import entry_point

def run(_arguments, _host):
    from confluent_kafka import Producer
    from bridge.kafka.client.lifecycle import create_client
    import logging
    sys.kept = create_client(Producer, {"logger": logging.getLogger("bridge.kafka")})
    atexit.register(print, "the application's exit handler")
    return 3

entry_point.run = run
entry_point.main()
"""


def test_a_live_client_changes_neither_exit_code_nor_exit_handlers():
    ended = subprocess.run(
        [sys.executable, "-c", _KEEPS_A_CLIENT], capture_output=True, text=True, check=False
    )
    assert (ended.returncode, ended.stdout) == (3, "the application's exit handler\n")
