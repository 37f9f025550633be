"""The journal suite on DynamoDB, emulated by moto."""

import pytest

from bridge.errors import OperatorError
from bridge.journals.dynamodb.stream_index import StreamFeed
from tests.contracts.journal_deleting import RecordedDeletionsContract
from tests.contracts.journal_subject import JournalSubject, Reading
from tests.contracts.journal_unordered import UnorderedJournalContract
from tests.journals.dynamodb.subject import ActorTsSubject, BridgeSubject, UninstalledSubject
from tests.services.dynamodb import DynamodbServer

_OF_WHOLE_PAGES = {
    "test_pages_respect_the_byte_limit_except_for_a_single_row",
    "test_pages_respect_the_row_limit_across_restarts",
    "test_rows_of_a_transaction_arrive_together_in_insertion_order",
}


class DynamodbContract(UnorderedJournalContract):
    """DynamoDB gives a restored table a new identity, so no witness is written to it."""

    @pytest.fixture(autouse=True)
    def _pages_come_from_one_scan(
        self, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """Stream times are whole seconds, so the stream would cut a page at a second's boundary."""
        if request.function.__name__ in _OF_WHOLE_PAGES:
            monkeypatch.setattr(StreamFeed, "_poll", lambda *_: None)

    def test_the_previous_witness_stays_valid_alongside_the_new_one(
        self, subject: JournalSubject
    ) -> None:
        """There is no witness."""
        reading = Reading(subject)
        before = reading.cursor
        reading.renew_witness()
        assert reading.cursor.identity == before.identity
        reading.restart()

    def test_a_restored_backup_is_detected_even_after_new_writes(
        self, subject: JournalSubject
    ) -> None:
        reading = Reading(subject)
        subject.commit(("p", 1))
        reading.poll()
        reading.journal.close()
        subject.save_copy()
        subject.restore_copy()
        subject.commit(("q", 1))
        with pytest.raises(OperatorError, match="recreated or restored"):
            reading.restart()


@pytest.mark.slow
class TestBridge(DynamodbContract):
    @pytest.fixture
    def subject(self, dynamodb: DynamodbServer) -> BridgeSubject:
        return BridgeSubject(dynamodb)


class TestActorTs(DynamodbContract):
    @pytest.fixture
    def subject(self, dynamodb: DynamodbServer) -> ActorTsSubject:
        return ActorTsSubject(dynamodb)


class TestDeletions(RecordedDeletionsContract):
    has_feed = True

    @pytest.fixture
    def subject(self, dynamodb, monkeypatch):
        # moto's stream has no delay and no empty pages.
        monkeypatch.setattr("bridge.journals.dynamodb.stream_shards._EMPTY_POLLS", 2)
        monkeypatch.setattr("bridge.journals.dynamodb.stream_shards._FRESH_MS", 1_500)
        subject = UninstalledSubject(dynamodb, enables_stream=True)
        yield subject
        subject.close()


class TestDeletionsWithoutAStream(RecordedDeletionsContract):
    @pytest.fixture
    def subject(self, dynamodb):
        subject = UninstalledSubject(dynamodb, enables_stream=False)
        yield subject
        subject.close()
