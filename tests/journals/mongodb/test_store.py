"""Behaviour specific to MongoDB: partial appends, foreign documents, long entities, restores."""

from contextlib import closing
from dataclasses import replace

import bson
import pytest
from bson import DatetimeMS
from bson.raw_bson import RawBSONDocument
from pymongo.errors import BulkWriteError

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import UnreadableRow
from bridge.core.watermark.requests import Deletion, EventRange
from bridge.errors import ConfigError, OperatorError, SetupError, UnavailableError
from bridge.journals.mongodb.client import MongodbClient
from bridge.journals.mongodb.store import MongodbStore
from bridge.writer import Event
from bridge.writer import mongodb as writer
from tests.contracts.journal_subject import Reading, keys
from tests.journals.mongodb.subject import ActorTsSubject, BridgeSubject
from tests.services.mongodb import MongodbServer
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(1_800)  # the server may have to be installed first

_LIMITS = PageLimits(100, 1_000_000)


@pytest.fixture
def store(journal: ActorTsSubject) -> MongodbStore:
    store = journal.close_later(journal.make_store())
    store.connect()
    return store


@pytest.mark.parametrize("ordering", ["change_stream", "watermark"])
def test_the_first_events_of_an_append_that_failed_are_published_once(
    journal: ActorTsSubject, ordering: str
) -> None:
    journal.ordering = ordering
    reading = Reading(journal)
    assert reading.poll() == []
    journal.commit(("p", 1), ("p", 4))

    def append(*numbers: int) -> None:
        event = {"persistenceId": "p", "payload": "{}", "timestamp": 1_000}
        journal.database["events"].insert_many([{**event, "sequenceNr": nr} for nr in numbers])

    with pytest.raises(BulkWriteError):
        append(2, 3, 4, 5)
    assert keys(reading.poll()) == [("p", 1), ("p", 2), ("p", 3), ("p", 4)]
    append(5, 6)
    assert keys(reading.poll()) == [("p", 5), ("p", 6)]


def test_deleted_events_are_not_waited_for(journal: ActorTsSubject) -> None:
    journal.database["events_meta"].insert_one({"_id": "p", "deletedTo": 3.0})
    journal.commit(("p", 4), ("q", 2))
    reading = Reading(journal)
    found = wait_until(lambda: keys(reading.poll()), 60, "what is behind them is published")
    assert found == [("p", 4)]


def test_deletions_in_another_journal_are_ignored(journal: ActorTsSubject) -> None:
    journal.database["events_meta"].insert_one({"_id": "p", "deletedTo": 3.0})
    journal.database["own"].insert_one({"_id": "p", "deletedTo": 1.0})
    journal.collection = replace(journal.collection, metadata_name="own")
    store = journal.close_later(journal.make_store())
    store.connect()
    assert store.deletions.read(["p"]).by_entity["p"].to == 1


def test_a_sweep_lists_deleted_entities_however_it_is_split(journal, monkeypatch):
    monkeypatch.setattr("bridge.journals.mongodb.store._LISTED", 2)
    journal.commit(("b", 3), ("e", 1), ("e", 2), ("f", 1))
    for pid in "abcdgh":
        journal.compact(pid, 2)
    meaningless = [{"_id": "all", "deletedTo": 2.0**53}, {"_id": 7, "deletedTo": 1}, {"_id": "no"}]
    journal.database["events_meta"].insert_many(meaningless)
    listed = sorted(journal.health().last_numbers())
    assert dict(listed) == {"a": 2, "b": 3, "c": 2, "d": 2, "e": 2, "f": 1, "g": 2, "h": 2}


def test_a_second_init_hides_no_loss_and_uninstall_removes_the_notes(journal, store):
    journal.compact("p", 2)
    journal.init_again()
    journal.compact("p", 5)
    journal.installer().install(None)
    assert store.deletions.read(["p"]).by_entity == {"p": Deletion(5, 2)}
    journal.installer().uninstall(None, drop_events=False)
    assert "bridge_state" not in journal.database.list_collection_names()


