"""The documented steps publish the rows of a swap that no relay has seen."""

import pytest

from tests.integration.outbox_stage import OutboxStage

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


def _installed(database_url, tmp_path, kafka, app, **journal):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.create_outbox("other")
    stage.sql("CREATE SCHEMA spare")
    stage.create_outbox("spare.outbox")
    stage.configure(**journal)
    stage.bridge.call("init")
    return stage


@pytest.mark.parametrize(
    ("ordering", "kind"),
    [
        ("auto", "table"),
        ("auto", "schema"),
        ("wal", "table and owner"),
        ("wal", "schema"),
    ],
)
@pytest.mark.slow_cases("auto-schema", "wal-table and owner")
def test_a_swap_before_the_first_relay(database_url, tmp_path, kafka, app, ordering, kind):
    stage = _installed(database_url, tmp_path, kafka, app, ordering=ordering)
    other, swap, back = _SWAPS[kind]
    stage.write("a", 1)
    stage.sql(*swap)
    stage.write("a", 2)
    stage.sql(*back)
    stage.bridge.call("init")
    stage.drain()
    stage.sql(f"INSERT INTO outbox SELECT * FROM {other}")
    stage.drain()
    assert stage.values() == {"a": [1, 2]}
