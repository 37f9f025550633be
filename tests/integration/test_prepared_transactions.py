"""A re-anchor compares nothing while a prepared transaction may hold published events."""

from contextlib import closing

import pytest

from bridge.ops.reanchor import prepared
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import DATABASES, url_of

_REANCHOR = ("cursors", "reanchor", "--yes")


def _prepare(outbox, key):
    """Leave a prepared transaction without a session, as a restored backup has it."""
    insert = (
        f"INSERT INTO outbox VALUES ('{outbox.new_id()}', 'order', '{key}', 'T', '{{\"n\": 1}}')"
    )
    name = f"'{outbox.app}'"
    if outbox.is_postgres:
        _run(outbox, "BEGIN", insert, f"PREPARE TRANSACTION {name}")
        return f"COMMIT PREPARED {name}"
    _run(outbox, f"XA START {name}", insert, f"XA END {name}", f"XA PREPARE {name}")
    return f"XA COMMIT {name}"


def _run(outbox, *statements):
    autocommit = outbox.engine.execution_options(isolation_level="AUTOCOMMIT")
    with closing(autocommit.connect()) as connection:
        for statement in statements:
            connection.exec_driver_sql(statement)
        connection.invalidate()  # a rollback would fail in a prepared XA transaction


@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
@pytest.mark.parametrize("product", DATABASES)
def test_it_refuses_until_they_have_ended(request, monkeypatch, tmp_path, kafka, app, product, log):
    monkeypatch.setattr(prepared, "WAIT_S", 0.5)
    outbox = OutboxStage(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    outbox.create_outbox()
    outbox.configure(ordering=outbox.log_ordering if log else "auto")
    outbox.bridge.call("init")
    outbox.write("a", 1)
    outbox.drain()

    commit = _prepare(outbox, "b")
    try:
        refused = outbox.bridge.end_of_call(*_REANCHOR)
    finally:
        _run(outbox, commit)
    assert (refused.code, f"publish them again: '{app}'" in refused.err) == (6, True), refused

    outbox.bridge.call(*_REANCHOR)
    assert outbox.values() == {"a": [1], "b": [1]}
