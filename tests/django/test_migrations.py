"""The migration creates what `bridge init` and a store would."""

import json

import pytest
from django.apps import apps
from django.core.management import call_command
from django.db import connection, connections, transaction
from django.test.utils import override_settings
from sqlalchemy import inspect, make_url

from bridge.django.models import ProjectionOffset
from bridge.projections import SqlStore
from bridge.projections.stores.tables import ProjectionTables
from bridge.testing import create_journal
from bridge.writer import Event, append, read_events
from bridge.writer.tables import bridge_events
from tests.django.settings import database_settings
from tests.hostile.relays import Bridge, write_config
from tests.projections.handlers.test_handlers import project
from tests.projections.stores.databases import run_sql, sync_engine, url_of

PROJECTION_TABLES = set(ProjectionTables(None).metadata.tables)
CHECK_TABLES = {"bridge_projection_flushed"}
JOURNAL_TABLES = {"bridge_events", "bridge_state"}


def _migrate(*arguments, **options):
    call_command("migrate", "bridge", *arguments, verbosity=0, **options)


def _tables(alias="default"):
    return {t for t in connections[alias].introspection.table_names() if t.startswith("bridge")}


def _schema(url):
    with sync_engine(url).connect() as other:
        found = inspect(other)
        return {
            table: (
                [(c["name"], str(c["type"]), c["nullable"]) for c in found.get_columns(table)],
                found.get_pk_constraint(table)["constrained_columns"],
                [(index["name"], index["column_names"]) for index in found.get_indexes(table)],
            )
            for table in found.get_table_names()
            if table.startswith("bridge")
        }


def _default_schema(url):
    return "public" if url.startswith("postgresql") else None


def _append_and_read():
    with transaction.atomic():
        append(connection, "anna", [Event(payload={}, type="Placed")], expected_sequence_nr=0)
    return [event.type for event in read_events(connection, "anna")]


@pytest.mark.filterwarnings("ignore:Did not recognize type 'xid8'")
def test_the_tables_equal_those_of_init_and_a_store_and_existing_ones_are_kept(url, use, tmp_path):
    use(default=database_settings(url))
    _migrate()
    migrated = _schema(url)
    assert migrated.keys() == PROJECTION_TABLES | CHECK_TABLES | JOURNAL_TABLES
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "log")
    journal = {"url": url, "layout": "bridge"}
    write_config(
        bridge.config,
        app="shop",
        bootstrap_servers="kafka.invalid:1",
        journal=journal,
        partitions=1,
    )
    assert "installed" in bridge.call("init")
    assert _schema(url) == migrated

    bridge.call("uninstall")
    for table in PROJECTION_TABLES:
        run_sql(url, f"DROP TABLE {table}")
    create_journal(url)
    project(lambda _event, _tx: None, SqlStore(url, schema=_default_schema(url)))
    assert _schema(url) == migrated

    assert _append_and_read() == ["Placed"]
    _migrate("zero")
    _migrate()
    assert len(read_events(connection, "anna")) == 1
    assert run_sql(url, "SELECT next_offset FROM bridge_projection_offsets") == [(10,)]


@pytest.mark.filterwarnings("ignore:Did not recognize type 'xid8'")
@pytest.mark.parametrize("origin", ["migration 0001", "init and a store"])
def test_an_installation_migrates_in_place(url, use, origin):
    use(default=database_settings(url))
    if origin == "migration 0001":
        _migrate("0001")
    create_journal(url)
    project(lambda _event, _tx: None, SqlStore(url, schema=_default_schema(url)))
    _append_and_read()
    tables, events = _schema(url), run_sql(url, "SELECT * FROM bridge_events")
    _migrate()
    migrated = _schema(url)
    assert migrated.keys() - tables.keys() == CHECK_TABLES
    assert {table: migrated[table] for table in tables} == tables
    assert run_sql(url, "SELECT * FROM bridge_events") == events
    assert ProjectionOffset.objects.get().next_offset == 10
    call_command("makemigrations", "bridge", check=True, dry_run=True, verbosity=0)


