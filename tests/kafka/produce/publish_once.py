"""Commits one transaction for each configuration, with the publisher that `auto` selects.

It is a program, so that it can run on another version of aiokafka. It reads JSON from its input:
``[cursor topic, {name: [bootstrap servers, properties]}]``.
"""

import json
import sys
from contextlib import closing

import aiokafka

from bridge.config.models import Kafka
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.choice import choose_publisher

__all__ = ["publish"]


def publish(wanted, topic, name, servers, properties):
    """Commit a cursor with this name as its key; return the publisher's class and the failure."""
    section = Kafka(bootstrap_servers=servers, properties=properties)
    settings = KafkaSettings(section.bootstrap_servers, section.properties)
    kind, _ = choose_publisher(wanted, settings)
    with closing(kind(settings, topic, topic, 0, name.encode())) as publisher:
        failure = publisher.open(1_000_000) or publisher.begin()
        failure = failure or publisher.commit(b"compressible " * 100)
    return [kind.__name__, failure and failure.error.what]


if __name__ == "__main__":
    cursors, cases = json.load(sys.stdin)
    results = {name: publish("auto", cursors, name, *case) for name, case in cases.items()}
    print(json.dumps([aiokafka.__version__, results]))
