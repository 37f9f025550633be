"""Outbox tables on MariaDB and MySQL: a restore, and rows that predate the trigger."""

import pytest

from tests.integration.outbox_stage import OutboxStage


@pytest.fixture
def outbox(tmp_path, logged_url, kafka, app):
    stage = OutboxStage(tmp_path, logged_url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    return stage


def test_a_re_anchor_after_a_restore_needs_new_numbers_and_keeps_the_log(outbox):
    outbox.write("a", 1)
    outbox.configure()
    outbox.bridge.call("init")
    outbox.sql("CREATE TABLE saved AS SELECT * FROM bridge_state")
    outbox.write("a", 2, delete=True)
    outbox.drain()
    outbox.sql("DELETE FROM bridge_state", "INSERT INTO bridge_state SELECT * FROM saved")
    outbox.write("a", 3, delete=True)
    refused = outbox.bridge.end_of_run("cursors", "reanchor", "--yes")
    assert (refused.code, "run `bridge init`" in refused.err) == (6, True)
    outbox.bridge.call("init")
    outbox.bridge.run("cursors", "reanchor", "--yes")
    outbox.write("a", 4)
    outbox.drain()
    assert outbox.values() == {"a": [1, 2, 3, 4]}
    assert outbox.verified() == {"compacted": 2, "compared": 2}


def test_listed_rows_precede_the_triggers_copies(outbox, monkeypatch):
    monkeypatch.setattr("bridge.journals.mysql.setup.unnumbered_events.MAX_UNNUMBERED", 1)
    outbox.write("a", 1)
    outbox.write("b", 1)
    outbox.configure(ordering="gaps")
    outbox.bridge.call("init")
    outbox.write("a", 2)
    assert outbox.verified() == {"not_published_yet": 3, "compared": 0}
    outbox.drain()
    assert outbox.values() == {"a": [1, 2], "b": [1]}
    assert outbox.verified() == {"compared": 3}
