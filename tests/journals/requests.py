"""Record, modify and reject the requests of all boto3 clients."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError

__all__ = ["Send", "intercepted", "recorded", "refused"]

Send = Callable[..., Any]
"""Sends a request with the given parameters, and returns the response."""


@contextmanager
def intercepted(operation: str, instead: Callable[[Send, dict[str, Any]], Any]) -> Iterator[None]:
    """Let `instead` deal with each request of one kind."""
    call = BaseClient._make_api_call

    def intercepting(client: Any, name: str, request: dict[str, Any]) -> Any:
        if name != operation:
            return call(client, name, request)
        return instead(lambda **changed: call(client, name, changed), request)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BaseClient, "_make_api_call", intercepting)
        yield


@contextmanager
def recorded(operation: str) -> Iterator[list[dict[str, Any]]]:
    """Yield a list that collects the requests of one operation."""
    requests = []

    def record(send: Send, request: dict[str, Any]) -> Any:
        requests.append(request)
        return send(**request)

    with intercepted(operation, record):
        yield requests


@contextmanager
def refused(operation: str, code: str, key_has: str = "") -> Iterator[None]:
    """Fail the requests of one operation, optionally only for keys that contain `key_has`."""

    def refuse(send: Send, request: dict[str, Any]) -> Any:
        if key_has in str(request.get("Key")):
            raise ClientError({"Error": {"Code": code}}, operation)
        return send(**request)

    with intercepted(operation, refuse):
        yield
