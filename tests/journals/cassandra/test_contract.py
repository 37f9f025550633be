"""The journal suite on a real Cassandra."""

from collections.abc import Iterator
from contextlib import closing
from time import time
from types import SimpleNamespace

import pytest

from tests.contracts.journal_deleting import (
    DeletedBeforeInitContract,
    RecordedDeletionsContract,
    published_without_loss,
)
from tests.contracts.journal_subject import APP, NAME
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

    def test_notes_in_one_partition_are_read_as_they_are(self, subject):
        subject.init_again()
        subject.commit(("p", 4))
        insert = "INSERT INTO {}.bridge_state (app, journal, key, value) VALUES (%s, %s, %s, %s)"
        for key, value in (("", "0"), ("p", "3")):
            subject.run(insert, APP, f"{NAME}/deleted", key, value)
        assert published_without_loss(subject) == [("p", 4)]

    def test_init_waits_to_tell_a_recent_deletion_from_an_append(self, subject, monkeypatch):
        subject.commit(("wiped", 1), ("wiped", 2))
        subject.compact("wiped", 2)
        subject._raise_to("metadata", "max_sequence_nr", "slow", 1)
        touch = "UPDATE {}.metadata SET updated_at = %s WHERE persistence_id IN ('wiped', 'slow')"
        subject.run(touch, int(time() * 1_000))
        clock = SimpleNamespace(sleep=lambda _: subject.commit(("slow", 1)))
        monkeypatch.setattr("bridge.journals.cassandra.deletions.time", clock)
        subject.init_again()
        subject.commit(("wiped", 3))
        assert sorted(published_without_loss(subject)) == [("slow", 1), ("wiped", 3)]
