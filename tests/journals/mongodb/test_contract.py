"""The journal suite on MongoDB, with and without change streams."""

from collections.abc import Iterator

import pytest

from bridge.errors import SetupError
from tests.contracts.journal_deleting import RecordedDeletionsContract, published_without_loss
from tests.contracts.journal_unordered import ChangeFeedJournalContract, UnorderedJournalContract
from tests.journals.mongodb.subject import SUBJECTS, ActorTsSubject, MongodbSubject
from tests.services.mongodb import MongodbServer, local_mongodb

pytestmark = pytest.mark.timeout(1_000)  # the server may have to be installed first


class TestReplicaSet(ChangeFeedJournalContract):
    @pytest.fixture(params=["bridge", pytest.param("actor-ts", marks=pytest.mark.slow)])
    def subject(
        self, request: pytest.FixtureRequest, mongodb: MongodbServer, mongodb_url: str
    ) -> MongodbSubject:
        return SUBJECTS[request.param](mongodb, mongodb_url)


@pytest.fixture(scope="module")
def standalone_mongodb() -> Iterator[MongodbServer]:
    with local_mongodb(replicas=0) as started:
        yield started


class TestWithoutChangeStreams(UnorderedJournalContract):
    @pytest.fixture(params=["actor-ts", pytest.param("bridge", marks=pytest.mark.slow)])
    def subject(
        self, request: pytest.FixtureRequest, standalone_mongodb: MongodbServer
    ) -> Iterator[MongodbSubject]:
        with standalone_mongodb.scratch_url() as url:
            yield SUBJECTS[request.param](standalone_mongodb, url)

    def test_requesting_a_change_stream_is_refused(self, subject: MongodbSubject) -> None:
        subject.ordering = "change_stream"
        with pytest.raises(SetupError, match="no change streams"):
            subject.journal().attach(None)


class TestDeletionsWithChangeStreams(RecordedDeletionsContract):
    has_feed = True

    @pytest.fixture
    def subject(self, journal):
        return journal

    def test_the_stream_keeps_what_is_deleted_between_init_and_the_first_relay(self, subject):
        subject.init_again()
        subject.commit(("p", 1), ("p", 2), ("p", 3), ("q", 1))
        subject.compact("p", 2)
        subject.compact("q", 1)
        subject.installer().install(None)  # as each upgrade does
        assert sorted(published_without_loss(subject)) == [("p", 1), ("p", 2), ("p", 3), ("q", 1)]


class TestDeletionsWithoutChangeStreams(RecordedDeletionsContract):
    @pytest.fixture
    def subject(self, standalone_mongodb):
        with standalone_mongodb.scratch_url() as url:
            subject = ActorTsSubject(standalone_mongodb, url)
            yield subject
            subject.close()
