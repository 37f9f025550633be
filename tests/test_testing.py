"""`bridge.testing` runs handlers as a worker does, and creates a journal that a relay accepts."""

import asyncio
from dataclasses import dataclass, replace
from uuid import UUID

import pytest
from sqlalchemy import NullPool, create_engine, text
from sqlalchemy.ext.asyncio import create_async_engine

from bridge import writer
from bridge.config import load_config
from bridge.errors import ConfigError
from bridge.journals.registry import open_installer
from bridge.projections import MemoryStore, Projection
from bridge.projections.stores.base import HandlerMisuseError
from bridge.testing import AsyncProjectionTester, ProjectionTester, create_journal, make_events
from tests.projections.stores.databases import sync_engine, url_of

TABLE = "CREATE TABLE counts (n INTEGER)"
INSERT = text("INSERT INTO counts VALUES (:n)")
COUNTS = "SELECT n FROM counts ORDER BY n"


def _on_server(*values):
    return pytest.param(*values, marks=pytest.mark.servers)


@dataclass
class Counted:
    n: int


def counted(*numbers):
    return make_events("a", *map(Counted, numbers))


async def count(event, tx):
    await tx.execute(INSERT, {"n": 12 // event.json()["n"]})


@pytest.fixture(params=["sqlite", _on_server("psycopg"), _on_server("mariadb")])
def engine(request):
    return sync_engine(url_of(request, request.param))


def test_events_are_numbered_and_encoded_as_the_writer_does():
    given = writer.Event(
        type="t", payload="é", tags=["a", "a"], metadata={"k": "v"}, timestamp_ms=7
    )
    first, second = make_events(UUID(int=1), Counted(1), given, after=4)
    assert (first.persistence_id, first.sequence_nr) == (str(UUID(int=1)), 5)
    assert (first.type, first.payload, first.content_type) == (
        "Counted",
        b'{"n":1}',
        "application/json",
    )
    assert (second.sequence_nr, second.payload, second.tags) == (6, "é".encode(), ("a",))
    assert (second.metadata, second.timestamp_ms) == ({"k": "v"}, 7)
    with pytest.raises(writer.InvalidEventError, match="is dict, not Event"):
        make_events("a", {"n": 1})


def test_a_handler_runs_on_a_given_engine_and_a_failure_rolls_back_its_batch(engine):
    store = MemoryStore()
    projection = Projection("counts", ["t"], count, store, batch_max_records=2)
    with ProjectionTester(projection, TABLE, database=engine) as tester:
        with pytest.raises(ZeroDivisionError):
            tester.apply(counted(1, 2, 3, 0))
        assert tester.query(f"{COUNTS} LIMIT :n", {"n": 1}) == [(6,)]
    with engine.connect() as connection:
        assert connection.execute(text(COUNTS)).all() == [(6,), (12,)]
    assert asyncio.run(store.stored("counts")) == {}


def test_a_handler_that_commits_fails_as_in_a_worker():
    with ProjectionTester(lambda _, tx: tx.commit()) as tester, pytest.raises(HandlerMisuseError):
        tester.apply(counted(1))


def test_an_awaitable_from_a_plain_handler_is_applied_once():
    with ProjectionTester(lambda event, tx: count(event, tx), [TABLE]) as tester:  # noqa: PLW0108
        assert tester.query(INSERT, {"n": 0}) == []
        tester.apply(counted(1, 2))
        assert tester.query(COUNTS) == [(0,), (6,), (12,)]


def test_a_batch_handler_gets_lists():
    batches = []
    projection = Projection(
        "p", ["t"], None, MemoryStore(), "at_least_once", batch_handler=batches.append
    )
    with ProjectionTester(replace(projection, batch_max_records=2)) as tester:
        tester.apply(counted(1, 2, 3))
    assert [[event.sequence_nr for event in batch] for batch in batches] == [[1, 2], [3]]


def test_an_async_test_shares_its_engine_in_memory():
    async def test():
        engine = create_async_engine("sqlite+aiosqlite://")
        with pytest.raises(ConfigError, match="AsyncProjectionTester"), ProjectionTester(count):
            pass
        async with AsyncProjectionTester(count, TABLE, database=engine) as tester:
            await tester.apply(counted(4))
        with pytest.raises(ConfigError, match="run_sync"):
            create_journal(engine)
        async with engine.begin() as connection:
            await connection.run_sync(create_journal)
            events = [writer.Event(payload=Counted(1))]
            assert await writer.append_async(connection, "a", events, expected_sequence_nr=0) == 1
            rows = (await connection.execute(text(COUNTS))).all()
        await engine.dispose()
        return rows

    assert asyncio.run(test()) == [(3,)]


def test_mistakes_are_named():
    with pytest.raises(ConfigError, match=r"Base\.metadata"):
        ProjectionTester(count, Counted)
    with pytest.raises(ConfigError, match="not open"):
        ProjectionTester(count).apply([])
    with pytest.raises(ConfigError, match="in memory"):
        ProjectionTester(count, database=create_engine("sqlite://")).__enter__()
    with pytest.raises(ConfigError, match="in memory"):
        create_journal("sqlite://")
    with ProjectionTester(count) as tester:
        with pytest.raises(ConfigError, match="make_events"):
            tester.apply([Counted(1)])
        with pytest.raises(ConfigError, match="has no on_reset"):
            tester.reset()


@pytest.mark.parametrize(
    ("engine", "by_counter"),
    [
        ("sqlite", False),
        _on_server("psycopg", False),
        _on_server("psycopg", True),
        _on_server("mariadb", False),
    ],
    indirect=["engine"],
)
def test_a_created_journal_takes_appends_and_is_that_of_init(engine, by_counter):
    for expected in (0, 1):
        create_journal(engine, counted=by_counter)
        with engine.begin() as connection:
            events = [writer.Event(payload=Counted(1))]
            writer.append(
                connection, "a", events, expected_sequence_nr=expected, counted=by_counter
            )
    settings = {
        "BRIDGE_APP": "shop",
        "BRIDGE_KAFKA__BOOTSTRAP_SERVERS": "127.0.0.1:1",
        "BRIDGE_JOURNALS__ORDERS__URL": engine.url.render_as_string(hide_password=False),
        "BRIDGE_JOURNALS__ORDERS__LAYOUT": "bridge",
        "BRIDGE_JOURNALS__ORDERS__ORDERING": "counter" if by_counter else "auto",
    }
    installer = open_installer(load_config(None, settings), "orders")
    installer.install(None)
    assert list(installer.inspect().errors) == []
    with engine.connect() as connection:
        assert writer.last_sequence_nr(connection, "a") == 2


def test_a_journal_is_created_by_url_in_a_new_file(tmp_path):
    create_journal(f"sqlite+aiosqlite:///{tmp_path}/new.db")
    with create_engine(f"sqlite:///{tmp_path}/new.db", poolclass=NullPool).connect() as connection:
        assert writer.read_events(connection, "a") == []


def test_a_journal_is_created_in_a_schema(database_url):
    engine = sync_engine(database_url)
    with engine.begin() as connection:
        connection.execute(text("CREATE SCHEMA log"))
    with engine.begin() as connection:
        create_journal(connection, schema="log")
        assert writer.last_sequence_nr(connection, "a", schema="log") == 0


def test_made_events_are_replayed_only_on_request() -> None:
    event = writer.Event(type="OrderPlaced", payload={})
    assert [one.replayed for one in make_events("order-1", event)] == [False]
    assert [one.replayed for one in make_events("order-1", event, replayed=True)] == [True]
