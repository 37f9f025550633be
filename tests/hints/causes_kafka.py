"""Causes in the brokers, the topics, the cursors and the schema registry."""

import re
import subprocess
from dataclasses import replace
from functools import partial
from unittest.mock import patch

from confluent_kafka import Producer
from ruamel.yaml import YAML

from bridge.admin.cursor_reset import CursorReset
from tests.hints.table import COMMANDS, stops_with
from tests.hostile.relays import Relay
from tests.services.kafka_jars import kafka_jars
from tests.services.ports import reserve_port
from tests.services.registry_mock import mock_registry
from tests.waiting import wait_until

_secured = partial(stops_with, servers="secured broker")


def _internal(scene, name):
    return f"{scene.app}--orders--{name}"


def _produce(scene, topic, key, value):
    producer = Producer({"bootstrap.servers": scene.servers})
    producer.produce(topic, value, key, partition=0)
    assert producer.flush(60) == 0


def _log_in(scene, wrong, user="admin"):
    """Configure a login with some wrong properties; return the action that corrects them."""
    scene.begin()
    broker = scene.fixture("secured_kafka")
    right = broker.scram(user)
    properties = {key: value for key, value in (right | wrong).items() if value}
    scene.set("kafka", bootstrap_servers=broker.address("SASL"), properties=properties)
    return lambda: scene.set("kafka", properties=right)


@_secured("kafka-login")
def wrong_password(scene):
    return {"sasl.password": _log_in(scene, {"sasl.password": "wrong"})}


@_secured("kafka-tls")
def unknown_ca(scene):
    return {"set ssl.ca.location": _log_in(scene, {"ssl.ca.location": None})}


@_secured("kafka-protocol")
def no_tls(scene):
    wrong = {"security.protocol": "SASL_PLAINTEXT", "ssl.ca.location": None}
    return {"SASL_SSL": _log_in(scene, wrong)}


@_secured("kafka-host")
def host_that_the_certificate_lacks(scene):
    _log_in(scene, {})
    named = scene.more["kafka"]["bootstrap_servers"]
    scene.set("kafka", bootstrap_servers=named.replace("localhost", "127.0.0.1"))
    return {"certificate": lambda: scene.set("kafka", bootstrap_servers=named)}


@_secured("kafka-acl")
def no_acls(scene):
    broker = scene.fixture("secured_kafka")
    broker.set_password(scene.app)
    _log_in(scene, {}, scene.app)

    def grant():
        [command] = re.findall(r"`bridge acls[^`]*`", scene.hint)
        assert "kafka-acls" in scene.run_commands(command)
        as_data = scene.bridge.call("acls", "--format", "strimzi")
        broker.set_acls(scene.app, YAML(typ="safe").load(as_data))

    return {"grant the ACL": grant}


@_secured("kafka-policy")
def policy(scene):
    scene.app = f"strict-{scene.app}"  # the broker refuses retention.ms for these topics
    scene.move_to(scene.url)
    topics = _internal(scene, "dlq"), f"{scene.app}.order"
    scene.bridge.call("init")
    scene.add()
    return {"create the topic yourself": lambda: [scene.admin.create_topic(t, {}) for t in topics]}


@stops_with("kafka-unavailable")
def wrong_port(scene):
    scene.begin()
    port = reserve_port()
    scene.stack.callback(port.release)
    scene.set("kafka", bootstrap_servers=f"127.0.0.1:{port.number}")
    return {"up and reachable": lambda: scene.set("kafka", bootstrap_servers=scene.servers)}


@stops_with("kafka-replicas")
def too_few_brokers(scene):
    scene.bridge.call("init")
    scene.set("topics", replication_factor=3)
    return {"lower topics.replication_factor": lambda: scene.set("topics", replication_factor=1)}


@stops_with("topic-settings")
def compacted_topic(scene):
    scene.begin()
    policy = partial(scene.admin.set_topic, scene.topic, "cleanup.policy")
    policy("compact")
    return {"set cleanup.policy=delete": lambda: policy("delete")}


@stops_with("topic-missing")
def topics_that_the_relay_may_not_create(scene):
    scene.set("topics", create=False)
    scene.bridge.call("init")
    scene.add()

    def create():
        for command in scene.run_commands(scene.hint).split("--create")[1:]:
            name, count = (
                re.search(rf"--{k}[ =](\S+)", command)[1] for k in ("topic", "partitions")
            )
            settings = dict(re.findall(r"--config (\S+)=(\S+)", command))
            scene.admin.create_topic(name, settings, int(count))

    return {"create it with the settings": create}


