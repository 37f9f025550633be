"""Brokers that hide their settings, retire, or leave a connection unanswered."""

import re
import struct

import pytest
from confluent_kafka import KafkaError

from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from tests.integration.conftest import LONG_SESSIONS
from tests.integration.forwarder import Forwarder
from tests.integration.proxy import Api, Proxy
from tests.integration.stage import rows
from tests.waiting import wait_until

_RESULT_FOR_BROKER = re.compile(rb"\0\0(?=(\0\0|\xff\xff)\x04\0\x011)")
"""The error code in a DescribeConfigs response, before the message and the resource "broker 1"."""


@pytest.mark.parametrize(
    "code", [KafkaError.INVALID_REQUEST, pytest.param(KafkaError.UNKNOWN, marks=pytest.mark.slow)]
)
def test_brokers_may_refuse_to_describe_their_settings(make_stage, kafka, code):
    def refuse(api, frame):
        if api != Api.DESCRIBE_CONFIGS:
            return [frame]
        return [_RESULT_FOR_BROKER.sub(struct.pack(">h", code), frame, count=1)]

    with Proxy(kafka.bootstrap_servers) as proxy:
        proxy.change_answers = refuse
        stage = make_stage(relay_servers=proxy.address, more={"topics": {"replication_factor": -1}})
        stage.append(rows("p", 3))
        assert "the brokers hide their settings" in stage.bridge.call("check", "--connect")
        stage.bridge.run("relay", "--until-caught-up")
    stage.judge()


@pytest.mark.parametrize("publisher", ["bulk", pytest.param("librdkafka", marks=pytest.mark.slow)])
def test_a_relay_reconnects_without_its_bootstrap_server(make_stage, kafka, publisher):
    with Proxy(kafka.bootstrap_servers) as broker:
        host, port = broker.address.split(":")
        with Forwarder(host, int(port)) as bootstrap:
            more = {**LONG_SESSIONS, "kafka": {"publisher": publisher}}
            stage = make_stage(relay_servers=f"{host}:{bootstrap.port}", more=more)
            stage.append(rows("p", 1))
            with stage.relay() as relay:
                stage.wait_for(stage.stored(), 60)
                bootstrap.cut()
                _interrupt(broker)
                stage.append(rows("p", 1, start=2) + rows("q", 1, tags=["new"]))
                stage.wait_for(stage.stored(), 90)
                relay.check_alive()
    stage.judge()


def _interrupt(broker):
    """Fail so many connections that each client starts again from its bootstrap servers."""
    broker.lose_answers(Api.API_VERSIONS, 30)
    broker.lose_answers(Api.PRODUCE, 1)
    broker.cut_connections()
    wait_until(lambda: broker.lost[Api.API_VERSIONS] == 30, 90, "the clients try to reconnect")
    before = broker.requests[Api.HEARTBEAT]
    wait_until(lambda: broker.requests[Api.HEARTBEAT] > before, 90, "the relay is in its group")


def test_the_documented_setting_passes_a_silent_connection(kafka, app):
    with Proxy(kafka.bootstrap_servers) as proxy:
        proxy.change_answers = lambda _, frame: [frame] if proxy.accepted > 1 else []
        settings = KafkaSettings(proxy.address, {"socket.connection.setup.timeout.ms": "4000"})
        topics = KafkaTopics(settings, TopicDefaults(1, 1))
        assert topics.facts([app]) == {}
