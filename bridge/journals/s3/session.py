"""A client for a journal in object storage."""

from concurrent.futures import ThreadPoolExecutor

from bridge.drivers.url_parts import UrlParts
from bridge.journals.aws.clients import AT_ONCE, StoreClock, make_client, url_options
from bridge.writer.aws_errors import s3_errors
from bridge.writer.s3.objects import JournalObjects

__all__ = ["S3Session"]


class S3Session:
    """A client for one journal; nothing is sent before it is used.

    Args:
        url: ``s3://bucket/prefix?region=…&endpoint=https://…``; credentials and absent options come
            from boto3's usual sources.

    Attributes:
        threads: runs concurrent requests.

    Raises:
        ConfigError: the URL is invalid.
    """

    def __init__(self, url: str) -> None:
        parts, options = UrlParts(url), url_options(url, "endpoint", "region")
        self.clock = StoreClock()
        with s3_errors("connecting"):
            client = make_client("s3", options.get("region"), options.get("endpoint"), self.clock)
        self.objects = JournalObjects(client, parts.hosts[0], parts.name)
        self.threads = ThreadPoolExecutor(AT_ONCE, "s3")

    def close(self) -> None:
        """Stop the threads, and close the connections."""
        self.threads.shutdown(cancel_futures=True)
        self.objects.client.close()
