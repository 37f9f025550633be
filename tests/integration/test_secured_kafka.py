"""Both Kafka clients against one real broker with TLS, SASL, ACLs and a topic policy."""

import asyncio
import json
import os
import shlex
import socket
import sqlite3
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from types import SimpleNamespace

import psycopg
import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic, ScramMechanism
from ruamel.yaml import YAML

from bridge.adopt.discover.run import discover_config
from bridge.config import load_config
from bridge.config.env_source import variable_name
from bridge.errors import BridgeError, SetupError, UnavailableError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client import diagnosis
from bridge.kafka.client import oauth_tokens as tokens
from bridge.kafka.client.diagnosis import diagnose
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.group_consumer import GroupConsumer
from bridge.kafka.factory import kafka_topics
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.projections import MemoryStore, Projection
from tests.hostile.relays import Bridge, Relay
from tests.services.certificates import Identity
from tests.services.kafka_jars import kafka_jars
from tests.services.secured_kafka import PASSWORD, start_secured_kafka
from tests.waiting import wait_until

PROJECTION = f"{__name__}:projection"
projection = Projection("p", tags=["red"], handler=lambda _event, _tx: None, store=MemoryStore())


@pytest.fixture(scope="module")
def secured_kafka():
    with start_secured_kafka() as secured:
        yield secured


