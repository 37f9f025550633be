"""The URL of a DynamoDB table, and clients for it."""

from dataclasses import dataclass
from functools import cached_property
from typing import Any

from bridge.drivers.url_parts import UrlParts
from bridge.journals.aws.clients import StoreClock, make_client, url_options
from bridge.writer.aws_errors import dynamodb_errors

__all__ = ["Clients", "DynamodbUrl"]


@dataclass(frozen=True, slots=True)
class DynamodbUrl:
    """A parsed ``dynamodb://region/table?endpoint=https://…``; `endpoint` is optional."""

    region: str
    table: str
    endpoint: str | None

    @classmethod
    def of(cls, url: str) -> DynamodbUrl:
        """Parse a URL; raise `ConfigError` for an unknown option or for credentials."""
        parts, endpoint = UrlParts(url), url_options(url, "endpoint").get("endpoint")
        return cls(parts.hosts[0], parts.name, endpoint)


class Clients:
    """Creates clients for a URL on first use, with boto3's usual credential chain."""

    def __init__(self, url: str) -> None:
        self.address = DynamodbUrl.of(url)
        self.clock = StoreClock()

    @cached_property
    def tables(self) -> Any:
        """A client for items and tables."""
        return self._client("dynamodb")

    @cached_property
    def streams(self) -> Any:
        """A client for the streams of tables."""
        return self._client("dynamodbstreams")

    def close(self) -> None:
        """Close the connections; a client that is used again reconnects."""
        for name in ("tables", "streams"):
            if name in vars(self):
                getattr(self, name).close()

    def _client(self, service: str) -> Any:
        with dynamodb_errors("connecting"):
            return make_client(service, self.address.region, self.address.endpoint, self.clock)
