"""The consumer of projections gets the same security as every other client."""

import asyncio
import re
import ssl
import sys
import tempfile
from contextlib import suppress
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from bridge.errors import ConfigError
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.group_consumer import GroupConsumer, client_options
from tests.services.certificates import Identity


def test_identity_properties_are_translated() -> None:
    options = client_options(
        {
            "security.protocol": "sasl_ssl",
            "sasl.mechanisms": "PLAIN",
            "sasl.username": "me",
            "sasl.password": "secret",
            "compression.type": "lz4",
            "ssl.endpoint.identification.algorithm": "none",
        }
    )
    context = options.pop("ssl_context")
    assert not context.check_hostname
    assert options == {
        "client_id": "bridge",
        "security_protocol": "SASL_SSL",
        "sasl_mechanism": "PLAIN",
        "sasl_plain_username": "me",
        "sasl_plain_password": "secret",
    }


@pytest.mark.parametrize(
    "properties",
    [
        {"sasl.oauthbearer.config": "principal=x"},
        {"security.protocol": "ssl", "ssl.ca.location": "/nowhere/ca.pem"},
    ],
)
def test_unsupported_properties_are_rejected(properties: dict[str, str]) -> None:
    with pytest.raises(ConfigError):
        GroupConsumer(KafkaSettings("localhost:9092", properties), "group")


def test_no_private_key_is_written_in_clear_text(tmp_path, monkeypatch):
    client, written = Identity("client"), []
    load = ssl.SSLContext.load_cert_chain

    def spy(context, path, **arguments):
        written.append(Path(path).read_text())
        load(context, path, **arguments)

    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", spy)
    both = client.key_pem() + client.certificate_pem
    client_options({"security.protocol": "SSL", "ssl.certificate.pem": both, "ssl.key.pem": both})
    assert re.findall("BEGIN ([A-Z ]+)", *written) == ["ENCRYPTED PRIVATE KEY", "CERTIFICATE"]
    assert list(tmp_path.iterdir()) == []


def test_a_wrong_keystore_password_is_named(tmp_path):
    (tmp_path / "client.p12").write_bytes(Identity("client").keystore("right"))
    keystore = {"ssl.keystore.location": str(tmp_path / "client.p12"), "ssl.keystore.password": "x"}
    with pytest.raises(ConfigError, match=r"ssl\.keystore\.\* cannot be used"):
        client_options({"security.protocol": "SSL", **keystore})


def test_msk_without_its_extra_names_the_extra(monkeypatch):
    monkeypatch.setitem(sys.modules, "aws_msk_iam_sasl_signer", None)
    properties = {"security.protocol": "SASL_SSL", "sasl.mechanism": "AWS_MSK_IAM"}
    settings = KafkaSettings("b-1.shop.c2.kafka.eu-north-1.amazonaws.com:9098", properties)
    with pytest.raises(ConfigError, match=r"journal-bridge\[msk\]"):
        settings.client()["oauth_cb"]()


def _started_with(background):
    consumer = GroupConsumer(KafkaSettings("localhost:9092", {}), "group")
    consumer._consumer = AsyncMock()
    consumer._tasks = [asyncio.create_task(background)]
    return consumer


def test_a_stop_ends_a_check_that_has_missed_its_cancellation():
    async def deaf_once():
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await asyncio.Event().wait()

    async def play():
        consumer = _started_with(deaf_once())
        await asyncio.sleep(0)
        await asyncio.wait_for(consumer.stop(), 30)
        consumer._consumer.stop.assert_awaited_once()

    asyncio.run(play())


def test_a_stop_that_is_cancelled_still_closes_the_client():
    async def play():
        consumer = _started_with(asyncio.Event().wait())
        stopping = asyncio.create_task(consumer.stop())
        await asyncio.sleep(0)
        stopping.cancel()
        await asyncio.wait([stopping])
        assert stopping.cancelled()
        consumer._consumer.stop.assert_awaited_once()

    asyncio.run(play())
