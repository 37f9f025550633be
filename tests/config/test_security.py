"""Kafka security settings that contradict each other are refused; weak ones are warned about."""

import json

import pytest

from bridge.config import load_config
from bridge.errors import ConfigError
from bridge.ops.check.configuration import check_configuration

CA = {"ssl.ca.location": "/etc/kafka/ca.crt"}
LOGIN = {"sasl.mechanism": "PLAIN", "sasl.username": "shop", "sasl.password": "s3cr3t"}
TLS = {"security.protocol": "SSL"}
SASL = {"security.protocol": "sasl_ssl"}
OAUTH = {**SASL, "sasl.mechanism": "OAUTHBEARER"}


@pytest.fixture
def load(tmp_path):
    def load(properties, servers="kafka:9093"):
        kafka = {"bootstrap_servers": servers, "properties": properties}
        journals = {"orders": {"url": "postgresql://bridge@localhost/shop", "layout": "bridge"}}
        path = tmp_path / "bridge.yaml"
        path.write_text(json.dumps({"app": "shop", "kafka": kafka, "journals": journals}))
        return load_config(path, {})

    return load


@pytest.mark.parametrize(
    ("properties", "problem"),
    [
        (CA, r"PLAINTEXT \(the default\) ignores ssl.ca.location.*set it to SSL,"),
        (LOGIN, "ignores sasl.mechanism, sasl.username, sasl.password.*set it to SASL_SSL"),
        ({"security.protocol": "SASL_PLAINTEXT", **CA, **LOGIN}, "would not be encrypted"),
        ({**TLS, **CA, **LOGIN}, "password, so the connection would have no SASL login"),
        ({**SASL, "sasl.username": "shop"}, "sasl.mechanism.*is required"),
        ({**SASL, **LOGIN, "sasl.mechanism": "scram-sha-512"}, "did you mean SCRAM-SHA-512"),
        ({**SASL, **LOGIN, "sasl.mechanisms": "SCRAM-SHA-256"}, "another name for"),
        ({**SASL, **LOGIN, "sasl.password": ""}, "sasl.password.*is required"),
        ({**SASL, **LOGIN, "sasl.mechanism": "AWS_MSK_IAM"}, "sasl.password.*is ignored"),
        ({**SASL, **LOGIN, "sasl.oauthbearer.scope": "kafka"}, "scope.*is ignored"),
        ({**OAUTH, "sasl.oauthbearer.client.id": "shop"}, "method.*must be oidc"),
        ({"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "AWS_MSK_IAM"}, "be SASL_SSL"),
        ({**TLS, "ssl.certificate.location": "c"}, "needs its private key"),
        ({**TLS, "ssl.key.pem": "s3cr3t"}, "needs its certificate"),
        ({**TLS, "ssl.keystore.location": "k", "ssl.certificate.pem": "c"}, "conflicts with"),
    ],
)
def test_contradictions_are_refused(load, properties, problem):
    with pytest.raises(ConfigError, match=problem) as refusal:
        load(properties)
    assert "s3cr3t" not in str(refusal.value)


def test_a_broker_list_must_name_the_protocol_in_use(load):
    with pytest.raises(ConfigError, match=r"names protocol SSL, but security\.protocol is PLAIN"):
        load({}, "SSL://kafka:9093")
    assert load(TLS, "ssl://kafka:9093").kafka.properties == TLS


@pytest.mark.parametrize(
    ("properties", "protocol", "warning"),
    [
        ({}, "PLAINTEXT: not encrypted, no login", None),
        ({**SASL, **CA, **LOGIN}, "SASL_SSL: TLS, PLAIN login", None),
        ({**TLS, "ssl.keystore.location": "k"}, "SSL: TLS, client certificate", None),
        ({**TLS, "enable.ssl.certificate.verification": "false"}, "SSL", "any server can pose"),
        ({**TLS, "ssl.endpoint.identification.algorithm": "none"}, "SSL", "from the same CA"),
        ({"security.protocol": "SASL_PLAINTEXT", **LOGIN}, "SASL_PLAINTEXT", "unencrypted"),
    ],
)
def test_check_names_the_protocol_and_its_weakness(load, properties, protocol, warning):
    checks = list(check_configuration(load(properties), []))
    assert any(check.what.startswith(f"Kafka protocol {protocol}") for check in checks)
    warnings = [check.what for check in checks if check.level == "warning"]
    assert [warning in what for what in warnings] == ([True] if warning else [])