@pytest.fixture(autouse=True)
def _aws_environment(monkeypatch):
    """Give the MSK signer static credentials, so that it does not look any up."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "testing")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "testing")
    monkeypatch.setenv("AWS_REGION", "eu-west-1")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)
    tokens._regional_msk_tokens.cache_clear()


class Shop:
    """An app with a journal in SQLite, whose events have the tag `red`."""

    def __init__(self, folder, app, servers, properties):
        self.app = app
        self._database = folder / "journal.db"
        self._events = 0
        config = {
            "app": app,
            "kafka": {"bootstrap_servers": servers, "properties": properties},
            "journals": {"orders": {"url": f"sqlite:///{self._database}", "layout": "actor-ts"}},
            "topics": {"partitions": 2},
        }
        self.bridge = Bridge(folder / "bridge.yaml", folder / "bridge.log")
        self.bridge.config.write_text(json.dumps(config))
        self._execute(
            "CREATE TABLE events (persistence_id TEXT NOT NULL, sequence_nr INTEGER NOT NULL, "
            "payload TEXT NOT NULL, tags TEXT, timestamp INTEGER NOT NULL, "
            "PRIMARY KEY (persistence_id, sequence_nr))"
        )
        self.bridge.call("init")
        self.append(20)

    def append(self, count):
        payload = json.dumps({"text": "compressible " * 20})
        numbers = range(self._events + 1, self._events + count + 1)
        rows = ", ".join(f"('e', {n}, '{payload}', 'red', 1700000000000)" for n in numbers)
        self._execute(f"INSERT INTO events VALUES {rows}")
        self._events += count

    def projected(self):
        """Run a new projection until it has caught up; return the sequence numbers it applied."""
        applied = []
        recording = Projection(
            "p",
            tags=["red"],
            handler=lambda event, _tx: applied.append(event.sequence_nr),
            store=MemoryStore(),
        )

        async def run():
            async with asyncio.timeout(90), recording.running(self.config) as running:
                await running.until_caught_up()

        asyncio.run(run())
        return applied

    def await_published(self):
        def published():
            return self.bridge.verify()["records"] == self._events

        wait_until(published, 60, f"{self._events} events in the topic")

    def checks(self):
        ended = self.bridge.end_of_call("check", "--connect", "--json")
        problems = (one for one in ended.json["checks"] if one["level"] in ("error", "warning"))
        return ended.code, [one for one in problems if "journal_mode" not in one["what"]]

    def acls(self, *options):
        return YAML(typ="safe").load(self.bridge.call("acls", "--format", "strimzi", *options))

    @property
    def config(self):
        return load_config(self.bridge.config, {})

    def _execute(self, statement):
        with closing(sqlite3.connect(self._database)) as connection, connection:
            connection.execute(statement)


def connections(kafka, folder):
    """Return the ways to connect, right and wrong, by name: (bootstrap servers, properties)."""

    def file(name, content):
        (folder / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        return str(folder / name)

    def pem(identity):
        return {"ssl.certificate.pem": identity.certificate_pem, "ssl.key.pem": identity.key_pem()}

    at, client, other_ca = kafka.address, kafka.client, Identity("other-ca")
    tls = {"security.protocol": "SSL", "ssl.ca.location": kafka.ca_file}
    distrust = {"security.protocol": "SSL", "ssl.ca.pem": other_ca.certificate_pem}
    scram, sasl = kafka.scram("admin"), {**tls, "security.protocol": "SASL_SSL"}
    clear_scram = {k: v for k, v in scram.items() if k.startswith("sasl.")}
    clear_scram["security.protocol"] = "SASL_PLAINTEXT"
    files = {
        "ssl.certificate.location": file("client.crt", client.certificate_pem),
        "ssl.key.location": file("client.key", client.key_pem(PASSWORD)),
        "ssl.key.password": PASSWORD,
    }
    keystore = {
        "ssl.keystore.location": file("client.p12", client.keystore(PASSWORD)),
        "ssl.keystore.password": PASSWORD,
    }
    oidc = sasl | {
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.client.id": "admin",
        "sasl.oauthbearer.client.secret": PASSWORD,
        "sasl.oauthbearer.scope": "kafka",
        "sasl.oauthbearer.extensions": "logicalCluster=lkc-1,identityPoolId=pool-1",
        "sasl.oauthbearer.token.endpoint.url": kafka.token_url,
    }
    early = {"sasl.oauthbearer.token.endpoint.url": kafka.token_url.replace("/token", "/early")}
    strings = {"security.protocol": "ssl", "ssl.ca.pem": kafka.ca.certificate_pem, **pem(client)}
    return {
        "broker list": (f"PLAINTEXT://{at('PLAINTEXT')}, PLAINTEXT://{at('PLAINTEXT')}", {}),
        "TLS": (f"SSL://{at('TLS')}", tls),
        "unverified": (at("EXPIRED"), distrust | {"enable.ssl.certificate.verification": "false"}),
        "any host": (at("MISNAMED"), tls | {"ssl.endpoint.identification.algorithm": "none"}),
        "mTLS files": (at("MTLS"), tls | files),
        "mTLS strings": (at("MTLS"), strings),
        "mTLS keystore": (at("MTLS"), tls | keystore),
        "PLAIN": (at("SASL"), kafka.scram("admin", mechanism="PLAIN")),
        "SCRAM-256": (at("SASL"), kafka.scram("admin", mechanism="SCRAM-SHA-256")),
        "SCRAM-512": (at("SASL"), scram),
        "SCRAM without TLS": (at("CLEARSASL"), clear_scram),
        "OIDC": (at("SASL"), oidc),
        "MSK IAM": (at("MSK"), sasl | {"sasl.mechanism": "AWS_MSK_IAM"}),
        "wrong password": (at("SASL"), kafka.scram("admin", "wrong")),
        "wrong PLAIN password": (at("SASL"), kafka.scram("admin", "wrong", "PLAIN")),
        "wrong client secret": (at("SASL"), oidc | {"sasl.oauthbearer.client.secret": "wrong"}),
        "invalid token": (at("SASL"), oidc | early),
        "wrong CA": (at("TLS"), distrust),
        "expired": (at("EXPIRED"), tls),
        "no client certificate": (at("MTLS"), tls),
        "foreign client certificate": (at("MTLS"), tls | pem(Identity("client", other_ca))),
        "wrong host": (at("TLS").replace("localhost", "127.0.0.1"), tls),
        "wrong advertised host": (at("MISNAMED"), tls),
        "plaintext to TLS": (at("TLS"), {}),
        "TLS to plaintext": (at("PLAINTEXT"), tls),
        "no SASL": (at("SASL"), tls),
        "needless SASL": (at("TLS"), scram),
        "other mechanism": (at("MSK"), scram),
    }


@pytest.mark.parametrize(
    ("connection", "codec"),
    [
        ("broker list", "zstd"),
        ("mTLS strings", "lz4"),
        ("mTLS keystore", "snappy"),
        ("SCRAM-512", "gzip"),
        ("OIDC", "none"),
        *(
            pytest.param(name, "none", marks=pytest.mark.slow)
            for name in ("TLS", "unverified", "any host", "mTLS files", "PLAIN", "SCRAM-256")
        ),
        pytest.param("SCRAM without TLS", "none", marks=pytest.mark.slow),
        pytest.param("MSK IAM", "none", marks=pytest.mark.slow),
    ],
)
def test_what_works_for_the_relay_works_for_projections(
    secured_kafka, tmp_path, app, connection, codec
):
    servers, properties = connections(secured_kafka, tmp_path)[connection]
    shop = Shop(tmp_path, app, servers, properties | {"compression.type": codec})
    relay = shop.bridge.end_of_run("relay", "--until-caught-up", timeout_s=120)
    assert relay.code == 0, relay.err
    assert relay.err.count("kafka_insecure") == (connection in ("unverified", "any host"))
    assert '"publisher": "bulk"' in relay.err
    assert shop.projected() == list(range(1, 21))


def test_an_expired_session_costs_the_bulk_publisher_no_producer(secured_kafka, tmp_path, app):
    _, login = connections(secured_kafka, tmp_path)["SCRAM without TLS"]
    settings, cursors = KafkaSettings(secured_kafka.address("REAUTH"), login), f"{app}--cursors"
    KafkaTopics(KafkaSettings(secured_kafka.address("PLAINTEXT"), {}), TopicDefaults(1, 1)).ensure(
        [cursors]
    )
    with closing(BulkPublisher(settings, app, cursors, 0, b"0")) as publisher:
        wait_until(lambda: publisher.open(1_000_000) is None, 60, "a producer")
        for _ in range(2):
            time.sleep(1.1)  # the session's length
            assert (publisher.begin() or publisher.commit(b"cursor")) is None


def connect_aiokafka(settings):
    async def connect():
        consumer = GroupConsumer(settings, "group")
        try:
            await consumer.start(SimpleNamespace())
        finally:
            await consumer.stop()

    asyncio.run(connect())


def connect_librdkafka(settings):
    KafkaTopics(settings, TopicDefaults(1, 1)).identities(["topic"])


def errors_of_both_clients(servers, properties):
    settings = KafkaSettings(servers, properties)
    with ThreadPoolExecutor() as pool:
        attempts = [pool.submit(one, settings) for one in (connect_librdkafka, connect_aiokafka)]
    return [attempt.exception() for attempt in attempts]


@pytest.mark.parametrize(
    "connection",
    ["TLS", "unverified", "any host", "mTLS files", "PLAIN", "SCRAM-256", "MSK IAM"],
)
def test_both_clients_connect(secured_kafka, tmp_path, connection):
    servers, properties = connections(secured_kafka, tmp_path)[connection]
    assert errors_of_both_clients(servers, properties) == [None, None]


@pytest.mark.parametrize(
    ("connection", "code", "words"),
    [
        ("wrong password", "kafka-login", "rejected the SCRAM-SHA-512 login"),
        ("wrong client secret", "kafka-login", "HTTP 401"),
        ("wrong CA", "kafka-tls", "set ssl.ca.location"),
        ("expired", "kafka-tls", "certificate has expired"),
        ("wrong host", "kafka-host", "not valid for '127.0.0.1'"),
        ("plaintext to TLS", "kafka-protocol", "uses TLS"),
        ("TLS to plaintext", "kafka-protocol", "does not use TLS"),
        ("no SASL", "kafka-protocol", "requires a SASL login"),
        *(
            pytest.param(*case, marks=pytest.mark.slow)
            for case in (
                ("wrong PLAIN password", "kafka-login", "rejected the PLAIN login"),
                ("invalid token", "kafka-login", "rejected the OAUTHBEARER login"),
                ("no client certificate", "kafka-tls", "requires a client certificate"),
                ("foreign client certificate", "kafka-tls", "rejected the client certificate"),
                ("needless SASL", "kafka-protocol", "has no SASL login"),
                ("other mechanism", "kafka-protocol", "set sasl.mechanism to OAUTHBEARER"),
            )
        ),
    ],
)
def test_both_clients_report_why_they_were_rejected(
    secured_kafka, tmp_path, connection, code, words
):
    for error in errors_of_both_clients(*connections(secured_kafka, tmp_path)[connection]):
        assert isinstance(error, SetupError), error
        assert error.code == code, error
        assert words in str(error)
        assert PASSWORD not in str(error)


def test_a_certificate_must_list_the_advertised_host_too(secured_kafka, tmp_path):
    settings = KafkaSettings(*connections(secured_kafka, tmp_path)["wrong advertised host"])
    with pytest.raises(SetupError, match=r"advertised\.listeners") as refusal:
        connect_librdkafka(settings)
    assert refusal.value.code == "kafka-host"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "words"), [("other", "rejected the AWS_MSK_IAM login"), (None, "no AWS credentials")]
)
def test_both_clients_report_wrong_aws_credentials(
    secured_kafka, tmp_path, monkeypatch, key, words
):
    if key is None:
        monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    else:
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", key)
    for error in errors_of_both_clients(*connections(secured_kafka, tmp_path)["MSK IAM"]):
        assert error.code == "kafka-login", error
        assert words in str(error)


COMMANDS = [
    "relay",
    f"project {PROJECTION}",
    "status",
    "check --connect",
    "verify",
    "tail red",
    "dlq list",
    "cursors show",
]


@pytest.mark.parametrize(
    ("user", "password", "words"),
    [("admin", "wrong", "rejected the SCRAM-SHA-512 login"), ("nobody", PASSWORD, "bridge acls")],
    ids=["login", "acl"],
)
@pytest.mark.slow
def test_every_command_exits_with_3(secured_kafka, tmp_path, app, user, password, words):
    secured_kafka.set_password("nobody")
    shop = Shop(tmp_path, app, secured_kafka.address("SASL"), secured_kafka.scram(user, password))
    with ThreadPoolExecutor(4) as pool:
        ends = pool.map(lambda command: shop.bridge.end_of_run(*command.split()), COMMANDS)
    for command, ended in zip(COMMANDS, ends, strict=True):
        assert ended.code == 3, (command, ended)
        assert words in ended.out + ended.err, (command, ended)
        assert "retry_in_s" not in ended.err, (command, ended)


def test_a_rejection_is_cleared_once_its_cause_is_fixed(secured_kafka, app):
    settings = KafkaSettings(secured_kafka.address("SASL"), secured_kafka.scram(app))
    topics = KafkaTopics(settings, TopicDefaults(1, 1))
    with pytest.raises(SetupError, match="login"):
        topics.existing()
    secured_kafka.set_password(app)
    assert topics.existing() == []


@contextmanager
def cutting_proxy(address, requests):
    """Forward to `address`, and drop each connection at the client's next write after so many."""
    host, port = address.split(":")

    def forward(source, target, writes):
        with suppress(OSError):
            while (data := source.recv(65_536)) and writes != 0:
                target.sendall(data)
                writes -= 1
        for end in (source, target):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def serve(client):
        with client, socket.create_connection((host, int(port))) as broker:
            threading.Thread(target=forward, args=(broker, client, -1), daemon=True).start()
            forward(client, broker, requests)

    def accept():
        with suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(server.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=accept, daemon=True).start()
        yield f"localhost:{server.getsockname()[1]}"
        server.shutdown(socket.SHUT_RDWR)


