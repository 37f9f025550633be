"""Let a real connector and bridge, configured by importing it, publish the same events."""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge
from tests.integration.administration import Administrator
from tests.services.debezium import ConnectWorker
from tests.waiting import wait_until

ROUTER = "transforms.outbox."
STRING = "org.apache.kafka.connect.storage.StringConverter"
JSON = "org.apache.kafka.connect.json.JsonConverter"


def converters(key, value, header=None):
    """Return the options for converters of the kinds string, json and schemas."""
    options = {}
    for part, kind in (("key", key), ("value", value), ("header", header)):
        if kind:
            options[f"{part}.converter"] = STRING if kind == "string" else JSON
        if kind == "json":
            options[f"{part}.converter.schemas.enable"] = "false"
    return options


def routing(app, topic="${routedByValue}"):
    return {
        f"{ROUTER}route.topic.replacement": f"{app}.{topic}",
        "topic.creation.default.partitions": "7",
        "topic.creation.default.replication.factor": "1",
    }


@dataclass
class Comparison:
    """A connector whose topics begin with `app` and a dot."""

    worker: ConnectWorker
    servers: str
    app: str
    connector: Mapping[str, str]
    folder: Path

    def imported(self, *arguments: str) -> Bridge:
        file = self.folder / "connector.json"
        file.write_text(json.dumps({"name": self.app, "config": self.connector}))
        bridge = Bridge(self.folder / "bridge.yaml", self.folder / "relay.log")
        brokers = f"--bootstrap-servers={self.servers}"
        bridge.config.write_text(bridge.call("import", "debezium", brokers, *arguments, str(file)))
        return bridge

    def seen(self):
        """Return the records of each partition, without either tool's own headers."""
        own = ("__debezium.", "ce_", "bridge_", "content-type")
        placements = [v for k, v in self.connector.items() if k.endswith("additional.placement")]
        placed = [name.strip() for name in re.split("[:,]", ",".join(placements))]
        timestamps = any(option.endswith("event.timestamp") for option in self.connector)
        partitions = {}
        for record in TopicReader(self.servers, f"{self.app}.").read():
            headers = [h for h in record.headers if h[0] in placed or not h[0].startswith(own)]
            time = record.timestamp_ms if timestamps else None
            records = partitions.setdefault((record.topic, record.partition), [])
            records.append((record.key, record.value, headers, time))
        return partitions

    def wait_for(self, count: int) -> None:
        def published():
            self.worker.require_healthy(self.app)
            return sum(map(len, self.seen().values())) >= count

        wait_until(published, 120, f"Debezium publishes {count} records")

    def of_connector(self, write: Callable[[], int]):
        """Return the connector's records. `write` returns the number of events in all."""
        self.worker.start_connector(self.app, self.connector)
        try:
            self.wait_for(write())
        finally:
            self.worker.stop_connector(self.app)
        return self.seen()

    def of_relay(self, bridge: Bridge):
        """Delete the connector's topics, and return the relay's records."""
        for topic in {topic for topic, _ in self.seen()}:
            Administrator(self.servers).delete_topic(topic)
        bridge.call("relay", "--until-caught-up")
        return self.seen()
