"""What boto3's errors mean, for those who write to DynamoDB or object storage and who read."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from botocore.client import BaseClient
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    NoCredentialsError,
    NoRegionError,
    ParamValidationError,
    PartialCredentialsError,
    ProfileNotFound,
    SSLError,
)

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
"""What to do about an append without an answer: the conflict may be with it, or with a rival."""

THROTTLED = frozenset(
    [
        "LimitExceededException",
        "ProvisionedThroughputExceededException",
        "RequestLimitExceeded",
        "SlowDown",
        "ThrottlingException",
    ]
)
"""Codes of errors that ask for fewer requests."""

AWS = "aws"
"""Stands for all endpoints in `mark_reached`: a request may also involve those for credentials."""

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
    """What the service calls an error.

    Threads must go by this: the classes in `client.exceptions` are made at first use, without a
    lock, so the one that is raised may not be the one that is caught.
    """
    return str(error.response.get("Error", {}).get("Code", ""))


def require_client(target: object, service: str) -> None:
    """Raise `ConfigError` unless what `append` got is boto3's client of a service."""
    if not isinstance(target, BaseClient) or target.meta.service_model.service_name != service:
        raise ConfigError(
            f"append got {type(target).__name__}, which is no client of boto3 for {service}",
            f'pass boto3.client("{service}")',
        )


@dataclass(frozen=True, slots=True)
class ServiceErrors:
    """Turns boto3's errors into those of :mod:`bridge.errors`.

    Attributes:
        service: as errors name it.
        not_set_up: codes of other errors that no further try will cure.
        set_up: what to do about those.
        relief: what to do about throttling.
    """

    service: str
    not_set_up: tuple[str, ...]
    set_up: str
    relief: str

    @contextmanager
    def __call__(self, doing: str, hint: str | None = None) -> Iterator[None]:
        """Translate what a block raises.

        Args:
            doing: says what failed.
            hint: what an application does after an append with an unknown outcome. With it, every
                network failure is an outage: an earlier attempt may have been stored.
        """
        try:
            yield
        except (BotoCoreError, ClientError) as e:
            raise self._meaning(f"{self.service}: {doing}", hint, e) from e

    def _meaning(self, where: str, hint: str | None, error: Exception) -> BridgeError:
        what = f"{where}: {error}"
        if isinstance(error, NoCredentialsError | PartialCredentialsError | ProfileNotFound):
            ways = "one of the ways that boto3 knows: environment, file or role"
            return refused("database-login", what, f"give credentials in {ways}")
        if isinstance(error, NoRegionError | ParamValidationError):
            return ConfigError(what, "correct the journal's address")
        if not isinstance(error, ClientError):
            if hint is not None:
                return outage(what, f"check region and endpoint; {hint}")
            return _network_error(error, what)
        code = error_code(error)
        if code in THROTTLED:
            what = f"{where}: throttled again and again: {error}"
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
    set_up="run `bridge init`, or correct region, table, credentials and rights",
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
    set_up="make the bucket, or correct its name, region, endpoint, credentials and rights",
    relief="append more events at once",
)
