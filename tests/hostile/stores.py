"""Empty journals in non-SQL stores, each on its own server.

To add a store to the hostile run and the benchmarks, write a function and list it in `STORES`.
"""

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from unittest.mock import patch

from tests.journals.cassandra import subject as cassandra
from tests.journals.dynamodb import subject as dynamodb
from tests.journals.mongodb import subject as mongodb
from tests.journals.s3.subject import S3Subject
from tests.journals.unordered import UnorderedSubject
from tests.services import resolve_cassandra
from tests.services.dynamodb import CREDENTIALS, DynamodbServer
from tests.services.mongodb import local_mongodb
from tests.services.s3 import S3Server, local_seaweedfs

__all__ = ["STORES", "Store", "cassandra_store"]


@dataclass(frozen=True)
class Store:
    """One journal.

    Attributes:
        subject: writes to it.
        watermark: keys of that section which the journal needs.
        slow: the server handles only some tens of requests a second, or scans for each of them,
            or each event takes several.
        fed: it has a change stream.
    """

    subject: UnorderedSubject
    url: str
    layout: str
    watermark: Mapping[str, int] = field(default_factory=dict)
    slow: bool = False
    fed: bool = False

    def journal(self, watermark: Mapping[str, int]) -> dict[str, Any]:
        """Its section of a configuration, with these settings of the watermark."""
        knobs = {**self.watermark, **watermark}
        return {"url": self.url, "layout": self.layout, "watermark": knobs}


def cassandra_store(subject: cassandra.CassandraSubject) -> Store:
    """A journal on any node."""
    partitions = {"partition_size": subject.table.partition_size}
    return Store(subject, subject.url, subject.layout, partitions)


@contextmanager
def _cassandra(kind: type[cassandra.CassandraSubject]) -> Iterator[Store]:
    with resolve_cassandra(disposable=True).start() as server:
        yield cassandra_store(kind(server, server.create_keyspace()))


@contextmanager
def _dynamodb(layout: str) -> Iterator[Store]:
    with patch.dict(os.environ, CREDENTIALS), DynamodbServer() as server:
        subject = dynamodb.SUBJECTS[layout](server)
        yield Store(subject, subject.url, layout, slow=True)


@contextmanager
def _mongodb(layout: str, replicas: int) -> Iterator[Store]:
    with local_mongodb(replicas) as server:
        subject = mongodb.SUBJECTS[layout](server, server.new_url())
        yield Store(subject, subject.url, layout, fed=replicas > 0)


@contextmanager
def _s3_on_moto() -> Iterator[Store]:
    with DynamodbServer() as moto:
        yield from _bucket(S3Server(moto.endpoint))


@contextmanager
def _seaweedfs() -> Iterator[Store]:
    with local_seaweedfs() as server:
        yield from _bucket(server)


def _bucket(server: S3Server) -> Iterator[Store]:
    with patch.dict(os.environ, CREDENTIALS), closing(S3Subject(server)) as subject:
        yield Store(subject, subject.url, subject.layout, slow=True)


STORES: Mapping[str, Callable[[], AbstractContextManager[Store]]] = {
    **{f"cassandra-{name}": partial(_cassandra, kind) for name, kind in cassandra.SUBJECTS.items()},
    "dynamodb-bridge": partial(_dynamodb, "bridge"),
    "dynamodb-actor-ts": partial(_dynamodb, "actor-ts"),
    "mongodb-bridge": partial(_mongodb, "bridge", replicas=1),
    "mongodb-actor-ts": partial(_mongodb, "actor-ts", replicas=1),
    "mongodb-alone-actor-ts": partial(_mongodb, "actor-ts", replicas=0),
    "mongodb-alone-bridge": partial(_mongodb, "bridge", replicas=0),
    "s3-moto": _s3_on_moto,
    "s3-seaweedfs": _seaweedfs,
}