def test_a_sweep_covers_every_entity_however_it_is_split(
    journal: ActorTsSubject, store: MongodbStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.journals.mongodb.store._LISTED", 3)
    journal.commit(*((f"swept-{n}", nr) for n in range(4) for nr in range(1, 2 * n + 2)))
    found: list[tuple[str, int]] = []
    after, begun = "", False
    while after or not begun:
        begun = True
        listed = store.entities(after)
        found += listed.entities
        after = listed.next
    assert found == [(f"swept-{n}", 2 * n + 1) for n in range(4)]


@pytest.mark.parametrize(
    "wrong",
    [
        {"payload": 7},
        {"payload": "INVALID"},
        {"tags": "one"},
        {"tags": [1]},
        {"timestamp": float("-inf")},
        {"tags": DatetimeMS(2**62)},
    ],
    ids=str,
)
def test_a_malformed_document_is_read_as_an_event_to_park(journal: ActorTsSubject, wrong) -> None:
    journal.commit(("broken", 1), ("sound", 1))
    document = {"persistenceId": "broken", "sequenceNr": 2, "payload": "{}", "timestamp": 1}
    raw = bson.encode({"_id": 1} | document | wrong).replace(b"INVALID", b"\xffNVALID")
    journal.database["events"].insert_one(RawBSONDocument(raw))
    journal.commit(("broken", 3))
    rows = Reading(journal).poll()
    assert sorted(keys(rows)) == [("broken", 1), ("broken", 2), ("broken", 3), ("sound", 1)]
    assert keys([row for row in rows if isinstance(row, UnreadableRow)]) == [("broken", 2)]


def test_events_are_found_without_the_time_index(journal: ActorTsSubject) -> None:
    journal.database["events"].drop_index("bridge_by_time")
    journal.database["events"].create_index([("persistenceId", "hashed")])
    [warned] = journal.installer().inspect().warnings
    assert "no index by time" in warned.what
    reading = Reading(journal)
    journal.commit(("p", 1), ("q", 1))
    assert keys(reading.poll()) == [("p", 1), ("q", 1)]


def test_uninstall_removes_only_the_objects_that_init_created(journal: ActorTsSubject) -> None:
    journal.commit(("p", 1))
    installer = journal.installer()
    assert installer.plan(None) == []
    installer.uninstall(None, drop_events=True)
    [statement] = installer.plan(None)
    assert statement.startswith("db.events.createIndex(")
    assert journal.database["events"].count_documents({}) == 1
    with pytest.raises(SetupError, match="privileges"):
        installer.plan("somebody")


def test_errors_hold_no_password() -> None:
    for url, kind in (
        ("mongodb://u:s3cret@localhost/db?ssl=maybe", ConfigError),
        ("mongodb://u:s3cret@localhost:1/db?serverSelectionTimeoutMS=1", UnavailableError),
    ):
        client = MongodbClient(url)
        with pytest.raises(kind) as refused:
            client.hello()
        assert "s3cret" not in str(refused.value)
        client.close()


def test_a_document_without_an_entity_is_reported(
    journal: ActorTsSubject, store: MongodbStore
) -> None:
    journal.database["events"].insert_one({"sequenceNr": 77})
    with pytest.raises(OperatorError, match=r"without a valid id .* in persistenceId.*77"):
        store.entities("")


def test_the_start_of_a_long_entity_is_read_without_scanning_the_rest(
    mongodb: MongodbServer, mongodb_url: str
) -> None:
    journal, events = BridgeSubject(mongodb, mongodb_url), [Event(type="T", payload={})] * 2
    for pid in ["p", "q"] * 20:
        writer.append(journal.database, pid, events, expected_sequence_nr=None)
    with closing(journal.make_store()) as store:
        store.connect()
        journal.database.command("profile", 2)
        read = store.read([EventRange("p", 1, 2), EventRange("q", 2, 3)], _LIMITS, thorough=False)
    assert [keys(one.rows) for one in read] == [[("p", 1), ("p", 2)], [("q", 2), ("q", 3)]]
    profile = journal.database["system.profile"].find({"op": "query"})
    assert 0 < sum(one["docsExamined"] for one in profile) < 10


def test_entities_with_the_same_or_other_ranges_get_only_their_own_events(
    journal: ActorTsSubject, store: MongodbStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.journals.mongodb.event_reader._MAX_CLAUSES", 2)
    journal.commit(*((pid, nr) for pid in "abcd" for nr in (1, 2, 4)))
    wanted = [("a", 1, 2), ("b", 2, 4), ("c", 1, 2), ("absent", 1, 2), ("d", 4, 4)]
    read = store.read([EventRange(*one) for one in wanted], _LIMITS, thorough=False)
    assert [keys(one.rows) for one in read] == [
        [("a", 1), ("a", 2)],
        [("b", 2), ("b", 4)],
        [("c", 1), ("c", 2)],
        [],
    ]


def test_ranges_that_end_inside_large_appends_stop_at_the_page_size(
    mongodb: MongodbServer, mongodb_url: str
) -> None:
    journal, events = BridgeSubject(mongodb, mongodb_url), [Event(type="T", payload=b"x" * 600)] * 2
    for pid in "abcd":
        writer.append(journal.database, pid, events, expected_sequence_nr=0)
    with closing(journal.make_store()) as store:
        store.connect()
        ranges = [EventRange(pid, 1, 1) for pid in "abcd"]
        read = store.read(ranges, PageLimits(100, 1_000), thorough=False)
    assert [keys(one.rows) for one in read] == [[("a", 1)], [("b", 1)]]
