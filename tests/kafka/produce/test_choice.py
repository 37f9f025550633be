"""Which publisher `kafka.publisher` and the properties select."""

import pytest

from bridge.errors import ConfigError
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce import choice
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.kafka.produce.publisher import KafkaPublisher
from tests.logs.capture import capture_logs

_SCRAM = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanisms": "SCRAM-SHA-512",
    "sasl.username": "relay",
    "sasl.password": "secret",
}


def _chosen(wanted, properties):
    choice._chosen.cache_clear()
    with capture_logs() as logs:
        found = {choice.chosen_publisher(wanted, KafkaSettings("a:1", properties)) for _ in "12"}
    [line] = logs
    return found.pop(), line["publisher"], line.get("why")


@pytest.mark.parametrize("wanted", ["auto", "bulk"])
@pytest.mark.parametrize(
    "properties",
    [{}, _SCRAM, {"compression.type": "zstd", "client.id": "a", "fetch.min.bytes": "9"}],
)
def test_bulk_is_chosen_and_logged_once(wanted, properties):
    assert _chosen(wanted, properties) == (BulkPublisher, "bulk", None)


@pytest.mark.parametrize(
    "name", ["compression.level", "debug", "ssl.engine.id", "socket.timeout.ms"]
)
def test_a_property_that_bulk_would_ignore_needs_librdkafka(name):
    why = f"only librdkafka supports {name}"
    assert _chosen("auto", {name: "1"}) == (KafkaPublisher, "librdkafka", why)
    with pytest.raises(ConfigError, match=f"kafka.publisher is bulk, but {why}"):
        _chosen("bulk", {name: "1"})


def test_librdkafka_can_be_selected():
    assert _chosen("librdkafka", {})[0] is KafkaPublisher


@pytest.mark.parametrize(
    "name",
    [
        "log_level",
        "metadata.max.age.ms",
        "queue.buffering.max.kbytes",
        "queue.buffering.max.messages",
        "ssl.providers",
    ],
)
def test_bulk_ignores_some_properties_only_on_request(name):
    why = f"only librdkafka supports {name}"
    assert _chosen("auto", {name: "1"}) == (KafkaPublisher, "librdkafka", why)
    assert _chosen("bulk", {name: "1"})[0] is BulkPublisher


def test_bulk_logs_in_with_kerberos_only_on_request_and_with_its_package(monkeypatch):
    kerberos = {"security.protocol": "SASL_PLAINTEXT", "sasl.kerberos.service.name": "kafka"}
    monkeypatch.setattr(choice, "find_spec", lambda _: True)
    assert _chosen("auto", kerberos)[0] is KafkaPublisher
    assert _chosen("auto", {"security.protocol": "SASL_PLAINTEXT"})[0] is KafkaPublisher
    assert _chosen("bulk", kerberos)[0] is BulkPublisher
    monkeypatch.setattr(choice, "find_spec", lambda _: None)
    with pytest.raises(ConfigError, match="gssapi"):
        _chosen("bulk", kerberos)


def test_no_file_changes_the_choice_and_the_error_names_the_other_publisher(tmp_path):
    properties = {"security.protocol": "SSL", "ssl.ca.location": str(tmp_path / "ca.pem")}
    assert _chosen("auto", properties)[0] is BulkPublisher
    with pytest.raises(ConfigError, match=r"ssl\.ca\.\* cannot be used") as raised:
        BulkPublisher(KafkaSettings("127.0.0.1:1", properties), "id", "", 0, b"").warm(1)
    assert "`kafka.publisher: librdkafka`" in raised.value.hint
