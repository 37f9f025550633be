"""Translate boto3's errors, for writers and readers of DynamoDB and object storage."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from botocore.client import BaseClient
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    CredentialRetrievalError,
    NoCredentialsError,
    NoRegionError,
    ParamValidationError,
    PartialCredentialsError,
    ProfileNotFound,
    SSLError,
)

from bridge.drivers.aws_credentials import CREDENTIALS_HINT, is_credentials_outage
from bridge.drivers.failures import Refusal, network_error, outage, refused, was_reached
from bridge.errors import BridgeError, ConfigError, SetupError

__all__ = [
    "APPEND_AGAIN",
    "AWS",
    "THROTTLED",
    "ServiceErrors",
    "dynamodb_errors",
    "error_code",
    "require_client",
    "s3_errors",
]

APPEND_AGAIN = "append again with the same expected_sequence_nr; after a conflict load the entity"
"""The hint after an append with an unknown outcome: a conflict may be with the append itself."""

THROTTLED = frozenset(
    [
        "LimitExceededException",
        "ProvisionedThroughputExceededException",
        "RequestLimitExceeded",
        "SlowDown",
        "ThrottlingException",
    ]
)
"""The error codes for throttling."""

AWS = "aws"
"""The `mark_reached` key of all endpoints: a request may also contact a credentials endpoint."""

_REFUSALS: Mapping[str, Refusal] = {
    "IncompleteSignature": "database-login",
    "IncompleteSignatureException": "database-login",
    "InvalidAccessKeyId": "database-login",
    "InvalidSignatureException": "database-login",
    "MissingAuthenticationToken": "database-login",
    "MissingAuthenticationTokenException": "database-login",
    "SignatureDoesNotMatch": "database-login",
    "UnrecognizedClientException": "database-login",
    "AccessDenied": "database-privilege",
    "AccessDeniedException": "database-privilege",
    "AllAccessDisabled": "database-privilege",
    "NoSuchBucket": "database-unknown",
    "ResourceNotFoundException": "database-unknown",
}
_HINTS: Mapping[Refusal, str] = {
    "database-login": "the credentials were rejected: check the access key and its secret",
    "database-privilege": "allow this action in the IAM policy",
}


def error_code(error: ClientError) -> str:
    """Return the service's error code.

    Threaded code must match on this: the classes in `client.exceptions` are created lazily without
    a lock, so the class that is raised may differ from the class that is caught.
    """
    return str(error.response.get("Error", {}).get("Code", ""))


def require_client(target: object, service: str) -> None:
    """Raise `ConfigError` unless `target` is a boto3 client for `service`."""
    if not isinstance(target, BaseClient) or target.meta.service_model.service_name != service:
        raise ConfigError(
            f"append got {type(target).__name__}, not a boto3 client for {service}",
            f'pass boto3.client("{service}")',
        )


@dataclass(frozen=True, slots=True)
class ServiceErrors:
    """A context manager that turns boto3's errors into those of :mod:`bridge.errors`.

    Attributes:
        service: the service's name in messages.
        not_set_up: further error codes that a retry cannot fix.
        set_up: the hint for those errors.
        relief: the hint for throttling.
    """

    service: str
    not_set_up: tuple[str, ...]
    set_up: str
    relief: str

    @contextmanager
    def __call__(self, doing: str, hint: str | None = None) -> Iterator[None]:
        """Translate the errors that a block raises.

        Args:
            doing: the operation, for the message.
            hint: the hint for an append with an unknown outcome. If it is given, every network
                failure counts as an outage, because an earlier attempt may have been stored.
        """
        try:
            yield
        except (BotoCoreError, ClientError) as e:
            raise self._translate(f"{self.service}: {doing}", hint, e) from e
        except RuntimeError as e:
            if not is_credentials_outage(e, worked=True):
                raise
            raise self._translate(f"{self.service}: {doing}", hint, e) from e

    def _translate(self, where: str, hint: str | None, error: Exception) -> BridgeError:
        what = f"{where}: {error}"
        if isinstance(error, CredentialRetrievalError | RuntimeError):
            if is_credentials_outage(error, worked=was_reached(AWS)):
                return outage(what, f"{CREDENTIALS_HINT}; {hint}" if hint else CREDENTIALS_HINT)
            if hint is None:
                return refused("database-login", what, CREDENTIALS_HINT)
        if isinstance(error, NoCredentialsError | PartialCredentialsError | ProfileNotFound):
            ways = "one of the ways that boto3 knows: environment, file or role"
            return refused("database-login", what, f"give credentials in {ways}")
        if isinstance(error, NoRegionError | ParamValidationError):
            return ConfigError(what, "correct the journal's URL")
        if not isinstance(error, ClientError):
            if hint is not None:
                return outage(what, f"check region and endpoint; {hint}")
            return _network_error(error, what)
        code = error_code(error)
        if code in THROTTLED:
            what = f"{where}: still throttled after retries: {error}"
            return outage(what, f"{self.relief}; {hint}" if hint else self.relief)
        if code in _REFUSALS:
            return refused(_REFUSALS[code], what, _HINTS.get(_REFUSALS[code], self.set_up))
        if code in self.not_set_up:
            return SetupError(what, self.set_up, code="journal-unfit")
        return outage(what, hint or "check the status of the service")


def _network_error(error: Exception, what: str) -> BridgeError:
    cause = getattr(error, "kwargs", {}).get("error")
    if isinstance(error, SSLError) and "No such file" in what:
        return refused("database-tls", what, "correct AWS_CA_BUNDLE")
    if cause is not None and str(cause) not in what:
        what = f"{what}: {cause}"
    return network_error(what, reached=was_reached(AWS), hint="check region and endpoint")


dynamodb_errors = ServiceErrors(
    "DynamoDB",
    ("ValidationException",),
    set_up="run `bridge init`, or correct region, table, credentials and permissions",
    relief="raise the table's capacity",
)
s3_errors = ServiceErrors(
    "object storage",
    (
        "AuthorizationHeaderMalformed",
        "InvalidArgument",
        "InvalidBucketName",
        "InvalidObjectState",
        "InvalidRequest",
        "MalformedXML",
        "MethodNotAllowed",
        "NotImplemented",
        "PermanentRedirect",
    ),
    set_up="create the bucket, or correct its name, region, endpoint, credentials and permissions",
    relief="append more events at once",
)
