"""Behaviour specific to Akka and Pekko journals."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace

import pytest

from bridge.errors import SetupError
from tests.contracts.journal_subject import Reading, keys
from tests.journals.cassandra.subject import PekkoSubject
from tests.logs.capture import capture_logs
from tests.services.cassandra import CassandraServer
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(400)  # a node may have to start first, on a busy machine


@pytest.fixture
def journal(cassandra: CassandraServer, cassandra_url: str) -> Iterator[PekkoSubject]:
    with closing(PekkoSubject(cassandra, cassandra_url)) as subject:
        yield subject


def test_events_that_the_application_has_deleted_are_not_waited_for(journal: PekkoSubject) -> None:
    journal.commit(("compacted", 8), ("holed", 8))
    journal.insert("metadata", persistence_id="compacted", deleted_to=7)
    assert keys(wait_until(Reading(journal).poll, 60, "an event")) == [("compacted", 8)]


def test_the_earlier_of_two_events_with_one_number_wins_and_is_reported(
    journal: PekkoSubject,
) -> None:
    journal.write(("p", 1, b"first", (), 1))
    journal.write(("p", 1, b"second", (), 2))
    with capture_logs() as logs:
        assert [row.payload for row in Reading(journal).poll()] == [b"first"]
    assert "number_used_twice" in [line["event"] for line in logs]


def test_a_different_partition_size_stops_the_relay(journal: PekkoSubject) -> None:
    journal.commit(("p", 10))
    journal.table = replace(journal.table, partition_size=500_000)
    with pytest.raises(SetupError, match="partition_size"):
        Reading(journal).poll()