def test_a_connection_that_drops_during_the_handshake_is_an_outage(
    secured_kafka, tmp_path, monkeypatch
):
    """Before and in the TLS handshake; at ApiVersions, SaslHandshake and both steps of SCRAM."""
    ways = connections(secured_kafka, tmp_path)
    monkeypatch.setattr(diagnosis, "_LIMIT_S", 3.0)
    cuts = [("SCRAM-512", 0), ("SCRAM-512", 1), *(("SCRAM without TLS", n) for n in range(4))]

    def cause(cut):
        address, properties = ways[cut[0]]
        with cutting_proxy(address, cut[1]) as proxy:
            return diagnose(KafkaSettings(proxy, properties))

    with ThreadPoolExecutor(len(cuts)) as pool:
        for cut, error in zip(cuts, pool.map(cause, cuts), strict=True):
            assert error is None or error.code == "kafka-unavailable", (cut, error)


def restricted_shop(kafka, folder, app, *roles):
    kafka.set_password(app)
    shop = Shop(folder, app, kafka.address("SASL"), kafka.scram(app))
    kafka.set_acls(app, shop.acls(*(word for role in roles for word in ("--role", role))))
    return shop


def without(acls, name, operation):
    return [
        acl | {"operations": [one for one in acl["operations"] if one != operation]}
        if acl["resource"].get("name") == name
        else acl
        for acl in acls
    ]


