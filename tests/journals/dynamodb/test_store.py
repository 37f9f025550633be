"""Behaviour specific to DynamoDB: sweeps, streams, throttling, items that are not events."""

import re
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import UnreadableRow
from bridge.core.watermark.requests import Deletion, EventRange
from bridge.errors import SetupError, UnavailableError
from bridge.journals.dynamodb.store import DynamodbStore
from bridge.journals.dynamodb.stream_index import StreamFeed
from bridge.journals.dynamodb.stream_shards import StreamShards
from tests.contracts.journal_subject import Reading, keys
from tests.journals.dynamodb.subject import (
    SUBJECTS,
    ActorTsSubject,
    DynamodbSubject,
    UninstalledSubject,
)
from tests.journals.requests import intercepted, recorded, refused
from tests.logs.capture import capture_logs
from tests.services.dynamodb import DynamodbServer
from tests.waiting import wait_until

_LIMITS = PageLimits(100, 1_000_000)


@pytest.fixture(params=SUBJECTS)
def journal(dynamodb: DynamodbServer, request: pytest.FixtureRequest) -> Iterator[DynamodbSubject]:
    subject = SUBJECTS[request.param](dynamodb)
    yield subject
    subject.close()


def _connected(journal: DynamodbSubject) -> DynamodbStore:
    store = journal.close_later(journal.make_store())
    store.connect()
    return store


def _throttled(*_: Any, **__: Any) -> Any:
    raise ClientError({"Error": {"Code": "ProvisionedThroughputExceededException"}}, "Scan")


def _sweep(store: DynamodbStore) -> dict[str, int]:
    found: dict[str, int] = {}
    listed = store.entities("")
    while listed.next:
        found.update(listed.entities)
        listed = store.entities(listed.next)
    return found | dict(listed.entities)


