"""This code resumes from a journal and topics recorded with each release: formats 1 to 7.

Event a/1 is from before `init`; a/1 and a/2 are published; parked/1 has no payload and holds
parked/2; a/3, parked/3 and b/1 wait in the outbox.
"""

import json
import secrets
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Producer

from bridge.config import load_config
from bridge.kafka.admin.topic_settings import COMPACTED_TOPIC_CONFIG, TAG_TOPIC_CONFIG
from bridge.kafka.factory import kafka_topics
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, Relay, write_config

_HERE = Path(__file__).parent


def _recorded(version, kind, app):
    return (_HERE / f"format_{version}.{kind}").read_text().replace(f"format{version}-app0", app)


def _restore_topics(bridge, servers, app, version):
    """Create the recorded topics. Names and ids keep their lengths, so Avro values stay valid."""
    recorded = json.loads(_recorded(version, "json", app))
    topics = kafka_topics(load_config(bridge.config, {}))
    renamed = {f"format{version}-app0": app}
    for name, topic in recorded.items():
        compacted = name.endswith(("--cursors", "--parked"))
        topics.create([name], 1, COMPACTED_TOPIC_CONFIG if compacted else TAG_TOPIC_CONFIG)
        renamed[topic["id"]] = topics.identities([name])[name].topic_id
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    for name, topic in recorded.items():
        for record in topic["records"]:
            value = None if record["value"] is None else bytes.fromhex(record["value"])
            for old, new in renamed.items():
                value = value and value.replace(old.encode(), new.encode())
            producer.produce(name, value, record["key"], 0, headers=record["headers"])
            assert producer.flush(30) == 0


@pytest.mark.parametrize("version", [1, 2, 3, 4, 5, 6, 7])
def test_cursor_trigger_waiting_rows_and_parked_entities_survive_the_upgrade(
    tmp_path, kafka, version
):
    app, file, servers = f"u{secrets.token_hex(6)}"[:12], tmp_path / "j.db", kafka.bootstrap_servers
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "relay.log")
    journal = {"url": f"sqlite:///{file}", "layout": "actor-ts"}
    write_config(bridge.config, app=app, bootstrap_servers=servers, journal=journal, partitions=1)
    _restore_topics(bridge, servers, app, version)

    def published():
        records = TopicReader(servers, f"{app}.").read()
        return [dict(record.headers)["ce_id"].decode() for record in records]

    with closing(sqlite3.connect(file, isolation_level=None)) as db:
        db.execute("PRAGMA journal_mode = wal")
        db.executescript(_recorded(version, "sql", app))

        if version < 4:
            for command in ("relay --until-caught-up", "status", "verify", "uninstall"):
                refused = bridge.end_of_run(*command.split())
                assert refused.code == 3, refused
                assert "the format of an earlier release" in refused.out + refused.err
                assert "run `bridge init`" in refused.out + refused.err
            assert published() == ["a/1", "a/2"]
            bridge.call("init")
        assert "bridge init" not in bridge.call("check", "--connect")
        bridge.call("relay", "--until-caught-up")
        assert published() == ["a/1", "a/2", "a/3", "b/1"]

        db.execute("INSERT INTO events VALUES ('a', 4, '{}', 'red', 1700000000000)")
        bridge.call("init")
        db.execute("INSERT INTO events VALUES ('a', 5, '{}', 'red', 1700000000000)")
        for table in ("events", "bridge_outbox"):
            db.execute(f"UPDATE {table} SET payload = '{{}}' WHERE payload IS NULL")

    bridge.call("relay", "--until-caught-up")
    with Relay(bridge):
        bridge.call("dlq", "replay", "parked")
    assert published()[4:] == ["a/4", "a/5", "parked/1", "parked/2", "parked/3"]
    bridge.verify()