def test_the_printed_acls_are_enough_for_each_role(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app, "relay")
    with Relay(shop.bridge) as relay:
        shop.await_published()
        assert relay.terminate() == 0
    assert "AUTHORIZATION" not in shop.bridge.log.read_text()
    secured_kafka.set_acls(app, shop.acls("--role", "commands"))
    for command in ("status", "verify", "dlq list", "cursors show"):
        shop.bridge.call(*command.split())
    assert shop.bridge.call("tail", "red", "--from-beginning", "--limit", "1")
    secured_kafka.set_acls(app, shop.acls("--role", "projections"))
    assert shop.projected() == list(range(1, 21))


@pytest.mark.slow
@pytest.mark.parametrize("role", ["relay", "commands"])
def test_the_printed_acls_are_enough_to_replay(secured_kafka, tmp_path, app, role):
    shop, topic = restricted_shop(secured_kafka, tmp_path, app, "relay"), f"{app}-again"
    shop.bridge.run("relay", "--until-caught-up")
    denied = shop.bridge.end_of_run("replay", "--to", topic)
    assert (denied.code, f"--replay-to {topic}" in denied.err) == (3, True), denied
    secured_kafka.set_acls(app, shop.acls("--role", role, "--replay-to", topic))
    assert "sent 20 events" in shop.bridge.run("replay", "--to", topic)
    assert "sent 0 events" in shop.bridge.run("replay", "--to", topic)


