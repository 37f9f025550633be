"""An outage of a credentials service is an outage; only a rejection is a wrong login."""

import time

import boto3
import pytest

from bridge.errors import BridgeError, SetupError, UnavailableError
from bridge.kafka.client import oauth_tokens
from bridge.kafka.client.oauth_tokens import Token, TokenSource, msk_tokens, oidc_tokens
from bridge.kafka.client.settings import KafkaSettings
from bridge.writer.aws_errors import dynamodb_errors, s3_errors
from tests.services.credentials import credentials_service


@pytest.fixture
def service(monkeypatch):
    monkeypatch.setattr(oauth_tokens, "_REUSE_S", 0.0)
    oauth_tokens._regional_msk_tokens.cache_clear()
    with credentials_service(monkeypatch) as server:
        yield server
    oauth_tokens._regional_msk_tokens.cache_clear()


def sign_for_msk():
    msk_tokens("127.0.0.1:1")()


def read_a_table():
    with dynamodb_errors("reading"):
        boto3.Session().client("dynamodb", "eu-west-1").describe_table(TableName="events")


def read_a_bucket():
    with s3_errors("reading"):
        boto3.Session().client("s3", "eu-west-1").head_bucket(Bucket="events")


USES = pytest.mark.parametrize("use", [sign_for_msk, read_a_table, read_a_bucket])


def kind_of_error(use):
    with pytest.raises(BridgeError) as raised:
        use()
    return type(raised.value)


@USES
@pytest.mark.parametrize(
    ("status", "kind"),
    [(503, UnavailableError), (429, UnavailableError), (200, UnavailableError), (403, SetupError)],
)
def test_the_endpoint_of_a_container(service, use, status, kind):
    service.failure = status, "no credentials here"
    assert kind_of_error(use) is kind


@USES
@pytest.mark.parametrize(
    ("status", "code", "kind"),
    [
        (503, "ServiceUnavailable", UnavailableError),
        (400, "Throttling", UnavailableError),
        (400, "IDPCommunicationError", UnavailableError),
        (403, "AccessDenied", SetupError),
    ],
)
def test_sts(service, monkeypatch, tmp_path, use, status, code, kind):
    (tmp_path / "token").write_text("a web identity")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/relay")
    service.failure = status, f"<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>"
    assert kind_of_error(use) is kind


def test_credentials_that_vanish_are_an_outage(service, monkeypatch):
    """The SDK reports an instance metadata service that is down as no credentials at all."""
    monkeypatch.setattr(
        "aws_msk_iam_sasl_signer.MSKAuthTokenProvider.DEFAULT_TOKEN_EXPIRY_SECONDS", 1
    )
    monkeypatch.delenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")
    assert kind_of_error(sign_for_msk) is SetupError
    with monkeypatch.context() as briefly:
        briefly.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", service.url)
        sign_for_msk()
    assert kind_of_error(sign_for_msk) is UnavailableError


@pytest.mark.parametrize(
    ("status", "at_the_start", "later"),
    [
        (503, UnavailableError, UnavailableError),
        (404, SetupError, UnavailableError),
        (200, SetupError, UnavailableError),
        (401, SetupError, SetupError),
    ],
)
def test_an_oidc_endpoint(service, status, at_the_start, later):
    oidc = {
        "method": "oidc",
        "token.endpoint.url": service.url,
        "client.id": "a",
        "client.secret": "b",
    }
    properties = {f"sasl.oauthbearer.{name}": value for name, value in oidc.items()}
    properties |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
    tokens = oidc_tokens(KafkaSettings("127.0.0.1:1", properties).security, "never reached")
    service.failure = failure = status, "<h1>Down for maintenance</h1>"
    assert kind_of_error(tokens) is at_the_start
    service.failure = None
    assert tokens().value == "testing"
    service.failure = failure
    assert kind_of_error(tokens) is later


@pytest.mark.usefixtures("service")
def test_a_valid_token_outlasts_an_outage():
    def fetch(worked):
        if worked:
            raise UnavailableError("down", code="kafka-unavailable")
        return Token("first", time.time() + 900)

    tokens = TokenSource(fetch)
    assert [tokens().value, tokens().value] == ["first", "first"]
