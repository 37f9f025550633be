"""The journal suite on a real Cassandra."""

from collections.abc import Iterator

import pytest

from tests.contracts.journal_unordered import UnorderedJournalContract
from tests.journals.cassandra.subject import SUBJECTS, CassandraSubject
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