@pytest.mark.slow
def test_a_projection_stops_without_its_acl_on_the_cursor_topic(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app, "relay")
    shop.bridge.run("relay", "--until-caught-up")
    acls = shop.acls("--role", "projections")
    others = [acl for acl in acls if not acl["resource"]["name"].endswith("--cursors")]
    assert len(others) == len(acls) - 1
    secured_kafka.set_acls(app, others)
    with pytest.raises(AclError, match=f"{app}--orders--cursors"):
        shop.projected()
    secured_kafka.set_acls(app, acls)
    assert shop.projected() == list(range(1, 21))


@pytest.mark.slow
def test_the_printed_acls_are_enough_to_reshard_and_reanchor(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app, "relay")
    shop.bridge.run("relay", "--until-caught-up")
    shop.bridge.run("cursors", "reanchor", "--yes")
    shop.bridge.run("cursors", "reshard", "--shards", "2")
    topics = kafka_topics(shop.config).identities([f"{app}--orders--cursors"])
    assert [topic.partitions for topic in topics.values()] == [2]


def test_check_finds_each_missing_acl(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app)
    assert shop.checks() == (0, [])
    acls = shop.acls()
    for acl in acls:
        name = acl["resource"].get("name")
        for operation in acl["operations"]:
            secured_kafka.set_acls(app, without(acls, name, operation))
            code, problems = shop.checks()
            optional = operation == "Alter" or name in (None, f"{app}--projection--")
            assert code == (0 if optional else 3), (name, operation, problems)
            assert problems, (name, operation)
            for problem in problems:
                assert problem["code"] == "kafka-acl"
                assert problem["what"].startswith(f"ACL {operation} on "), problem
                assert (name or "cluster") in problem["what"], problem
    assert not [name for name in secured_kafka.admin.list_topics().topics if app in name]


