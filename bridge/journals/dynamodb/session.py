"""The address of a table in DynamoDB, and clients for it."""

from dataclasses import dataclass
from functools import cached_property
from typing import Any
from urllib.parse import urlsplit

from bridge.journals.aws.session import StoreClock, make_client, url_options
from bridge.writer.aws_errors import dynamodb_errors

__all__ = ["Clients", "DynamodbUrl"]


@dataclass(frozen=True, slots=True)
class DynamodbUrl:
    """What a url says: ``dynamodb://region/table?endpoint=https://…``.

    Attributes:
        endpoint: another address than that of the region; None: the region's.
    """

    region: str
    table: str
    endpoint: str | None

    @classmethod
    def of(cls, url: str) -> "DynamodbUrl":
        """Read a url.

        Raises:
            ConfigError: it has an unknown option, or credentials.
        """
        parts, endpoint = urlsplit(url), url_options(url, "endpoint").get("endpoint")
        return cls(parts.netloc, parts.path.strip("/"), endpoint)


class Clients:
    """Makes clients for the address; credentials are found as boto3 finds them."""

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
        """End connections; clients that are used again make new ones."""
        for name in ("tables", "streams"):
            if name in vars(self):
                getattr(self, name).close()

    def _client(self, service: str) -> Any:
        with dynamodb_errors("connecting"):
            return make_client(service, self.address.region, self.address.endpoint, self.clock)