@stops_with("relays-running")
def second_relay(scene):
    scene.begin()
    scene.await_events(first := scene.start())
    scene.flags = ["--until-caught-up"]
    return {"stop them first": first.terminate}


@stops_with("fenced")
def relay_that_starts_during_a_single_run(scene):
    scene.begin()
    scene.expected["b"] = list(range(1000))
    scene.write("b", *scene.expected["b"])
    other = scene.bridge.but_for("relay.batch_max_records", 500, "other")
    scene.set("relay", batch_max_records=1)
    # Reading the records waits until no transaction is open, which may be after the whole run.
    end_offset = partial(scene.reader.log_length, scene.topic, 1)
    two_commits = end_offset() + 4  # each takes a record and a marker
    scene.relay = scene.start("--until-caught-up")
    wait_until(lambda: end_offset() >= two_commits, 60, "it publishes")
    scene.relay.pause()
    successor = scene.stack.enter_context(Relay(replace(other, log=other.log.with_stem("other"))))
    scene.await_events(successor)
    scene.relay.resume()

    def leave():
        scene.add()
        scene.await_events(successor)

    return {"leave this one stopped": leave, "If no other relay runs": successor.terminate}


@stops_with("kafka-open-transaction")
def open_transaction_of_another_producer(scene):
    scene.begin()
    settings = {"transactional.id": f"{scene.app}-other", "transaction.timeout.ms": 180_000}
    producer = Producer({"bootstrap.servers": scene.servers, **settings})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(_internal(scene, "parked"), b"value", b"foreign", partition=0)
    assert producer.flush(60) == 0
    scene.flags = ["--until-caught-up"]

    def show():
        [arguments] = re.findall(r"`kafka-transactions.sh ([^`]+)`", scene.hint)
        tool = ["java", "-cp", f"{kafka_jars()}/*", "org.apache.kafka.tools.TransactionsCommand"]
        command = [*tool, *arguments.replace("BROKER", scene.servers).split()]
        _, *producers = subprocess.check_output(command, text=True).splitlines()
        assert sum(row.split()[-1].isdigit() for row in producers) == 1  # its first offset

    return {"If this repeats": show, "what to abort": lambda: producer.abort_transaction(60)}


@stops_with("paused")
def pause(scene):
    scene.begin()
    scene.bridge.call("pause")
    scene.flags = ["--until-caught-up"]


def _purge_copies(scene):
    relay = scene.start()
    scene.await_events(relay)
    if "ordering" in scene.journal:
        copies = f"SELECT 1 FROM {'bridge_public_outbox.' * scene.is_postgres}bridge_outbox"
        wait_until(lambda: len(scene.sql(copies)) < 2, 60, "copies are purged")
    relay.terminate()


@stops_with("topic-changed", "trigger trigger+now wal+now wal+store+now gaps+now binlog")
def deleted_topic(scene):
    scene.begin()
    _purge_copies(scene)
    scene.admin.delete_topic(scene.topic)
    scene.add(delete=True)


@stops_with("topic-changed")
def deleted_topic_and_same_history(scene):
    scene.begin()
    scene.admin.delete_topic(scene.topic)
    refused = scene.bridge.end_of_call("cursors", "reanchor", "--same-history", "--yes")
    assert (refused.code, "without --same-history" in refused.err) == (6, True), refused


@stops_with("topic-changed")
def recreated_topic(scene):
    scene.begin()
    scene.admin.delete_topic(scene.topic)
    scene.admin.create_topic(scene.topic, {}, 2)


@stops_with("topic-changed")
def recreated_topic_of_another_size(scene):
    scene.begin()
    scene.admin.delete_topic(scene.topic)
    scene.admin.create_topic(scene.topic, {}, 1)
    return {"delete it": lambda: scene.admin.delete_topic(scene.topic), COMMANDS: None}


@stops_with("topic-changed")
def more_partitions(scene):
    scene.bridge.call("init")
    scene.add("before")
    scene.drain()
    scene.admin.add_partitions(scene.topic, 4)