@pytest.mark.slow
def test_check_does_not_disturb_a_running_relay(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app)
    with Relay(shop.bridge) as relay:
        shop.await_published()
        logged = shop.bridge.log.read_text()
        assert shop.checks() == (0, [])
        shop.append(5)
        shop.await_published()
        since = shop.bridge.log.read_text().removeprefix(logged)
        assert relay.terminate() == 0
    assert "fenced" not in since.lower()
    assert '"failed"' not in since


@pytest.mark.parametrize(
    ("name", "operation"),
    [
        ("{}--orders--", "Write"),
        *(
            pytest.param(*case, marks=pytest.mark.slow)
            for case in (
                ("{}.", "Write"),
                ("{}.", "Create"),
                ("{}--orders--cursors", "Write"),
                ("{}--orders--relay", "Read"),
            )
        ),
    ],
)
def test_a_relay_that_starts_without_an_acl_exits(secured_kafka, tmp_path, app, name, operation):
    shop = restricted_shop(secured_kafka, tmp_path, app)
    secured_kafka.set_acls(app, without(shop.acls(), name.format(app), operation))
    ended = shop.bridge.end_of_run("relay")
    assert ended.code == 3, ended.err
    assert "AUTHORIZATION_FAILED" in ended.err


@pytest.mark.slow
@pytest.mark.parametrize("name", ["{}--projection--", "{}."])
def test_a_projection_that_starts_without_an_acl_exits(secured_kafka, tmp_path, app, name):
    shop = restricted_shop(secured_kafka, tmp_path, app)
    shop.bridge.run("relay", "--until-caught-up")
    secured_kafka.set_acls(app, without(shop.acls(), name.format(app), "Read"))
    with pytest.raises(BridgeError) as refusal:
        shop.projected()
    assert (refusal.value.exit_code, refusal.value.code) == (3, "kafka-acl")


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_script_grants_what_the_strimzi_list_holds(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app)
    script = shop.bridge.but_for(
        "kafka", {"bootstrap_servers": secured_kafka.address("PLAINTEXT")}, "admin"
    ).call("acls", "--principal", f"User:{app}-2")
    tool = tmp_path / "kafka-acls.sh"
    java = ["java", "-cp", f"{kafka_jars()}/*", "org.apache.kafka.tools.AclCommand"]
    tool.write_text(f'#!/bin/sh\nexec {shlex.join(java)} "$@"\n')
    tool.chmod(0o755)
    path = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"
    subprocess.run(["sh", "-c", script], env=os.environ | {"PATH": path}, check=True)

    def granted(user):
        bindings = secured_kafka.acls(user)
        return {(b.restype, b.name, b.resource_pattern_type, b.operation) for b in bindings}

    wait_until(lambda: granted(f"{app}-2") == granted(app), what="the same ACLs")


def test_tuning_that_a_policy_refuses_is_dropped(secured_kafka, tmp_path, app):
    shop = Shop(tmp_path, f"managed-{app}", secured_kafka.address("PLAINTEXT"), {})
    code, warnings = shop.checks()
    assert code == 0
    assert "refuses segment.bytes, unclean.leader.election.enable" in warnings[0]["what"]
    relay = shop.bridge.end_of_run("relay", "--until-caught-up")
    assert relay.code == 0, relay.err
    assert "segment.bytes may not be set" in relay.err
    name = f"{shop.app}--orders--cursors"
    _, settings = kafka_topics(shop.config).facts_and_settings([name])[name]
    assert (settings["cleanup.policy"], settings["segment.ms"]) == ("compact", "600000")
    shop.await_published()


def test_settings_that_correctness_needs_are_not_dropped(secured_kafka, tmp_path, app):
    shop = Shop(tmp_path, f"strict-{app}", secured_kafka.address("PLAINTEXT"), {})
    code, errors = shop.checks()
    assert (code, [error["code"] for error in errors]) == (3, ["kafka-policy"])
    relay = shop.bridge.end_of_run("relay", "--until-caught-up")
    assert relay.code == 3
    assert "retention.ms may not be set" in relay.err


