"""The backends of stores without a commit order."""

from functools import partial
from typing import Final

from bridge.config.backends.model import Backend
from bridge.config.backends.rules import server_url_problem, unordered_rules
from bridge.drivers.url_parts import UrlParts

__all__ = ["CASSANDRA", "DYNAMODB", "MONGODB", "S3"]


def _aws_url_problem(url: str, backend: Backend, *, path: str) -> str | None:
    """Check a URL as `server_url_problem` does, and refuse credentials in it."""
    if "@" in url:
        return "contains credentials: they are found as the AWS CLI finds them, never in the URL"
    return server_url_problem(url, backend, path=path)


def _cassandra_url_problem(url: str, backend: Backend) -> str | None:
    problem = server_url_problem(url, backend, path="keyspace", multi_host=True)
    if problem is None and any(UrlParts(url).ports[:-1]):
        return "has a port before the last host: all hosts share one, as in host,host:port"
    return problem


CASSANDRA: Final = Backend(
    name="cassandra",
    title="Cassandra",
    schemes=("cassandra",),
    example_url="cassandra://user@host/keyspace",
    orderings=("watermark",),
    layouts=("bridge", "actor-ts", "akka-cassandra", "pekko-cassandra"),
    side_tables=("metadata_table", "index_table"),
    has_fixed_metadata_table=True,
    extra="cassandra",
    drivers=lambda _: ["cassandra"],
    url_rule=_cassandra_url_problem,
    rules=partial(unordered_rules, path="keyspace", partitioned=True),
)


DYNAMODB: Final = Backend(
    name="dynamodb",
    title="DynamoDB",
    schemes=("dynamodb",),
    example_url="dynamodb://region/table",
    orderings=("watermark",),
    layouts=("bridge", "actor-ts"),
    extra="dynamodb",
    drivers=lambda _: ["boto3"],
    url_rule=partial(_aws_url_problem, path="table"),
    rules=partial(unordered_rules, path="table", table_in_url=True),
)


S3: Final = Backend(
    name="s3",
    title="object storage",
    schemes=("s3",),
    example_url="s3://bucket/prefix",
    orderings=("watermark",),
    extra="s3",
    drivers=lambda _: ["boto3"],
    url_rule=partial(_aws_url_problem, path="prefix"),
    rules=partial(unordered_rules, path="prefix", table_in_url=True),
)


MONGODB: Final = Backend(
    name="mongodb",
    title="MongoDB",
    schemes=("mongodb", "mongodb+srv"),
    example_url="mongodb://user@host/database",
    orderings=("change_stream", "watermark"),
    layouts=("bridge", "actor-ts"),
    side_tables=("metadata_table",),
    extra="mongodb",
    drivers=lambda _: ["pymongo"],
    url_rule=partial(server_url_problem, multi_host=True),
    rules=partial(unordered_rules, path="database"),
)