def test_the_models_have_the_columns_of_the_tables():
    found = {
        model._meta.db_table: {f.column: f.null for f in model._meta.concrete_fields}
        for model in apps.all_models["bridge"].values()
    }
    tables = [bridge_events, *ProjectionTables(None).metadata.tables.values()]
    assert found == {table.name: {c.name: c.nullable for c in table.c} for table in tables}


@pytest.mark.filterwarnings("ignore:Did not recognize type 'xid8'")
def test_without_migrations_the_tables_are_the_same(url, use):
    use(default=database_settings(url))
    with override_settings(MIGRATION_MODULES={"bridge": None}):  # as --no-migrations does
        call_command("migrate", run_syncdb=True, verbosity=0)
    assert _append_and_read() == ["Placed"]
    tables = _schema(url)
    for table in {"bridge_events", *PROJECTION_TABLES, *CHECK_TABLES}:
        run_sql(url, f"DROP TABLE {table}")
    _migrate()
    assert _schema(url) == tables


def test_a_project_that_turns_the_migrations_off_gets_no_tables(use, tmp_path, capsys):
    use(default=database_settings(f"sqlite:///{tmp_path}/shop.db"))
    with override_settings(MIGRATION_MODULES={"bridge": None}):
        call_command("migrate", verbosity=0)
        call_command("dumpdata", "bridge")
    assert _tables() == set()
    assert capsys.readouterr().out.strip() == "[]"


def test_a_test_database_in_memory_gets_the_tables(use):
    use(default=database_settings("sqlite:///:memory:"))
    connection.creation.create_test_db(verbosity=0)
    try:
        assert _tables() == PROJECTION_TABLES | CHECK_TABLES | JOURNAL_TABLES
        assert _append_and_read() == ["Placed"]
    finally:
        connection.connection.close()


def test_a_router_chooses_the_databases(use, tmp_path, capsys):
    class Router:
        def allow_migrate(self, db, app_label, model_name=None, **_):
            if app_label != "bridge":
                return False
            return db == {"journal": "default", "projection": "read"}[model_name]

    use(**{name: database_settings(f"sqlite:///{tmp_path}/{name}") for name in ("default", "read")})
    with override_settings(DATABASE_ROUTERS=[Router()]):
        _migrate()
        _migrate(database="read")
        _append_and_read()
        project(lambda _event, _tx: None, SqlStore(f"sqlite:///{tmp_path}/read"))
        dumped = {}
        for alias in connections:
            call_command("dumpdata", database=alias)
            dumped[alias] = {row["model"] for row in json.loads(capsys.readouterr().out)}
            call_command("flush", database=alias, interactive=False)
    assert dumped["default"] == {"bridge.journal"}
    assert dumped["read"] >= {"bridge.projectionoffset", "bridge.projectionhead"}
    assert not ProjectionOffset.objects.using("read").exists()
    assert (_tables(), _tables("read")) == (JOURNAL_TABLES, PROJECTION_TABLES | CHECK_TABLES)


@pytest.mark.servers
def test_the_options_of_postgresql_reach_the_installer(request, use):
    url = url_of(request, "psycopg")
    role = f"{make_url(url).database} owner"
    run_sql(url, f'CREATE ROLE "{role}"; CREATE SCHEMA shop AUTHORIZATION "{role}"')
    options = {"options": "-c search_path=shop", "assume_role": role, "connect_timeout": 20}
    use(default=database_settings(url, OPTIONS=options))
    _migrate()
    assert _append_and_read() == ["Placed"]
    placed = "SELECT DISTINCT schemaname, tableowner FROM pg_tables WHERE tablename ^@ 'bridge'"
    assert run_sql(url, placed) == [("shop", role)]
