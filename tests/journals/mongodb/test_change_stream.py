"""Change streams on a real replica set: transactions, lost resume tokens, primary step-downs."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from pymongo import MongoClient, WriteConcern

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.positions import WatermarkPosition
from bridge.core.watermark.requests import FeedLost
from bridge.errors import OperatorError, UnavailableError
from bridge.writer import Event
from bridge.writer.mongodb import append
from tests.contracts.journal_subject import WIDE, Reading, keys
from tests.journals.mongodb.subject import ActorTsSubject, BridgeSubject, MongodbSubject
from tests.logs.capture import capture_logs
from tests.services.mongodb import MongodbServer, local_mongodb
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(1_800)  # the server may have to be installed first

_LIMIT_S = 240


def _position(reading: Reading) -> WatermarkPosition:
    position = reading.cursor.position
    assert isinstance(position, WatermarkPosition)
    return position


def _following(journal: MongodbSubject) -> Reading:
    reading = Reading(journal)
    assert reading.poll() == []
    assert _position(reading).ordering == "change_stream"
    return reading


def _recovers(journal: MongodbSubject, reading: Reading, why: str) -> None:
    """Assert that event 1 of `p` is found despite a lost resume token, that the loss is reported,
    and that the stream is followed again.
    """
    with capture_logs() as logs:
        assert keys(reading.poll()) == [("p", 1)]
    [said] = [line for line in logs if line["event"] == "change_stream_lost"]
    assert (said["log_level"], why in said["why"]) == ("error", True), said
    journal.commit(("p", 2))
    assert keys(reading.poll()) == [("p", 2)]
    tally = _position(reading).tally
    assert (tally.feeds_lost, tally.found[FoundBy.FEED]) == (1, 1)


def test_transactions_arrive_in_commit_order_and_an_open_one_delays_no_other(
    mongodb: MongodbServer, mongodb_url: str
) -> None:
    with (
        closing(BridgeSubject(mongodb, mongodb_url)) as journal,
        mongodb.client.start_session() as slow,
        mongodb.client.start_session() as aborted,
    ):
        reading, events = _following(journal), [Event(type="Counted", payload={})]
        slow.start_transaction()
        aborted.start_transaction()
        for pid, session in (("z", slow), ("gone", aborted), ("a", slow), ("fast", None)):
            append(journal.database, pid, events, expected_sequence_nr=0, session=session)
        assert keys(reading.poll()) == [("fast", 1)]
        journal.commit(("fast", 2))
        aborted.abort_transaction()
        slow.commit_transaction()
        assert keys(reading.poll()) == [("fast", 2), ("z", 1), ("a", 1)]


def test_an_event_that_is_deleted_at_once_is_published(journal: ActorTsSubject) -> None:
    reading = _following(journal)
    journal.commit(("p", 1), ("p", 2))
    journal.database["events"].delete_one({"sequenceNr": 1})
    assert keys(reading.poll()) == [("p", 1), ("p", 2)]


def test_the_token_of_an_idle_journal_moves_with_the_oplog(journal: ActorTsSubject) -> None:
    reading = _following(journal)
    before = _position(reading).feed
    journal.database["other"].insert_many([{}, {}])
    assert reading.poll() == []
    assert _position(reading).feed > before


def test_the_reader_recovers_from_an_invalidated_stream(journal: ActorTsSubject) -> None:
    reading = _following(journal)
    journal.database["events"].rename("away")
    journal.database["away"].rename("events")
    journal.commit(("p", 1))
    _recovers(journal, reading, "invalidated")


def test_a_recreated_collection_stops_the_reader(journal: ActorTsSubject) -> None:
    reading = _following(journal)
    journal.database["events"].drop()
    journal.commit(("p", 1))
    with pytest.raises(UnavailableError, match="another collection"):
        reading.poll()
    with pytest.raises(OperatorError):
        reading.restart()


def test_the_ordering_can_be_changed_both_ways(journal: ActorTsSubject) -> None:
    reading = _following(journal)
    for number, ordering in enumerate(("watermark", "change_stream"), start=1):
        journal.ordering = ordering
        journal.commit(("p", number))
        reading.restart()
        assert keys(reading.poll()) == [("p", number)]
        assert _position(reading).ordering == ordering


@pytest.fixture(scope="module")
def small_oplog() -> Iterator[MongodbServer]:
    """A server whose 1 MB oplog is truncated at each checkpoint, once a second."""
    with local_mongodb(options=["--oplogSize=1", "--syncdelay=1"]) as server:
        yield server


@pytest.mark.slow
@pytest.mark.parametrize("away", [False, True])
def test_an_oplog_rollover_invalidates_only_a_stopped_readers_token(
    small_oplog: MongodbServer, away: bool
) -> None:
    with closing(ActorTsSubject(small_oplog, small_oplog.new_url())) as journal:
        reading = _following(journal)
        if away:
            journal.commit(("p", 1))
        journal.database["other"].insert_one({})
        began = journal.database.command("ping")["operationTime"]

        def flood() -> bool:
            journal.database["other"].insert_one({"filling": "x" * 100_000})
            assert away or reading.poll() == []
            oldest = small_oplog.client["local"]["oplog.rs"].find_one()
            return oldest is not None and oldest["ts"] > began

        wait_until(flood, _LIMIT_S, "the oplog has rolled over")
        reading.restart()
        if away:
            _recovers(journal, reading, "ChangeStreamHistoryLost")
        else:
            assert reading.poll() == []
            assert _position(reading).tally.feeds_lost == 0


@pytest.mark.slow
def test_a_resume_token_that_gets_no_response_is_not_retried_forever() -> None:
    with local_mongodb() as server, closing(ActorTsSubject(server, server.new_url())) as journal:
        journal.url += "?socketTimeoutMS=5000&retryReads=false"
        store = journal.close_later(journal.make_store())
        store.connect()
        store.establish(None)
        stream = store.change_feed()
        assert stream is not None
        token, admin = stream.end(), server.client.admin
        block = {"failCommands": ["aggregate"], "blockConnection": True, "blockTimeMS": 60_000}
        admin.command("configureFailPoint", "failCommand", mode="alwaysOn", data=block)
        for _ in range(2):
            with pytest.raises(UnavailableError):
                stream.read(token, WIDE)
            store.close()
            store.connect()
        assert isinstance(stream.read(token, WIDE), FeedLost)


@pytest.fixture(scope="module")
def three() -> Iterator[MongodbServer]:
    with local_mongodb(replicas=3) as server:
        yield server


def _stop_replication(server: MongodbServer, mode: str) -> None:
    hello = server.client.admin.command("hello")
    for host in set(hello["hosts"]) - {hello["me"]}:
        with MongoClient[Any](host, directConnection=True) as secondary:
            secondary.admin.command("configureFailPoint", "stopReplProducer", mode=mode)


@pytest.mark.slow
def test_a_write_arrives_once_majority_committed_even_if_the_stream_started_later(
    three: MongodbServer,
) -> None:
    with closing(ActorTsSubject(three, three.new_url())) as journal:
        reading = Reading(journal)
        _stop_replication(three, "alwaysOn")
        journal.database = journal.database.with_options(write_concern=WriteConcern(w=1))
        journal.commit(("p", 1))
        early = reading.poll() + reading.poll()
        _stop_replication(three, "off")
        assert early == []
        assert keys(wait_until(reading.poll, _LIMIT_S, "it is replicated")) == [("p", 1)]
        assert _position(reading).tally.found == {FoundBy.FEED: 1}


@pytest.mark.slow
def test_the_stream_continues_when_the_primary_steps_down(three: MongodbServer) -> None:
    def poll() -> bool:
        try:
            found.extend(keys(reading.page().rows))
        except UnavailableError:
            reading.restart()
        return len(found) >= len(written)

    with closing(ActorTsSubject(three, three.new_url())) as journal:
        reading, admin = _following(journal), three.client.admin
        found: list[tuple[str, int]] = []
        written: list[tuple[str, int]] = []
        for number in (1, 2):
            primary = admin.command("hello")["me"]
            journal.commit(("z", number))
            admin.command("replSetStepDown", 120, secondaryCatchUpPeriodSecs=100)
            journal.commit(("a", number))
            assert admin.command("hello")["me"] != primary
            written += [("z", number), ("a", number)]
            wait_until(poll, _LIMIT_S, "both are read")
        assert found == written
        assert _position(reading).tally.found == {FoundBy.FEED: 4}
