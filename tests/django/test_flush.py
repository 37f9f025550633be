"""After `flush`, no re-anchor revives the deleted events, and the hints work when followed."""

import asyncio

import pytest
from django.core.management import call_command

from bridge.config import load_config
from bridge.django import DjangoStore
from bridge.errors import OperatorError
from bridge.projections import Projection
from tests.django.test_dumps import _append, _dump, _flush, _load, bridge  # noqa: F401
from tests.django.test_store import applied, apply
from tests.projections.stores.databases import run_sql

# ruff: noqa: F811 - the imported fixture

pytestmark = pytest.mark.servers

_RELAY = ("relay", "--until-caught-up")
_REANCHOR = ("cursors", "reanchor", "--yes")


def _on(*databases):
    return pytest.mark.parametrize("url", databases, indirect=True)


def _refused(bridge, reason, *command):
    ended = (bridge.end_of_run if command[0] == "relay" else bridge.end_of_call)(*command)
    assert ended.code == OperatorError("").exit_code, ended
    for part in (reason, "manage.py flush", "loaddata", "delete the journal's topics"):
        assert part in ended.err
    return ended.err


def _is_marked(url):
    schemas = "SELECT schemaname FROM pg_tables WHERE tablename = 'bridge_state'"
    prefix = f"{run_sql(url, schemas)[0][0]}." if url.startswith("postgres") else ""
    query = f"SELECT s.value FROM {prefix}bridge_state s WHERE s.key = 'witness_flushed'"
    return any(value for (value,) in run_sql(url, query))


@_on("psycopg", "sqlite", "mariadb")
@pytest.mark.slow_cases("sqlite", "mariadb")
def test_reanchor_refuses_a_flushed_journal_until_a_dump_is_loaded(bridge, migrated, tmp_path):
    _append("anna")
    older = _dump(tmp_path / "older.json")
    _append("anna", "zoë")
    bridge.run(*_RELAY)
    _flush()
    _refused(bridge, "reanchor-refused", *_REANCHOR)
    _refused(bridge, "database-changed", *_RELAY)
    _append("anna")
    call_command("migrate", verbosity=0)
    bridge.call("init")
    _refused(bridge, "reanchor-refused", *_REANCHOR)

    _flush()
    _load(older)
    assert _is_marked(migrated)
    assert "4  only in the topics" in bridge.call(*_REANCHOR)
    assert not _is_marked(migrated)
    _append("anna")
    bridge.run(*_RELAY)
    report = bridge.verify()
    assert (report["lost"], report["late"]) == (4, 2)


def _catch_up(bridge):
    async def run():
        projection = Projection("totals", ["orders"], apply, DjangoStore())
        async with projection.running(load_config(bridge.config, {})) as running:
            await running.until_caught_up()

    asyncio.run(run())
    return applied()


@_on("sqlite")
def test_after_flush_a_worker_stops_until_a_load_or_new_topics(bridge, kafka, app, tmp_path):
    _append("anna", "anna")
    bridge.run(*_RELAY)
    assert _catch_up(bridge) == [1, 2]
    dump = _dump(tmp_path / "dump.json")
    _flush()
    with pytest.raises(OperatorError, match=r"manage\.py flush"):
        _catch_up(bridge)
    assert applied() == []
    _load(dump)
    assert _catch_up(bridge) == [1, 2]

    _flush()
    kafka.delete_topics(prefix=app)
    _append("anna")
    bridge.run(*_RELAY)
    assert _catch_up(bridge) == [1]


@_on("sqlite")
def test_a_relay_does_not_reanchor_a_flushed_journal_and_a_reset_works(
    bridge, migrated, kafka, app
):
    _append("anna", "anna")
    bridge.run(*_RELAY)
    _flush()
    _append("anna")
    automatic = bridge.but_for("relay.on_database_change", "reanchor", "automatic")
    error = _refused(automatic, "lacks every event of the 4 records", "relay")
    assert "run `bridge cursors reanchor`;" not in error

    kafka.delete_topics(prefix=f"{app}--orders--cursors")
    _refused(bridge, "reanchor-refused", *_REANCHOR)

    kafka.delete_topics(prefix=app)
    bridge.run(*_RELAY)
    _append("anna")
    bridge.run(*_RELAY)
    assert not _is_marked(migrated)
    report = bridge.verify()
    assert (report["records"], report["lost"], report["late"]) == (4, 0, 0)
