"""The default publisher and an idle relay, on a real broker with TLS and SASL."""

import datetime
import json
import os
import re
import socket
import subprocess
import sys
import tomllib
from contextlib import ExitStack, closing
from pathlib import Path

import aiokafka
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from bridge.config.security import KafkaSecurity
from bridge.core.relay.effects import Verdict
from bridge.kafka.acl.probe import denied_acls
from bridge.kafka.acl.required import Acl, Resource
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client import oauth_tokens
from bridge.kafka.client.listeners import certificate_error
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.kafka.produce.choice import bulk_properties
from bridge.kafka.produce.publisher import KafkaPublisher
from bridge.kafka.state.state_partition import StatePartition
from tests.hostile.relays import Relay
from tests.integration.proxy import Api, Proxy
from tests.integration.test_secured_kafka import Shop, connect_aiokafka, connections
from tests.kafka.produce import publish_once
from tests.kafka.test_contract import read_committed
from tests.services.ports import reserve_port
from tests.services.secured_kafka import PASSWORD, start_secured_kafka, token_endpoint
from tests.waiting import wait_until

_ROOT = Path(__file__).parents[2]
_BATCH_BYTES = 1_000_000
_WAYS = (
    "broker list",
    "TLS",
    "unverified",
    "any host",
    "mTLS files",
    "mTLS strings",
    "mTLS keystore",
    "PLAIN",
    "SCRAM-256",
    "SCRAM-512",
    "SCRAM without TLS",
    "OIDC",
)
_FOR_CONSUMERS = {
    "client.rack": "zone-a",
    "fetch.error.backoff.ms": "100",
    "fetch.max.bytes": "2000000",
    "fetch.message.max.bytes": "1000000",
    "fetch.min.bytes": "9",
    "fetch.queue.backoff.ms": "100",
    "fetch.wait.max.ms": "100",
    "max.partition.fetch.bytes": "1000000",
    "queued.max.messages.kbytes": "1000",
    "queued.min.messages": "1000",
    "session.timeout.ms": "10000",
}


@pytest.fixture(scope="module")
def secured_kafka():
    with start_secured_kafka() as secured:
        settings = KafkaSettings(secured.address("PLAINTEXT"), {})
        with closing(BulkPublisher(settings, "first", "", 0, b"")) as publisher:
            wait_until(lambda: publisher.open(_BATCH_BYTES) is None, 60, "a coordinator")
        yield secured


@pytest.fixture
def cursors(secured_kafka, app):
    settings = KafkaSettings(secured_kafka.address("PLAINTEXT"), {})
    KafkaTopics(settings, TopicDefaults(1, 1)).ensure([f"{app}--cursors"])
    return f"{app}--cursors"


@pytest.fixture
def endpoint():
    with token_endpoint() as server:
        yield server
    oauth_tokens._shared_oidc_tokens.cache_clear()


def _revocation_properties(ca, folder):
    """Return an empty CRL, and the CA's certificate without the key usage that forbids one."""
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    pem, key = serialization.Encoding.PEM, ca.key.public_key()
    crl = x509.CertificateRevocationListBuilder(ca.subject, now - day, now + day)
    certificate = x509.CertificateBuilder(ca.subject, ca.subject, key, 1, now - day, now + day)
    certificate = certificate.add_extension(x509.BasicConstraints(True, None), True)
    paths = {name: folder / f"{name}.pem" for name in ("ssl.crl.location", "ssl.ca.location")}
    for path, builder in zip(paths.values(), (crl, certificate), strict=True):
        path.write_bytes(builder.sign(ca.key, hashes.SHA256()).public_bytes(pem))
    return {name: str(path) for name, path in paths.items()}


