"""The journal suite on DynamoDB as moto plays it."""

import pytest

from bridge.errors import OperatorError
from bridge.journals.dynamodb.stream_index import StreamFeed
from tests.contracts.journal_subject import JournalSubject, Reading
from tests.contracts.journal_unordered import UnorderedJournalContract
from tests.journals.dynamodb.subject import ActorTsSubject, BridgeSubject
from tests.services.dynamodb import DynamodbServer

_OF_WHOLE_PAGES = {
    "test_pages_keep_to_their_bytes_but_a_single_row_may_exceed_them",
    "test_pages_keep_to_their_rows_and_a_restart_between_them_changes_nothing",
    "test_rows_of_a_transaction_come_together_in_the_order_of_their_insertion",
}


class DynamodbContract(UnorderedJournalContract):
    """A restored table is another one for DynamoDB itself: nothing is written into it."""

    @pytest.fixture(autouse=True)
    def _pages_come_from_one_look(
        self, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """The stream tells by whole seconds: it would cut a page where one of them ends."""
        if request.function.__name__ in _OF_WHOLE_PAGES:
            monkeypatch.setattr(StreamFeed, "_hear", lambda *_: None)

    def test_the_cursor_of_the_last_witness_stays_valid_beside_the_fresh_one(
        self, subject: JournalSubject
    ) -> None:
        """There is no witness."""
        reading = Reading(subject)
        before = reading.cursor
        reading.renew_witness()
        assert reading.cursor.identity == before.identity
        reading.restart()

    def test_a_restored_old_copy_is_detected_though_it_was_written_to_since(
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
