"""The journal suite on a real Cassandra."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.contracts.journal_deleting import DeletedBeforeInitContract, RecordedDeletionsContract
from tests.contracts.journal_unordered import UnorderedJournalContract
from tests.journals.cassandra.subject import (
    SUBJECTS,
    ActorTsSubject,
    CassandraSubject,
    PekkoSubject,
)
from tests.services.cassandra import CassandraServer

pytestmark = pytest.mark.timeout(400)  # a node may have to start first, on a busy machine


@pytest.fixture(
    scope="module",
    params=[pytest.param(n, marks=() if n == "bridge" else pytest.mark.slow) for n in SUBJECTS],
)
def first(request: pytest.FixtureRequest, cassandra: CassandraServer) -> Iterator[CassandraSubject]:
    """Create a layout's tables, which takes longer than most tests."""
    url = cassandra.create_keyspace()
    yield SUBJECTS[request.param](cassandra, url)
    cassandra.drop_keyspace(url)


class TestCassandra(UnorderedJournalContract):
    @pytest.fixture
    def subject(self, first: CassandraSubject, cassandra: CassandraServer) -> CassandraSubject:
        return type(first)(cassandra, first.url, again=True)


class TestDeletionsOfPekko(RecordedDeletionsContract):
    @pytest.fixture
    def subject(self, cassandra, cassandra_url, monkeypatch):
        monkeypatch.setattr("bridge.journals.cassandra.store._LISTED", 3)
        with closing(PekkoSubject(cassandra, cassandra_url)) as subject:
            yield subject


class TestDeletionsOfActorTs(DeletedBeforeInitContract):
    @pytest.fixture
    def subject(self, cassandra, cassandra_url):
        with closing(ActorTsSubject(cassandra, cassandra_url)) as subject:
            yield subject
