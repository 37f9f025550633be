"""With the filters, Alembic's autogenerate sees the application's objects and none of bridge's."""

import asyncio
import re
import subprocess
import sys
from pathlib import Path

import pytest
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from sqlalchemy import (
    BigInteger,
    Column,
    Integer,
    MetaData,
    String,
    Table,
    Text,
    make_url,
)

from bridge.alembic import include_name, include_object
from bridge.config import load_config
from bridge.journals.registry import open_installer
from bridge.projections import SqlStore
from bridge.projections.stores.base import opened
from bridge.testing import create_journal
from tests.docs.pages import sections
from tests.ops.shop import Shop
from tests.projections.stores.databases import run_sql, sync_engine, url_of

FILTERS = {"include_name": include_name, "include_object": include_object}


def _on_server(*values):
    return pytest.param(*values, marks=pytest.mark.servers)


def _changes(engine, models, **filters):
    """Return what autogenerate proposes, as operations and names."""
    with engine.connect() as connection:
        found = compare_metadata(MigrationContext.configure(connection, opts=filters), models)
    return {(change[0], change[-1].name) for change in found}


def _existing_journal(engine):
    models = MetaData()
    Table(
        "events",
        models,
        Column("persistence_id", String(255), primary_key=True),
        Column("sequence_nr", BigInteger, primary_key=True, autoincrement=False),
        Column("payload", Text, nullable=False),
        Column("tags", Text),
        Column("timestamp", BigInteger, nullable=False),
    )
    models.create_all(engine)
    return models


async def _create_store_tables(url):
    async with opened(SqlStore(url)):
        pass


@pytest.mark.parametrize("server", ["sqlite", _on_server("psycopg"), _on_server("mariadb")])
def test_only_the_applications_tables_are_compared(server, request):
    url = url_of(request, server)
    engine, old, new = sync_engine(url), MetaData(), MetaData()
    create_journal(url)
    asyncio.run(_create_store_tables(url))
    Table("bridge_tolls", old, Column("id", Integer))
    Table("bridge_projection_plans", old, Column("id", Integer))
    old.create_all(engine)
    Table("bridge_tolls", new, Column("id", Integer), Column("bridge_name", Text))
    Table("bridge_events_archive", new, Column("id", Integer))
    expected = {
        ("add_column", "bridge_name"),
        ("add_table", "bridge_events_archive"),
        ("remove_table", "bridge_projection_plans"),
    }
    assert _changes(engine, new, **FILTERS) == expected
    Table("bridge_events", new, Column("persistence_id", Text))  # mapped for reading
    assert _changes(engine, new, **FILTERS) == expected


@pytest.mark.filterwarnings("ignore:Did not recognize type 'xid8'")
@pytest.mark.parametrize(
    ("server", "install", "endangered"),
    [
        ("sqlite", "outbox", ("remove_table", "bridge_outbox")),
        _on_server("mariadb", "outbox", ("remove_table", "bridge_purged")),
        _on_server("psycopg", "columns", ("remove_column", "bridge_txid")),
    ],
)
def test_what_init_adds_to_an_existing_journal_is_kept(
    server, install, endangered, request, tmp_path, capsys
):
    url = url_of(request, server)
    engine = sync_engine(url)
    models = _existing_journal(engine)
    shop = Shop(tmp_path, "shop", url, "127.0.0.1:1", capsys)
    shop.configure({"layout": "actor-ts", "install": install})
    said = shop.bridge("init").out
    assert ("have no schema of their own" in said) == (server != "psycopg")
    assert endangered in _changes(engine, models)
    assert _changes(engine, models, **FILTERS) == set()


@pytest.fixture
def installed(database_url, tmp_path, capsys):
    """A journal with an outbox on PostgreSQL, with the default search path, and its models."""
    shop = Shop(tmp_path, "shop", database_url, "unused.invalid:9092", capsys)
    shop.execute(f"ALTER DATABASE {make_url(database_url).database} RESET search_path")
    models = _existing_journal(sync_engine(database_url))
    shop.configure({"layout": "actor-ts"})
    assert "bridge's objects are in schema bridge_public_events" in shop.bridge("init").out
    shop.execute("INSERT INTO events VALUES ('a', 1, '{}', 'red', 1)")
    return shop, models


@pytest.mark.servers
@pytest.mark.filterwarnings("ignore:Did not recognize type 'xid8'")
def test_autogenerate_needs_no_filter_for_an_outbox_on_postgresql(installed):
    shop, models = installed
    engine = sync_engine(shop.url)
    assert _changes(engine, models) == set()
    assert ("remove_table", "bridge_outbox") in _changes(engine, models, include_schemas=True)
    assert _changes(engine, models, include_schemas=True, **FILTERS) == set()


@pytest.mark.servers
@pytest.mark.parametrize("role", ["may create a schema", "may not"])
def test_autogenerate_needs_no_filter_for_a_new_store_on_postgresql(database_url, role):
    url = make_url(database_url)
    run_sql(database_url, f"ALTER DATABASE {url.database} RESET search_path")
    if role == "may not":
        url = url.set(username=f"{url.database}_worker", password="secret")
        run_sql(database_url, f"CREATE USER {url.username} PASSWORD 'secret'")
        run_sql(database_url, f"GRANT CREATE ON SCHEMA public TO {url.username}")
    for opened_by in (url, database_url):  # the tables stay where they are
        asyncio.run(_create_store_tables(opened_by))
    placed = "SELECT schemaname FROM pg_tables WHERE tablename = 'bridge_projection_offsets'"
    schema = "public" if role == "may not" else "bridge_public_projections"
    assert run_sql(database_url, placed) == [(schema,)]
    assert bool(_changes(sync_engine(database_url), MetaData())) == (role == "may not")


@pytest.mark.servers
def test_a_diff_tool_that_drops_triggers_fails_no_write_and_keeps_the_outbox(installed, postgres):
    """`results dbdiff` is the successor of migra."""
    shop, models = installed
    wanted = postgres.create_database()
    try:
        models.create_all(sync_engine(wanted))
        tool = [Path(sys.executable).with_name("results"), "dbdiff", "--schema", "public"]
        diff = subprocess.run(
            [*tool, shop.url, wanted], capture_output=True, text=True, check=False
        )
    finally:
        postgres.drop_database(wanted)
    assert re.fullmatch(r'drop trigger [^;]*"bridge_outbox_copy"[^;]*;\s*', diff.stdout), diff
    shop.execute(diff.stdout, "INSERT INTO events VALUES ('a', 2, '{}', 'red', 1)")
    assert run_sql(shop.url, "SELECT sequence_nr FROM bridge_public_events.bridge_outbox") == [(1,)]
    [error, *_] = open_installer(load_config(shop.config, {}), "orders").inspect().errors
    assert "trigger bridge_outbox_copy is missing" in error.what


def test_every_documented_table_is_filtered():
    page = (Path(__file__).parents[1] / "docs/reference/tables.md").read_text(encoding="utf-8")
    tables = [name for name in sections(page, 2) if re.fullmatch(r"bridge_\w+", name)]
    assert len(tables) > 10
    assert [name for name in tables if include_name(name, "table", {})] == []


def test_the_index_on_a_partition_is_filtered():
    assert not include_name("bridge_columns_position_16402", "index", {})
    assert include_name("bridge_columns_position_mine", "index", {})