@pytest.fixture
def cases(secured_kafka, tmp_path):
    """Configurations that librdkafka publishes with, by name: (bootstrap servers, properties)."""
    ways = connections(secured_kafka, tmp_path)
    plain, closed = secured_kafka.address("PLAINTEXT"), reserve_port()

    def beside(way, more, without=()):
        servers, properties = ways[way]
        return servers, {k: v for k, v in properties.items() if k not in without} | more

    oauth = "sasl.oauthbearer"
    yield {
        **{name: ways[name] for name in _WAYS},
        **{name: (plain, {name: value}) for name, value in _FOR_CONSUMERS.items()},
        "client.id": (plain, {"client.id": "Bestellungen ü"}),
        "codec": (plain, {"compression.codec": "LZ4"}),
        "both codecs": (plain, {"compression.type": "gzip", "compression.codec": " zstd"}),
        "empty values": (plain, {"ssl.ca.location": "", "client.id": ""}),
        "scheme in lower case": (f"plaintext://{plain},", {}),
        "closed ports": (f"[::1]:{closed.number}, 127.0.0.1:{closed.number}, {plain}", {}),
        "host in upper case": (ways["TLS"][0].upper(), ways["TLS"][1]),
        "ciphers": beside("TLS", {"ssl.cipher.suites": "ECDHE+AESGCM"}),
        "CRL": beside("TLS", _revocation_properties(secured_kafka.ca, tmp_path)),
        "short false": beside("unverified", {"enable.ssl.certificate.verification": "F"}),
        "NONE": beside("any host", {"ssl.endpoint.identification.algorithm": "NONE"}),
        "leading spaces": beside(
            "SCRAM-512", {"security.protocol": " Sasl_Ssl", "sasl.password": f" {PASSWORD}"}
        ),
        "mechanisms": beside("PLAIN", {"sasl.mechanisms": "PLAIN"}, ["sasl.mechanism"]),
        "OIDC in other words": beside(
            "OIDC",
            {
                f"{oauth}.method": "OIDC",
                f"{oauth}.grant.type": "client_credentials",
                f"{oauth}.sub.claim.name": "sub",
                f"{oauth}.scope": "kafka%20write&audience=shop",
                f"{oauth}.client.credentials.client.id": "admin",
                f"{oauth}.client.credentials.client.secret": PASSWORD,
            },
            [f"{oauth}.client.id", f"{oauth}.client.secret"],
        ),
    }
    closed.release()


def test_each_property_that_selects_bulk_has_a_case(cases):
    tried = {name for _, given in cases.values() for name in KafkaSecurity(given).properties}
    assert tried == bulk_properties()


def test_librdkafka_publishes_in_each_case(cases, cursors):
    found = {
        name: publish_once.publish("librdkafka", cursors, name, *case)
        for name, case in cases.items()
    }
    assert found == {name: ["KafkaPublisher", None] for name in cases}


def _allowed_aiokafka():
    """Return the oldest minor version that pyproject.toml allows, and the newest."""
    needed = tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    [bounds] = filter(None, (re.fullmatch(r"aiokafka>=(0\.\d+),<0\.(\d+)", one) for one in needed))
    return {"oldest": bounds[1], "newest": f"0.{int(bounds[2]) - 1}"}


@pytest.mark.parametrize("age", ["oldest", "newest"])
def test_bulk_publishes_in_each_case(secured_kafka, cases, cursors, tmp_path, age):
    version, library = _allowed_aiokafka()[age], tmp_path / "library"
    if not aiokafka.__version__.startswith(f"{version}."):
        pip = [sys.executable, "-m", "pip", "install", "-q", "--disable-pip-version-check"]
        subprocess.run([*pip, "--target", library, f"aiokafka=={version}"], check=True)
    printed = subprocess.check_output(
        [sys.executable, publish_once.__file__],
        input=json.dumps([cursors, cases]).encode(),
        env=os.environ | {"PYTHONPATH": str(library)},
    )
    used, found = json.loads(printed)
    assert used.startswith(f"{version}.")
    assert found == {name: ["BulkPublisher", None] for name in cases}
    committed = read_committed(secured_kafka.address("PLAINTEXT"), cursors, ended=True)
    assert [record.key.decode() for record in committed] == list(cases)


def test_a_host_name_may_end_in_a_dot(secured_kafka, tmp_path, cursors, monkeypatch):
    """Only Python's clients are tried: not every resolver knows `localhost.`."""
    resolve = socket.getaddrinfo
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, *more: resolve(host.removesuffix("."), *more)
    )
    servers = secured_kafka.address("DOTTED").replace("localhost", "localhost.")
    settings = KafkaSettings(servers, connections(secured_kafka, tmp_path)["TLS"][1])
    assert certificate_error(servers, settings.security) is None
    published = publish_once.publish("auto", cursors, "dot", servers, settings.properties)
    assert published == ["BulkPublisher", None]
    assert denied_acls(settings, [Acl(Resource("topic", cursors), "Read")], "none") == []
    connect_aiokafka(settings)


def test_a_projection_connects_with_the_properties_of_consumers(secured_kafka):
    connect_aiokafka(KafkaSettings(secured_kafka.address("PLAINTEXT"), _FOR_CONSUMERS))