@stops_with("cursor-lost", "trigger trigger+now wal wal+now wal+store+now gaps+now binlog")
def deleted_cursors(scene):
    scene.begin()
    scene.add("gone", delete=True)
    scene.admin.delete_topic(_internal(scene, "cursors"))


@stops_with("cursor-lost", "wal")
def expired_cursors(scene):
    scene.begin()
    scene.add("gone", delete=True)
    scene.admin.empty_topic(topic := _internal(scene, "cursors"))
    scene.admin.set_topic(topic, "cleanup.policy", "compact")
    return {"delete it": lambda: scene.admin.delete_topic(topic), COMMANDS: None}


@stops_with("state-lost")
def expired_parked_entities(scene):
    scene.begin()
    _produce(scene, topic := _internal(scene, "parked"), b"note/any", None)
    scene.admin.empty_topic(topic)
    scene.admin.set_topic(topic, "cleanup.policy", "compact")

    def delete():
        for name in (scene.topic, *(_internal(scene, one) for one in ("cursors", "parked"))):
            scene.admin.delete_topic(name)

    return {"delete the journal's topics": delete}


@stops_with("state-unreadable")
def foreign_record(scene):
    scene.begin()
    write = partial(_produce, scene, _internal(scene, "parked"), b"foreign")
    write(b"value")
    return {"write a tombstone for that key": lambda: write(None)}


@stops_with("outbox-purged", "trigger trigger+now")
def deleted_checkpoint(scene):
    scene.begin()
    _purge_copies(scene)
    scene.add()
    scene.sql(
        "DELETE FROM bridge_public_outbox.bridge_state "
        "WHERE app = :app AND key NOT LIKE 'witness%'",
        app=scene.app,
    )


@stops_with("routing-changed")
def other_topic_name(scene):
    scene.bridge.call("init")
    scene.add("before")
    scene.drain()
    scene.set("topics", name="{app}.v2.{tag}")


@stops_with("shards-mismatch")
def fewer_shards(scene):
    scene.set("relay", shards=2)
    scene.begin()
    for key in "bcdefg":  # so that both shards get past the backfill
        scene.add(key)
    scene.drain()
    scene.set("relay", shards=1)


@stops_with("topic-settings", "trigger wal")
def more_shards(scene):
    scene.begin()
    scene.set("relay", shards=2)


@stops_with("change-unfinished", "trigger wal")
def interrupted_reanchor(scene):
    scene.begin()
    with patch.object(CursorReset, "_publish", side_effect=KeyboardInterrupt):
        assert scene.bridge.end_of_call("cursors", "reanchor", "--yes").code == 130


def _use_avro(scene):
    registry = scene.stack.enter_context(mock_registry("confluent"))
    scene.set("records", format="avro")
    scene.set("schema_registry", url=registry.url)
    return registry


def _begin_with_avro(scene):
    registry = _use_avro(scene)
    scene.begin()
    return registry, lambda: scene.set("schema_registry", url=registry.url)


@stops_with("format-changed")
def other_format(scene):
    scene.begin()
    _use_avro(scene)


@stops_with("registry-url")
def wrong_registry_path(scene):
    registry, correct = _begin_with_avro(scene)
    scene.set("schema_registry", url=f"{registry.url}/wrong")
    return {"check schema_registry.url": correct}


@stops_with("registry-tls")
def registry_without_tls(scene):
    registry, correct = _begin_with_avro(scene)
    scene.set("schema_registry", url=registry.url.replace("http:", "https:"))
    return {"check the URL's scheme": correct}


@stops_with("registry-login")
def registry_user_without_privileges(scene):
    registry, _ = _begin_with_avro(scene)
    registry.respond = lambda *_: (403, {"error_code": 40301, "message": "denied"})
    return {"privileges": lambda: delattr(registry, "respond")}


@stops_with("schema-changed")
def emptied_registry(scene):
    registry, _ = _begin_with_avro(scene)
    relay = scene.relay = scene.start()
    scene.await_events(relay)
    backup, registry.subjects = registry.subjects, {}
    registry.add("other", {"type": "record", "name": "Other", "fields": []})
    scene.sql("""INSERT INTO outbox VALUES (gen_random_uuid(), 'new', 'b', 'T', '{"n": 1}')""")
    scene.expected["b"] = [1]
    return {"restore it with the same ids": lambda: setattr(registry, "subjects", backup)}