def test_a_sweep_covers_every_entity_however_it_is_split(
    journal: DynamodbSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.journals.dynamodb.sweep._LISTED", 3)
    sizes = {"a": 1, "b": 7, "c": 2, "d": 1, "e": 3, "f": 4}
    for pid, size in sizes.items():
        journal.commit(*((pid, nr) for nr in range(1, size + 1)))
    assert _sweep(_connected(journal)) == sizes


def test_a_throttled_sweep_resumes_where_it_stopped(
    journal: DynamodbSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.journals.dynamodb.sweep._LISTED", 1)
    journal.commit(("a", 1), ("b", 1))
    store = _connected(journal)
    first = store.entities("")
    for place in ("", first.next):
        with monkeypatch.context() as patch:
            patch.setattr(store._clients.tables, "scan", _throttled)
            listed = store.entities(place)
        assert (list(listed.entities), bool(listed.next)) == ([], True)
        assert store.entities(listed.next) == store.entities(place)
    monkeypatch.setattr(store._clients.tables, "scan", _throttled)
    assert all(store.entities("").next for _ in range(5))
    with pytest.raises(UnavailableError, match="throttled"):
        store.entities("")


def test_a_store_reconnects(journal: DynamodbSubject) -> None:
    journal.commit(("a", 1))
    store = _connected(journal)
    store.close()
    with pytest.raises(UnavailableError, match="not connected"):
        store.entities("")
    store.connect()
    [found] = store.read([EventRange("a", 1, 1)], _LIMITS, thorough=False)
    assert keys(found.rows) == [("a", 1)]


def test_throttled_reads_are_reported(
    journal: DynamodbSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = _connected(journal)
    monkeypatch.setattr(store._events, "_items", _throttled)
    with pytest.raises(UnavailableError, match="throttled"):
        store.read([EventRange("a", 1, 1)], _LIMITS, thorough=False)


def test_a_malformed_item_is_read_as_an_event_to_park(
    journal: DynamodbSubject,
) -> None:
    journal.commit(("a", 1), ("a", 3), ("b", 1))
    journal.put(journal.table.key_of("a", 2))
    store = _connected(journal)
    [found] = store.read([EventRange("a", 1, 3)], _LIMITS, thorough=True)
    assert [isinstance(row, UnreadableRow) for row in found.rows] == [False, True, False]
    assert "it lacks" in found.rows[1].reason


def test_compacted_events_are_published_from_the_stream(dynamodb: DynamodbServer) -> None:
    with closing(ActorTsSubject(dynamodb)) as journal:
        events = [("kept", n) for n in (1, 2, 3, 4)] + [("wiped", 1), ("wiped", 2)]
        journal.commit(*events)
        journal.compact("kept", 3)
        journal.compact("wiped", 2)
        reading, found = Reading(journal), []
        wait_until(lambda: found.extend(reading.poll()) or len(found) >= 6, 60, "all events")
        assert sorted(keys(found)) == events
        assert all(row.payload for row in found)
        assert (journal.installer().inspect().warnings, journal.installer().risks()) == ((), [])


def test_deletions_beside_a_stream_without_images_are_a_risk(dynamodb: DynamodbServer) -> None:
    with closing(UninstalledSubject(dynamodb, enables_stream=False)) as journal:
        keys_only = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        journal.client.update_table(TableName=journal.table.name, StreamSpecification=keys_only)
        journal.commit(("p", 1), ("p", 2))
        installer = journal.installer()
        assert installer.risks() == []
        journal.compact("p", 1)
        assert [risk.name for risk in installer.risks()] == ["deleted-events"]
        assert not installer.is_in_use()
        journal.init_again()
        assert installer.is_in_use()


def test_compacted_events_after_empty_pages_are_published(
    dynamodb: DynamodbServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The stream returns nothing until the relay has seen the deletion, and has passed its time."""
    delivered_ms, asked = StreamShards.delivered_ms, []
    follow = StreamShards.__init__

    def following(shards: StreamShards, client: Any, *rest: Any) -> None:
        get_records = client.get_records

        def after_empty_pages(**request: Any) -> Any:
            empty = {"Records": [], "NextShardIterator": request["ShardIterator"]}
            return get_records(**request) if asked else empty

        client.get_records = after_empty_pages
        follow(shards, client, *rest)

    def asking(shards: StreamShards) -> int:
        asked.append(delivered_ms(shards))
        return asked[-1]

    monkeypatch.setattr(StreamShards, "__init__", following)
    monkeypatch.setattr(StreamShards, "delivered_ms", asking)
    with closing(ActorTsSubject(dynamodb)) as journal:
        events = [("kept", n) for n in (1, 2, 3, 4)]
        journal.commit(*events, timestamp_ms=int(time.time() * 1_000) - 2_000)
        journal.compact("kept", 3)
        reading, found = Reading(journal), []
        wait_until(
            lambda: found.extend(reading.poll()) or ("kept", 4) in keys(found), 60, "event 4"
        )
        assert keys(found) == events
        assert asked


def test_a_sweep_lists_deleted_events_that_the_stream_has(dynamodb: DynamodbServer) -> None:
    with closing(ActorTsSubject(dynamodb)) as journal:
        journal.commit(("wiped", 1), ("wiped", 2))
        journal.compact("wiped", 1)
        journal.client.delete_item(
            TableName=journal.table.name, Key=journal.table.key_of("wiped", 2)
        )
        store = _connected(journal)
        assert _sweep(store) == {"wiped": 1}
        after_them = (store.now_ms() + 5_000, "", 0)
        assert not store.index(after_them, after_them[0], 10).keys
        assert _sweep(store) == {"wiped": 2}


def _deny_the_notes(monkeypatch, allowed=()) -> None:
    """Act as a policy that names the journal's table, and the `allowed` actions on the notes."""
    call = BaseClient._make_api_call

    def guarded(client, operation, request):
        tables = request.get("TableName") or "".join(request.get("RequestItems", ()))
        if ".bridge_state." in tables and operation not in allowed:
            raise ClientError({"Error": {"Code": "AccessDeniedException"}}, operation)
        return call(client, operation, request)

    monkeypatch.setattr(BaseClient, "_make_api_call", guarded)


def test_a_policy_for_the_journals_table_alone_works_and_is_told_its_limit(dynamodb, monkeypatch):
    journal = UninstalledSubject(dynamodb, enables_stream=False)
    journal.commit(("p", 1), ("p", 2))
    journal.compact("p", 1)
    _deny_the_notes(monkeypatch)
    with capture_logs() as logs:
        journal.init_again()
        reading = Reading(journal)
        wait_until(lambda: keys(reading.page().rows) == [("p", 2)], 30, "p/2 is published")
    warnings = {line["event"]: line for line in logs if line["log_level"] != "info"}
    assert warnings.keys() == {"install_warning", "deletions_undated"}
    assert f"{journal.table.name}.bridge_state.*" in warnings["install_warning"]["hint"]
    journal.installer().uninstall(None, drop_events=False)
    journal.close()


def test_the_actions_that_the_hint_names_are_enough_to_write_and_read_notes(dynamodb, monkeypatch):
    journal = UninstalledSubject(dynamodb, enables_stream=False)
    journal.commit(("p", 1), ("p", 2), ("p", 3))
    journal.compact("p", 1)
    allowed = set()
    _deny_the_notes(monkeypatch, allowed)
    with capture_logs() as logs:
        journal.init_again()
    [hint] = [line["hint"] for line in logs if line["event"] == "install_warning"]
    for_init, for_relay = (set(re.findall(r"[A-Z]\w+[A-Z]\w+", part)) for part in hint.split(". "))

    allowed.update(for_init)
    journal.init_again()
    journal.compact("p", 2)
    allowed.clear()
    allowed.update(for_relay)
    assert _connected(journal).deletions.read(["p"]).by_entity == {"p": Deletion(2, 1)}
    monkeypatch.undo()
    journal.close()


def test_init_notes_every_page_of_deletions_and_only_once(dynamodb, monkeypatch):
    monkeypatch.setattr("bridge.journals.dynamodb.deletions._SCANNED_AT_ONCE", 2)
    journal = ActorTsSubject(dynamodb)
    journal.forget_notes()
    for deleted_to, pid in enumerate("abcd"):
        journal.commit(*((pid, number) for number in range(1, 6)))
        journal.compact(pid, deleted_to)
    assert "copies each deletedTo" in journal.installer().plan(None)[0]
    journal.installer().install(None)
    journal.compact("b", 4)
    journal.installer().install(None)
    found = _connected(journal).deletions.read(list("abcd")).by_entity
    assert found == {"b": Deletion(4, 1), "c": Deletion(2, 2), "d": Deletion(3, 3)}
    journal.close()


def test_an_interrupted_init_goes_on_where_it_has_ended(dynamodb, monkeypatch):
    monkeypatch.setattr("bridge.journals.dynamodb.deletions._SCANNED_AT_ONCE", 30)
    journal = ActorTsSubject(dynamodb)
    journal.forget_notes()
    pids = [f"p{number}" for number in range(70)]
    for pid in pids:
        journal.put({**journal.table.key_of(pid, 0), "deletedTo": {"N": "3"}})

    def end_at_the_second_page(send, request):
        if "ExclusiveStartKey" in request:
            raise KeyboardInterrupt
        return send(**request)

    with intercepted("Scan", end_at_the_second_page), pytest.raises(KeyboardInterrupt):
        journal.installer().install(None)
    with recorded("Scan") as scans, recorded("BatchWriteItem") as writes:
        journal.installer().install(None)
    assert ["ExclusiveStartKey" in scan for scan in scans] == [True, True]
    assert len(writes) == 5  # for 40 notes, the progress and the mark
    found = _connected(journal).deletions.read(pids).by_entity
    assert found == dict.fromkeys(pids, Deletion(3, 3))
    journal.close()


def test_init_and_uninstall_need_no_tags(dynamodb):
    journal = UninstalledSubject(dynamodb, enables_stream=True)
    unknown = "UnknownOperationException"  # the response of DynamoDB Local
    with refused("TagResource", unknown), refused("ListTagsOfResource", unknown):
        journal.init_again()
        assert _connected(journal).indexed
        journal.installer().uninstall(None, drop_events=False)
    names = journal.client.list_tables()["TableNames"]
    assert [name for name in names if name.startswith(journal.table.name)] == [journal.table.name]
    journal.close()


def test_the_stream_is_switched_on_and_off_again(dynamodb: DynamodbServer) -> None:
    journal = ActorTsSubject(dynamodb)
    installer = journal.installer()
    assert _connected(journal).indexed
    journal.commit(("p", 1))
    assert installer.plan(None) == []
    assert installer.inspect().findings == ()
    assert len(installer.removal_plan(None, drop_events=False)) == 3
    installer.uninstall(None, drop_events=False)
    assert not _connected(journal).indexed
    assert [finding.severity for finding in installer.inspect().findings] == ["warning"]
    assert installer.removal_plan(None, drop_events=False) == []
    reader = journal.journal()
    page = reader.read(reader.attach(None).position, settle=False)
    assert keys(page.rows) == [("p", 1)], "sweeps alone find it"
    journal.close()


def test_the_last_event_of_an_entity_is_found_even_if_the_stream_omits_it(
    dynamodb: DynamodbServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No later event reveals it."""
    journal = ActorTsSubject(dynamodb)
    reading = Reading(journal)
    journal.commit(("p", 1), ("q", 1))
    assert len(reading.poll()) == 2
    monkeypatch.setattr(StreamFeed, "_poll", lambda *_: None)
    journal.commit(("p", 2), timestamp_ms=900)
    assert keys(reading.poll()) == [("p", 2)]
    assert reading.poll() == []
    journal.close()


def test_a_compacted_entity_continues(dynamodb: DynamodbServer) -> None:
    """The compaction item is not an event."""
    journal = ActorTsSubject(dynamodb)
    journal.commit(("p", 3))  # the others were deleted before the stream began
    journal.compact("p", 2)
    store = _connected(journal)
    assert _sweep(store) == {"p": 3}
    [found] = store.read([EventRange("p", 1, 3)], _LIMITS, thorough=False)
    assert keys(found.rows) == [("p", 3)]
    rows = wait_until(Reading(journal).poll, what="nobody waits for what was deleted")
    assert keys(rows) == [("p", 3)]
    journal.close()


def test_a_table_with_events_is_not_dropped_by_accident(journal: DynamodbSubject) -> None:
    installer = journal.installer()
    journal.commit(("p", 1))
    if journal.layout == "bridge":
        with pytest.raises(SetupError, match="holds events"):
            installer.uninstall(None, drop_events=False)
    installer.uninstall(None, drop_events=True)
    there = journal.table.name in journal.client.list_tables()["TableNames"]
    assert there == (journal.layout == "actor-ts")


def test_a_table_of_another_layout_is_refused(dynamodb: DynamodbServer) -> None:
    journal = ActorTsSubject(dynamodb)
    other = SUBJECTS["bridge"].__new__(SUBJECTS["bridge"])
    other.url, other.table = journal.url, journal.table.__class__("bridge", journal.table.name)
    assert "does not have layout bridge" in other.installer().inspect().errors[0].what
    with pytest.raises(SetupError, match="does not have layout bridge"):
        other.make_store().connect()
    with pytest.raises(SetupError, match="does not have layout bridge"):
        other.installer().uninstall(None, drop_events=True)


def test_the_stream_reports_only_events(journal: DynamodbSubject) -> None:
    table = journal.client.describe_table(TableName=journal.table.name)["Table"]
    assert table["StreamSpecification"]["StreamViewType"] == "NEW_IMAGE"
    journal.commit(("p", 1), ("p", 2))
    journal.put(journal.table.key_of("q", 0))
    journal.client.delete_item(TableName=journal.table.name, Key=journal.table.key_of("p", 1))
    store = _connected(journal)
    wait_until(lambda: store.index(None, 2**62, 9).end is None, what="the stream is read")
    assert [key[1:] for key in store.index(None, 2**62, 9).keys] == [("p", 1), ("p", 2)]


def test_events_are_read_consistently_and_no_more_than_a_page(journal: DynamodbSubject) -> None:
    """Check the request, because moto is always consistent."""
    journal.commit(*((pid, nr) for pid in "abc" for nr in (1, 2)))
    store = _connected(journal)
    with recorded("Query") as queries:
        store.read([EventRange(pid, 1, 2) for pid in "abc"], PageLimits(4, 9_999), thorough=False)
    assert [query["ConsistentRead"] for query in queries] == [True, True]


@pytest.mark.parametrize("name", ["payload", "tags"])
def test_an_attribute_of_the_wrong_type_is_not_treated_as_absent(
    journal: DynamodbSubject, name: str
) -> None:
    journal.commit(("p", 1))
    found = journal.client.get_item(TableName=journal.table.name, Key=journal.table.key_of("p", 1))
    journal.put({**found["Item"], name: {"N": "1"}})
    [read] = _connected(journal).read([EventRange("p", 1, 1)], _LIMITS, thorough=False)
    assert f"{name} is of type N" in read.rows[0].reason
