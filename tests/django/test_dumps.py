"""`dumpdata`, `loaddata` and `flush` treat bridge's tables like the application's."""

import unittest

import pytest
from django.apps import apps
from django.core.management import call_command
from django.db import IntegrityError, connection, transaction
from django.test import TransactionTestCase

from bridge.django.models import Journal, ProjectionDeadLetter, ProjectionOffset
from bridge.errors import OperatorError
from bridge.projections import SqlStore
from bridge.projections.stores.tables import ProjectionTables
from bridge.writer import Event, append, read_events
from tests.django.conftest import DATABASES
from tests.django.settings import database_settings
from tests.hostile.relays import Bridge, Relay, write_config
from tests.projections.handlers.test_handlers import project
from tests.projections.stores.databases import run_sql, sync_engine

_TABLES = ProjectionTables(None).metadata.sorted_tables
_ENTITIES = ["zoë", "Anna", "anna", "zoë", "anna "]
_SAMPLES = {int: 7, bool: True, bytes: b"\0\xff", str: "é😀"}


def _append(*entities):
    event = Event(
        payload=b"\0\xff",
        type="Placed",
        content_type="application/octet-stream",
        tags=["orders", 'a,"é'],
        metadata={"by": "😀"},
    )
    for entity in entities:
        with transaction.atomic():
            append(connection, entity, [event], expected_sequence_nr=None)


def _fill_projection_tables(url):
    """Give each table one row, with NULL wherever that is allowed."""
    with sync_engine(url).begin() as other:
        for table in _TABLES:
            required = [c for c in table.c if not c.nullable and c.name != "id"]
            other.execute(table.insert(), {c.name: _SAMPLES[c.type.python_type] for c in required})


def _contents(url):
    with sync_engine(url).connect() as other:
        rows = [other.execute(table.select()).all() for table in _TABLES]
    order = run_sql(url, "SELECT persistence_id, sequence_nr FROM bridge_events ORDER BY ordering")
    return rows, order, [read_events(connection, entity) for entity in _ENTITIES]


def _dump(file, **options):
    call_command("dumpdata", output=str(file), format=file.suffix[1:], verbosity=0, **options)
    return str(file)


def _load(file):
    call_command("loaddata", file, verbosity=0)


def _flush():
    call_command("flush", interactive=False, verbosity=0)


def test_flush_empties_the_tables_and_a_dump_restores_them_in_order(migrated, tmp_path):
    _append(*_ENTITIES)
    _fill_projection_tables(migrated)
    before = _contents(migrated)
    dumps = [_dump(tmp_path / "a.json"), _dump(tmp_path / "b.xml", use_base_manager=True)]
    for dump in dumps:
        _flush()
        assert {one.objects.exists() for one in apps.all_models["bridge"].values()} == {False}
        _load(dump)
        _load(dump)
        assert _contents(migrated) == before

    _append("last")
    assert Journal.objects.order_by("pk").reverse()[0].persistence_id == "last"
    letter = ProjectionDeadLetter.objects.get()
    letter.id = None
    letter.save()
    assert ProjectionDeadLetter.objects.count() == 2


@pytest.mark.parametrize("url", DATABASES[1:], indirect=True)
def test_a_dump_of_a_server_loads_into_sqlite_and_back(migrated, use, tmp_path):
    _append(*_ENTITIES)
    _fill_projection_tables(migrated)
    before, dump = _contents(migrated), _dump(tmp_path / "server.json")
    _flush()
    use(default=database_settings(f"sqlite:///{tmp_path}/copy.db"))
    call_command("migrate", run_syncdb=True, verbosity=0)
    _load(dump)
    assert _contents(f"sqlite:///{tmp_path}/copy.db") == before
    dump = _dump(tmp_path / "sqlite.json")
    use(default=database_settings(migrated))
    _load(dump)
    assert _contents(migrated) == before


def test_loaddata_changes_no_event_and_no_offset(migrated, tmp_path):
    _append("anna")
    project(lambda _event, _tx: None, SqlStore(migrated))
    dump = _dump(tmp_path / "dump.json")
    ProjectionOffset.objects.update(next_offset=11)
    with pytest.raises(IntegrityError, match=r"offsets already has .* another next_offset"):
        _load(dump)
    _flush()
    with transaction.atomic():
        append(connection, "anna", [Event(payload={}, type="Other")], expected_sequence_nr=0)
    with pytest.raises(IntegrityError, match="bridge_events already has this row"):
        _load(dump)
    assert Journal.objects.get().event_type == "Other"


@pytest.mark.usefixtures("migrated")
def test_no_event_leaks_between_transaction_test_cases():
    class Case(TransactionTestCase):
        def test_first(self):
            _append("anna")
            assert len(read_events(connection, "anna")) == 1

        test_second = test_first

    result = unittest.defaultTestLoader.loadTestsFromTestCase(Case).run(unittest.TestResult())
    assert (result.testsRun, result.errors, result.failures) == (2, [], [])


@pytest.fixture
def bridge(migrated, kafka, app, tmp_path):
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "bridge.log")
    journal, brokers = {"url": migrated, "layout": "bridge"}, kafka.bootstrap_servers
    write_config(bridge.config, app=app, bootstrap_servers=brokers, journal=journal, partitions=1)
    return bridge


@pytest.mark.servers
@pytest.mark.parametrize(
    "url",
    ["psycopg", "sqlite", "mariadb"],
    indirect=True,
)
@pytest.mark.slow_cases("psycopg", "mariadb")
def test_after_flush_and_load_the_relay_stops_and_a_reanchor_doubles_nothing(bridge, tmp_path):
    _append(*_ENTITIES)
    bridge.run("relay", "--until-caught-up")
    call_command("migrate", verbosity=0)  # sends the signal of `flush` too
    _append("published")
    bridge.run("relay", "--until-caught-up")
    _append("unpublished")
    dump = _dump(tmp_path / "dump.json")
    _flush()
    _load(dump)

    stopped = bridge.end_of_run("relay", "--until-caught-up")
    assert stopped.code == OperatorError("").exit_code
    assert "database-changed" in stopped.err
    bridge.call("cursors", "reanchor", "--yes")
    bridge.run("relay", "--until-caught-up")
    bridge.verify()


@pytest.mark.servers
@pytest.mark.slow_cases("sqlite", "mariadb")
def test_a_relay_that_runs_during_flush_and_load_stops(bridge, tmp_path):
    _append(*_ENTITIES)
    bridge.run("relay", "--until-caught-up")
    _append("live")
    with Relay(bridge) as relay:
        bridge.run("tail", "orders", "--from-beginning", "--limit", str(len(_ENTITIES) + 1))
        dump = _dump(tmp_path / "dump.json")
        _flush()
        _load(dump)
        _append("new")
        assert relay.wait(60) == OperatorError("").exit_code
    bridge.verify()
