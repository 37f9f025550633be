"""Several entities in one query: the same events as single reads, with fewer requests."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace

import pytest
from cassandra import ConsistencyLevel, InvalidRequest

from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import EventRange
from bridge.journals.cassandra.grouped_reads import GroupedReads
from bridge.journals.cassandra.store import CassandraStore
from tests.contracts.journal_subject import keys
from tests.journals.cassandra.subject import SUBJECTS, ActorTsSubject, CassandraSubject
from tests.logs.capture import capture_logs
from tests.services.cassandra import CassandraServer
from tests.services.cassandra_node import MAX_TOMBSTONES

pytestmark = pytest.mark.timeout(400)  # a node may have to start first, on a busy machine

_LIMITS = PageLimits(1_000, 1_000_000)


@pytest.fixture(scope="module", params=["bridge", "actor-ts", "pekko"])
def journal(
    cassandra: CassandraServer, request: pytest.FixtureRequest
) -> Iterator[CassandraSubject]:
    """A journal that all tests share: each has entities of its own."""
    url = cassandra.create_keyspace()
    with closing(SUBJECTS[request.param](cassandra, url)) as subject:
        yield subject
    cassandra.drop_keyspace(url)


@pytest.fixture
def store(journal: CassandraSubject) -> Iterator[CassandraStore]:
    with closing(journal.make_store()) as store:
        store.connect()
        yield store


def _levels(store: CassandraStore) -> list[int]:
    """Return a list that receives the consistency level of each further request."""
    levels: list[int] = []
    store._connected().add_request_init_listener(
        lambda request: levels.append(request.message.consistency_level)
    )
    return levels


def _numbers(store: CassandraStore, ranges: Sequence[EventRange]) -> list[list[int]]:
    responses = store.read(ranges, _LIMITS, thorough=False)
    return [[row.sequence_nr for row in response.rows] for response in responses]


def test_entities_share_queries_at_quorum_unless_the_read_is_thorough(
    journal: CassandraSubject, store: CassandraStore
) -> None:
    ranges = [EventRange(f"many-{n}", 1, 1 + n % 2) for n in range(60)]
    events = [(pid, nr) for pid, _, last in ranges for nr in range(1, last + 1)]
    journal.commit(*events)
    levels = _levels(store)
    grouped = store.read(ranges, _LIMITS, thorough=False)
    assert [key for response in grouped for key in keys(response.rows)] == events
    assert levels == [ConsistencyLevel.LOCAL_QUORUM] * 4
    assert store.read(ranges, _LIMITS, thorough=True) == grouped
    assert levels.count(ConsistencyLevel.LOCAL_SERIAL) == len(ranges)


def test_ranges_with_holes_or_in_several_partitions_are_read_whole(
    journal: CassandraSubject, store: CassandraStore
) -> None:
    written = {"whole": [1, 2, 3, 4, 5], "holed": [1, 3, 5], "short": [1], "absent": []}
    journal.commit(*((pid, nr) for pid, numbers in written.items() for nr in numbers))
    for first, last in ((1, 2), (2, 5), (4, 5)):
        expected = [[nr for nr in numbers if first <= nr <= last] for numbers in written.values()]
        assert _numbers(store, [EventRange(pid, first, last) for pid in written]) == expected


def test_no_further_queries_start_once_a_page_of_bytes_is_read(
    journal: CassandraSubject, store: CassandraStore
) -> None:
    ranges = [EventRange(f"large-{n}", 1, 1) for n in range(40)]
    for pid, _, _ in ranges:
        journal.write((pid, 1, b"x" * 1_000, (), 1))
    levels = _levels(store)
    found = GroupedReads(store._connected(), journal.table).read(ranges, 2, 1_500)
    assert (list(found), len(levels)) == (ranges[:2], 8)
    assert len(store.read(ranges, PageLimits(1_000, 2_500), thorough=False)) == 3


def test_a_server_that_rejects_several_partitions_is_not_asked_again(
    journal: CassandraSubject, store: CassandraStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    rejected: list[object] = []

    def query(_: GroupedReads, group: object) -> None:
        rejected.append(group)
        raise InvalidRequest("Guardrail partition_keys_in_select violated")

    journal.commit(("guarded-1", 1), ("guarded-2", 1))
    monkeypatch.setattr(GroupedReads, "_query", query)
    ranges = [EventRange("guarded-1", 1, 1), EventRange("guarded-2", 1, 1)]
    assert _numbers(store, ranges) == _numbers(store, ranges) == [[1], [1]]
    assert len(rejected) == 1


def test_a_sequence_number_that_is_used_twice_is_reported(
    cassandra: CassandraServer, cassandra_url: str
) -> None:
    journal = SUBJECTS["pekko"](cassandra, cassandra_url)
    for pid, time_ms in (("a", 1), ("a", 2), ("a", 3), ("b", 1)):
        journal.write((pid, 1, b"{}", (), time_ms))
    with closing(journal.make_store()) as store, capture_logs() as logs:
        store.connect()
        assert _numbers(store, [EventRange("a", 1, 1), EventRange("b", 1, 1)]) == [[1], [1]]
    assert "number_used_twice" in [line["event"] for line in logs]


def test_tombstones_of_one_entity_hide_no_events(
    cassandra: CassandraServer, cassandra_url: str
) -> None:
    journal = ActorTsSubject(cassandra, cassandra_url)
    journal.table = replace(journal.table, partition_size=500_000)
    last = 3 * MAX_TOMBSTONES
    journal.commit(("p", 1), ("p", last), ("q", 1))
    where = "FROM {}.events WHERE persistence_id = 'p' AND partition_nr = 0"
    journal.run(f"DELETE {where} AND sequence_nr IN {tuple(range(2, last))}")
    ranges = [EventRange("p", 1, last), EventRange("q", 1, last)]
    with closing(journal.make_store()) as store:
        store.connect()
        grouped = GroupedReads(store._connected(), journal.table)
        assert grouped.read(ranges, 2 * last, _LIMITS.max_bytes) == {}
        assert _numbers(store, ranges) == [[1, last], [1]]
