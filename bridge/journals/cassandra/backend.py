"""The Cassandra backend: its URLs, layouts and configuration rules."""

from functools import partial
from typing import Final

from bridge.config import Journal
from bridge.journals.ports.backend import Backend, Factories
from bridge.journals.shared.config_rules import (
    ports_of,
    server_url_problem,
    unordered_rules,
)

__all__ = ["BACKEND"]


def _url_problem(url: str, backend: Backend) -> str | None:
    if any((ports_of(url) or [])[:-1]):
        return "has a port before the last host: all hosts share one, as in host,host:port"
    return server_url_problem(url, backend, path="keyspace", multi_host=True)


def _factories(_: Journal) -> Factories:
    from bridge.journals.cassandra import factory  # noqa: PLC0415 - loads the driver

    return factory.FACTORIES


BACKEND: Final = Backend(
    name="cassandra",
    title="Cassandra",
    schemes=("cassandra",),
    example_url="cassandra://user@host/keyspace",
    orderings=("watermark",),
    layouts=("bridge", "actor-ts", "akka-cassandra", "pekko-cassandra"),
    side_tables=("metadata_table", "index_table"),
    extra="cassandra",
    drivers=lambda _: ["cassandra"],
    url_rule=_url_problem,
    rules=partial(unordered_rules, path="keyspace", partitioned=True),
    factories=_factories,
)