@pytest.mark.slow
def test_a_failed_handshake_never_ends_in_a_crash(secured_kafka, tmp_path, app):
    shop = Shop(tmp_path, app, *connections(secured_kafka, tmp_path)["wrong CA"])
    with ThreadPoolExecutor(6) as pool:
        ends = pool.map(lambda _: shop.bridge.end_of_run("project", PROJECTION), range(30))
    assert [ended.code for ended in ends] == [3] * 30


@pytest.mark.slow
def test_a_running_relay_exits_when_its_password_is_changed(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app)
    with Relay(shop.bridge) as relay:
        shop.await_published()
        secured_kafka.set_password(app, "another", ScramMechanism.SCRAM_SHA_512)
        secured_kafka.broker.stop()  # open connections stay logged in
        secured_kafka.broker.start()
        shop.append(1)
        assert relay.wait(120) == 3
    assert "rejected the SCRAM-SHA-512 login" in shop.bridge.log.read_text()


@pytest.mark.slow
def test_a_broker_restart_is_not_taken_for_a_rejection(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app)
    settings = KafkaSettings(secured_kafka.address("SASL"), secured_kafka.scram(app))
    with Relay(shop.bridge) as relay, ThreadPoolExecutor(1) as pool:
        shop.await_published()
        restart = pool.submit(lambda: (secured_kafka.broker.stop(), secured_kafka.broker.start()))
        while not restart.done():
            assert isinstance(diagnose(settings), UnavailableError | None)
        restart.result()
        shop.append(5)
        shop.await_published()
        relay.check_alive()


@pytest.mark.slow
def test_sigterm_ends_the_waits_for_a_frozen_broker(secured_kafka, tmp_path, app):
    shop = restricted_shop(secured_kafka, tmp_path, app)
    with Relay(shop.bridge) as relay, Relay(shop.bridge, "project", PROJECTION) as project:
        shop.await_published()
        wait_until(lambda: '"claimed"' in shop.bridge.log.read_text(), 60, "the projection reads")
        secured_kafka.broker.pause()
        try:
            shop.append(5)
            with ThreadPoolExecutor() as pool:  # each gets the 30 s that Kubernetes grants
                assert list(pool.map(Relay.terminate, (relay, project))) == [0, 0]
        finally:
            secured_kafka.broker.resume()


def test_discover_reads_only_the_topics_that_its_login_may_read(secured_kafka, database_url, app):
    servers, topics = secured_kafka.address("SASL"), [f"{app}-open", f"{app}-closed"]
    for request in secured_kafka.admin.create_topics([NewTopic(t, 1) for t in topics]).values():
        request.result(30)
    payload = json.dumps({"order": f"{app}-order-1"})
    producer = Producer({"bootstrap.servers": servers, **secured_kafka.scram("admin")})
    for topic in topics:
        producer.produce(topic, payload)
    assert producer.flush(30) == 0
    producer.close()
    with psycopg.connect(database_url) as connection:
        connection.execute("CREATE TABLE outbox (id serial PRIMARY KEY, payload json NOT NULL)")
        connection.execute("INSERT INTO outbox VALUES (1, %s)", [payload])
    secured_kafka.set_password(app)
    login = {
        variable_name(("kafka", "properties", name)): value
        for name, value in secured_kafka.scram(app).items()
    }

    def notes(environ, *grants):
        acls = [{"resource": {"type": t, "name": n}, "operations": [o]} for t, n, o in grants]
        secured_kafka.set_acls(app, acls)
        found = discover_config(
            database_url, servers, app=app, table=None, helm=False, environ=environ
        )
        assert found.error is None
        return "\n".join(found.notes)

    assert "BRIDGE_KAFKA__PROPERTIES__" in notes({})
    assert "The brokers list no topic" in notes(login)
    reads, sees = ("topic", topics[0], "Read"), ("topic", topics[1], "Describe")
    allowed = notes(login, reads, sees, ("group", "bridge-unused", "Describe"))
    assert f"1 of 1 record of `{topics[0]}` reproduced" in allowed
    assert f"The ACLs do not allow reading {topics[1]}." in allowed