@pytest.mark.parametrize("remedy", ["ssl.ca.location", "kafka.publisher: librdkafka"])
def test_each_remedy_for_an_error_of_pythons_tls_works(
    secured_kafka, tmp_path, app, cursors, monkeypatch, remedy
):
    """Only librdkafka finds the CA among the system's, as another build of OpenSSL can."""
    servers, trusting = connections(secured_kafka, tmp_path)["TLS"]
    found, of_librdkafka = {"ssl.ca.location": trusting["ssl.ca.location"]}, KafkaSettings.client
    monkeypatch.setattr(KafkaSettings, "client", lambda settings: found | of_librdkafka(settings))
    wanted, properties = "auto", {"security.protocol": "SSL"}
    bridge = Shop(tmp_path, app, servers, properties).bridge

    checked = bridge.end_of_call("check", "--connect")
    assert checked.code != 0
    assert "1 broker, transactions as required" in checked.out
    assert remedy in checked.out
    with closing(BulkPublisher(KafkaSettings(servers, properties), app, cursors, 0, b"")) as bulk:
        failure = bulk.open(_BATCH_BYTES)
    assert (failure.verdict, failure.error.code) == (Verdict.STOP, "kafka-tls")
    assert remedy in failure.error.hint

    if remedy == "ssl.ca.location":
        properties, kind = trusting, "BulkPublisher"
    else:
        wanted, kind = "librdkafka", "KafkaPublisher"
    kafka = {"bootstrap_servers": servers, "properties": properties, "publisher": wanted}
    bridge.but_for("kafka", kafka, "fixed").call("check", "--connect")
    assert publish_once.publish(wanted, cursors, "fixed", servers, properties) == [kind, None]


@pytest.mark.parametrize("wanted", ["bulk", "librdkafka"])
def test_check_fences_no_producer(secured_kafka, tmp_path, app, cursors, wanted):
    servers = secured_kafka.address("PLAINTEXT")
    bridge = Shop(tmp_path, app, servers, {}).bridge.but_for("kafka.publisher", wanted, wanted)
    running = BulkPublisher(KafkaSettings(servers, {}), f"{app}--orders--0", cursors, 0, b"0")
    with closing(running):
        assert running.open(_BATCH_BYTES) is None
        bridge.call("check", "--connect")
        assert (running.begin() or running.commit(b"cursor")) is None


@pytest.mark.parametrize("kind", [BulkPublisher, KafkaPublisher])
def test_a_token_endpoint_that_hangs_stops_no_new_client(
    secured_kafka, endpoint, cursors, monkeypatch, kind
):
    monkeypatch.setattr(oauth_tokens, "_REUSE_S", 0.0)
    settings = KafkaSettings(secured_kafka.address("CLEAROAUTH"), secured_kafka.oidc(endpoint.url))
    tokens = oauth_tokens.oidc_tokens(settings.security, settings.bootstrap_servers)
    with closing(kind(settings, cursors, cursors, 0, b"0")) as publisher:
        assert publisher.open(_BATCH_BYTES) is None
        wait_until(lambda: tokens.valid_token, 30, "the process has a token")
        endpoint.responds.clear()
        before = len(endpoint.requests)
        assert publisher.open(_BATCH_BYTES) is None
        assert (publisher.begin() or publisher.commit(b"cursor")) is None
    log = StatePartition(settings, cursors, 0)
    with log.reader() as records:
        assert [record.value for record in records(*log.span())] == [b"cursor"]
    assert len(endpoint.requests) > before


@pytest.fixture
def proxy(secured_kafka):
    with Proxy(secured_kafka.address("CLEAROAUTH").replace("localhost", "127.0.0.1")) as proxy:
        yield proxy


@pytest.mark.parametrize("role", ["leader", "standby"])
@pytest.mark.slow_cases("standby")
def test_an_idle_relay_opens_no_connection_and_requests_no_token(
    secured_kafka, proxy, endpoint, tmp_path, app, role
):
    """Two whole rounds of its periodic checks must pass without either.

    The first rounds belong to the start: a check creates its client when it first has to read.
    """
    shop = Shop(tmp_path, app, secured_kafka.address("PLAINTEXT"), {})
    kafka = {"bootstrap_servers": proxy.address, "properties": secured_kafka.oidc(endpoint.url)}
    port = reserve_port()
    service = {"port": port.number, "check_interval_ms": 1_000}
    watched = shop.bridge.but_for("kafka", kafka, role).but_for("service", service, role)
    # The slowest check runs every five seconds. A standby queries the group twice a second.
    queries = 12 if role == "standby" else 6

    def after_a_round():
        enough = proxy.requests[Api.DESCRIBE_GROUPS] + queries
        wait_until(lambda: proxy.requests[Api.DESCRIBE_GROUPS] >= enough, 90, "a round of checks")
        return {"connections": proxy.accepted, "tokens": len(endpoint.requests)}

    with ExitStack() as stack:
        stack.callback(port.release)
        relay = stack.enter_context(Relay(watched if role == "leader" else shop.bridge))
        shop.await_published()
        if role == "standby":
            relay = stack.enter_context(Relay(watched))
            wait_until(lambda: '"warm"' in relay.printed(), 60, "a warm standby")
        counts = [after_a_round() for _ in range(3)]
        while counts[-1] != counts[-3]:
            assert len(counts) < 5, counts
            counts.append(after_a_round())
        assert all(counts[-1].values())
        relay.check_alive()
