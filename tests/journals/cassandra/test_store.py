"""Cases that need a real Cassandra: crashed writers, partitions, unreadable entities."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest
from cassandra import ConsistencyLevel, ReadFailure
from cassandra.cluster import ControlConnection

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow
from bridge.core.model.sharding import Shard
from bridge.core.watermark.requests import EventRange
from bridge.errors import SetupError, UnavailableError
from bridge.journals.cassandra.store import CassandraStore
from bridge.journals.watermark.journal import WatermarkJournal
from tests.contracts.journal_subject import APP, NAME, keys
from tests.journals.cassandra.subject import ActorTsSubject
from tests.journals.heads import KeptHeads
from tests.journals.unordered import AT_ONCE
from tests.services.cassandra import CassandraServer
from tests.services.cassandra_node import MAX_TOMBSTONES

pytestmark = pytest.mark.timeout(400)  # a node may have to start first, on a busy machine

_LIMITS = PageLimits(100, 1_000_000)


@pytest.fixture(scope="module")
def journal(cassandra: CassandraServer) -> Iterator[ActorTsSubject]:
    """A journal that all tests share: each has entities of its own."""
    url = cassandra.create_keyspace()
    subject = ActorTsSubject(cassandra, url)
    yield subject
    subject.close()
    cassandra.drop_keyspace(url)


@pytest.fixture
def store(journal: ActorTsSubject) -> Iterator[CassandraStore]:
    store = CassandraStore((APP, NAME), journal.url, journal.table)
    store.connect()
    yield store
    store.close()


def test_a_range_is_read_across_the_boundaries_of_partitions(
    journal: ActorTsSubject, store: CassandraStore
) -> None:
    events = [("wide", nr) for nr in range(1, 12)]
    journal.commit(*events)
    [found] = store.read([EventRange("wide", 2, 11)], _LIMITS, thorough=True)
    assert (keys(found.rows), found.more) == (events[1:], False)
    [found] = store.read([EventRange("wide", 2, 11)], PageLimits(5, 10_000), thorough=False)
    assert (keys(found.rows), found.more) == (events[1:6], True)


def test_a_sweep_covers_every_entity_however_it_is_split(
    journal: ActorTsSubject, store: CassandraStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.journals.cassandra.store._LISTED", 3)
    for number in range(8):
        journal.claim(f"swept-{number}", number)
    found: list[tuple[str, int]] = []
    listed = store.entities("")
    while listed.next:
        found += listed.entities
        listed = store.entities(listed.next)
    found += listed.entities
    assert len(found) == len(set(found))
    assert {(f"swept-{number}", number) for number in range(8)} <= set(found)


@pytest.mark.parametrize(("configured", "first", "last"), [(2, 3, 4), (4, 2, 4), (500_000, 1, 6)])
def test_a_wrong_partition_size_is_not_mistaken_for_missing_events(
    journal: ActorTsSubject, configured: int, first: int, last: int
) -> None:
    pid = f"sized-{configured}"
    journal.commit(*((pid, nr) for nr in range(1, 7)))
    table = replace(journal.table, partition_size=configured)
    with closing(CassandraStore((APP, NAME), journal.url, table)) as store:
        store.connect()
        with pytest.raises(SetupError, match=f"does not put {configured} events into one"):
            store.read([EventRange(pid, first, last)], _LIMITS, thorough=False)


def test_a_journal_beside_another_one_is_swept_by_its_own_table(journal: ActorTsSubject) -> None:
    journal.claim("of-the-other-journal", 1)
    journal.run("CREATE TABLE {}.own (persistence_id text PRIMARY KEY, max_sequence_nr bigint)")
    journal.insert("own", persistence_id="mine", max_sequence_nr=2)
    table = replace(journal.table, metadata_name="own")
    with closing(CassandraStore((APP, NAME), journal.url, table)) as store:
        store.connect()
        assert store.entities("").entities == [("mine", 2)]


@pytest.mark.parametrize(
    ("option", "usual", "thorough"),
    [
        ("", ConsistencyLevel.LOCAL_QUORUM, ConsistencyLevel.LOCAL_SERIAL),
        ("?consistency=QUORUM", ConsistencyLevel.QUORUM, ConsistencyLevel.SERIAL),
    ],
)
def test_events_are_read_at_quorum_and_holes_at_serial_consistency(
    journal: ActorTsSubject, option: str, usual: int, thorough: int
) -> None:
    levels: list[int] = []
    with closing(CassandraStore((APP, NAME), journal.url + option, journal.table)) as store:
        store.connect()
        store._connected().add_request_init_listener(
            lambda request: levels.append(request.message.consistency_level)
        )
        for doubted in (False, True):
            store.read([EventRange("doubted", 1, 1)], _LIMITS, thorough=doubted)
    assert list(dict.fromkeys(levels)) == [usual, thorough]


def test_init_fails_while_the_nodes_do_not_agree_on_the_schema(
    cassandra: CassandraServer, cassandra_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    installer = ActorTsSubject(cassandra, cassandra_url).installer()
    installer.uninstall(None, drop_events=False)
    with monkeypatch.context() as nodes:
        nodes.setattr(ControlConnection, "wait_for_schema_agreement", lambda *_, **__: False)
        with pytest.raises(UnavailableError, match="do not agree on the schema"):
            installer.install(None)
    installer.install(None)
    assert installer.inspect().errors == ()


def _pages(journal: WatermarkJournal, heads: KeptHeads, count: int) -> list[JournalRow]:
    position = journal.attach(None).position
    rows: list[JournalRow] = []
    for _ in range(count):
        page = journal.read(position, settle=False)
        heads.commit(page.rows)
        position = page.end
        rows += page.rows
    return rows


def test_numbers_reserved_by_a_crashed_writer_block_their_entity_only_temporarily(
    journal: ActorTsSubject,
) -> None:
    journal.commit(("claimed", 1))
    journal.claim("claimed", 3)  # the writer dies
    journal.commit(("claimed", 4), ("claimed", 5))
    heads, clock_ms = KeptHeads(), [0.0]
    store = CassandraStore((APP, NAME), journal.url, journal.table)
    settings = replace(AT_ONCE, hole_timeout_ms=60_000)
    reader = WatermarkJournal(
        store, heads, _LIMITS, settings, Shard(0, 1), clock_ms=lambda: clock_ms[0]
    )

    def published() -> list[int]:
        rows = _pages(reader, heads, 6)
        return [row.sequence_nr for row in rows if row.persistence_id == "claimed"]

    assert published() == [1]
    clock_ms[0] = 59_000.0
    assert published() == []
    clock_ms[0] = 61_000.0
    assert published() == [4, 5]
    journal.commit(("claimed", 2))  # it was only late
    assert published() == [2]
    assert published() == []
    reader.close()


def test_an_unreadable_entity_blocks_no_other(
    journal: ActorTsSubject, store: CassandraStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    """For example, its partition is corrupt."""
    journal.commit(("broken", 1), ("sound", 1))
    session = store._connected()
    execute_async = session.execute_async

    def failing(statement: Any) -> Any:
        if b"broken" not in statement.values[0]:
            return execute_async(statement)
        failure = ReadFailure("corrupt", consistency=ConsistencyLevel.QUORUM)
        return Mock(result=Mock(side_effect=failure))

    monkeypatch.setattr(session, "execute_async", failing)

    def read(*entities: str) -> Sequence[list[tuple[str, int]]]:
        ranges = [EventRange(pid, 1, 1) for pid in entities]
        return [keys(answer.rows) for answer in store.read(ranges, _LIMITS, thorough=False)]

    assert read("broken", "sound") == [[], [("sound", 1)]]
    assert read("broken") == [[]], "the store answers: it is not taken for lost"


def test_an_unresponsive_store_is_not_mistaken_for_empty(store: CassandraStore) -> None:
    wanted = [EventRange("any", 1, 1)]
    store.read(wanted, _LIMITS, thorough=False)
    store._connected().shutdown()
    with pytest.raises(UnavailableError, match="no node"):
        store.read(wanted, _LIMITS, thorough=False)


@pytest.mark.parametrize("thorough", [False, True])
def test_events_after_more_tombstones_than_the_read_limit_are_read(
    cassandra: CassandraServer, cassandra_url: str, thorough: bool
) -> None:
    journal = ActorTsSubject(cassandra, cassandra_url)
    journal.table = replace(journal.table, partition_size=500_000)
    last = 3 * MAX_TOMBSTONES
    journal.commit(("p", 1), ("p", last))
    where = "FROM {}.events WHERE persistence_id = 'p' AND partition_nr = 0"
    journal.run(f"DELETE {where} AND sequence_nr IN {tuple(range(2, last))}")
    with pytest.raises(ReadFailure):
        journal.run(f"SELECT * {where}")
    with closing(journal.make_store()) as store:
        store.connect()
        [found] = store.read([EventRange("p", 1, last)], _LIMITS, thorough=thorough)
    assert keys(found.rows) == [("p", 1), ("p", last)]


def test_an_event_without_a_time_is_read_with_time_zero(
    journal: ActorTsSubject, store: CassandraStore
) -> None:
    journal.insert("events", persistence_id="timeless", partition_nr=0, sequence_nr=1, payload="{}")
    [found] = store.read([EventRange("timeless", 1, 1)], _LIMITS, thorough=False)
    assert [(row.timestamp_ms, row.payload) for row in found.rows] == [(0, b"{}")]


def test_check_warns_of_a_journal_whose_first_events_were_deleted(journal: ActorTsSubject) -> None:
    journal.commit(("compacted", 2))
    assert any("is compacted" in one.what for one in journal.installer().inspect().warnings)
