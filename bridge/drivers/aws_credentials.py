"""Detect an outage of a service that hands out AWS credentials: STS, or a metadata endpoint."""

import re
from typing import Final

from botocore import exceptions

__all__ = ["CREDENTIALS_HINT", "is_credentials_outage"]

CREDENTIALS_HINT: Final = "check the service that provides the AWS credentials"

_TRANSIENT_STATUS: Final = (408, 429)
_TRANSIENT_CODES: Final = ("IDPCommunicationError", "Throttling", "ThrottlingException")
"""STS sends these with HTTP 400."""

_STATUS: Final = re.compile(r"non 200 response (\d+)")
"""botocore keeps the status of a container's endpoint only in the message."""

_STILL_EXPIRED: Final = "refreshed credentials are still expired"


def is_credentials_outage(error: Exception, *, worked: bool) -> bool:
    """Return whether botocore's error in obtaining credentials may pass by itself.

    Args:
        worked: this process has had credentials. An instance metadata service that is down looks
            like none being configured, and a failing `credential_process` like a wrong one.
    """
    if isinstance(error, exceptions.ConnectionError | exceptions.HTTPClientError):
        return True
    if isinstance(error, exceptions.ClientError):
        status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
        return (
            _is_transient(status) or error.response.get("Error", {}).get("Code") in _TRANSIENT_CODES
        )
    if isinstance(error, exceptions.CredentialRetrievalError):
        if found := _STATUS.search(str(error)):
            return _is_transient(int(found[1]))
        return worked or error.kwargs.get("provider") == "container-role"
    if isinstance(error, exceptions.NoCredentialsError):
        return worked
    return isinstance(error, RuntimeError) and _STILL_EXPIRED in str(error)


def _is_transient(status: int) -> bool:
    return status >= 500 or status in _TRANSIENT_STATUS
