"""A swap that no relay has seen is logged once, and the documented steps publish its rows."""

import time

import pytest

from tests.hostile.relays import Relay
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import url_of
from tests.waiting import wait_until

pytestmark = pytest.mark.extended

_WARNING = "table_maybe_swapped"
_TABLES = ("ALTER TABLE outbox RENAME TO aside", "ALTER TABLE other RENAME TO outbox")
_TABLES_BACK = ("ALTER TABLE outbox RENAME TO other", "ALTER TABLE aside RENAME TO outbox")
_SCHEMAS = ("ALTER SCHEMA public RENAME TO aside", "ALTER SCHEMA spare RENAME TO public")
_SCHEMAS_BACK = ("ALTER SCHEMA public RENAME TO spare", "ALTER SCHEMA aside RENAME TO public")
_SWAPS = {
    "table": ("other", _TABLES, _TABLES_BACK),
    "table and owner": (
        "other",
        _TABLES,
        (*_TABLES_BACK, "ALTER TABLE outbox OWNER TO pg_monitor"),
    ),
    "schema": ("spare.outbox", _SCHEMAS, _SCHEMAS_BACK),
}


def _installed(request, tmp_path, kafka, app, database, **journal):
    stage = OutboxStage(tmp_path, url_of(request, database), kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.create_outbox("other")
    if stage.is_postgres:
        stage.sql("CREATE SCHEMA spare")
        stage.create_outbox("spare.outbox")
    stage.configure(**journal)
    stage.bridge.call("init")
    if not stage.is_postgres:  # its versions are whole seconds
        second = int(time.time())
        wait_until(lambda: time.time() > second + 1.1, 5, "the next second")
    return stage


def _warnings(stage):
    ended = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert ended.code == 0, ended.err
    return ended.err.count(_WARNING)


@pytest.mark.parametrize(
    ("database", "ordering", "kind"),
    [
        ("postgresql", "auto", "table"),
        ("postgresql", "auto", "schema"),
        ("postgresql", "wal", "table and owner"),
        ("postgresql", "wal", "schema"),
        ("mariadb", "auto", "table"),
    ],
)
def test_a_swap_before_the_first_relay(request, tmp_path, kafka, app, database, ordering, kind):
    stage = _installed(request, tmp_path, kafka, app, database, ordering=ordering)
    other, swap, back = _SWAPS[kind]
    stage.write("a", 1)
    stage.sql(*swap)
    stage.write("a", 2)
    stage.sql(*back)
    stage.bridge.call("init")
    assert _warnings(stage) == 1
    stage.sql(f"INSERT INTO outbox SELECT * FROM {other}")
    assert _warnings(stage) == 0
    assert stage.values() == {"a": [1, 2]}


@pytest.mark.parametrize(
    "journal",
    [{"ordering": "auto"}, {"ordering": "wal"}, {"ordering": "wal", "schema": "pub*"}],
    ids=["trigger", "wal", "pattern"],
)
def test_a_running_relay_warns(request, tmp_path, kafka, app, journal):
    stage = _installed(request, tmp_path, kafka, app, "postgresql", **journal)
    with Relay(stage.bridge, "relay") as relay:
        stage.write("a", 1)
        wait_until(stage.values, 60, "the first event")
        stage.sql(*_SCHEMAS, *_SCHEMAS_BACK)
        stage.write("a", 2)

        def has_warned():
            relay.check_alive()
            return _WARNING in stage.bridge.log.read_text()

        wait_until(has_warned, 60, "the warning")


def test_grants_of_init_and_new_columns_do_not_warn(request, tmp_path, kafka, app):
    stage = _installed(request, tmp_path, kafka, app, "postgresql", ordering="auto")
    stage.bridge.call("init", "--relay-role", "pg_monitor")
    assert _warnings(stage) == 0
    other_app = stage.bridge.but_for("app", f"{app}-other", "other")
    other_app.call("init", "--relay-role", "pg_monitor")
    stage.sql(
        "ALTER TABLE outbox ADD note text", "CREATE INDEX ON outbox (note)", "TRUNCATE outbox"
    )
    assert _warnings(stage) == 0
