"""A restore to a moment after the last witness is noticed by the cursor's digests."""

import sqlite3
from contextlib import closing

import pytest

from bridge.config import load_config
from bridge.core.model.restore_digests import is_witnessed
from bridge.kafka.factory import cursor_store
from tests.hostile.relays import Relay
from tests.waiting import wait_until


def _copy(source, target):
    with closing(sqlite3.connect(source)) as one, closing(sqlite3.connect(target)) as other:
        one.backup(other)


def _state(file):
    with closing(sqlite3.connect(file)) as db:
        return db.execute("SELECT * FROM bridge_state").fetchall()


@pytest.mark.parametrize(
    ("entity", "retention_ms"),
    [
        ("e", -1),
        pytest.param("other", -1, marks=pytest.mark.slow),
        pytest.param("other", 0),
    ],
)
@pytest.mark.usefixtures("_runs_end_abruptly")
def test_the_relay_stops_and_reanchor_publishes_the_rows_it_would_have_skipped(
    sqlite_stage, tmp_path, entity, retention_ms
):
    stage, backup = sqlite_stage, tmp_path / "backup.db"
    stage.configure(journals={"orders": stage.journal | {"outbox_retention_ms": retention_ms}})
    stage.add("e", *range(1, 21))
    _copy(stage.file, backup)
    stage.add("e", *range(21, 26))
    assert stage.drain().code == 0
    # As if the backup had been taken just after the relay wrote its witness.
    witnesses = [row for row in _state(stage.file) if row[2].startswith("witness")]
    _copy(backup, stage.file)
    with closing(sqlite3.connect(stage.file)) as db, db:
        db.executemany("INSERT INTO bridge_state VALUES (?, ?, ?, ?)", witnesses)
    stage.add(entity, *range(21, 28), payload='"new"', later_ms=1000)

    ended = stage.drain()
    assert (ended.code, "the database was restored, or" in ended.err) == (6, True), ended.err
    assert "the database was restored, or" in stage.bridge.end_of_call("check", "--connect").out
    assert len(stage.records()) == 25

    stage.bridge.call("cursors", "reanchor", "--yes")
    assert "loss-reported" in stage.drain().err
    assert sum(record.value == b'"new"' for record in stage.records()) == 7


def test_an_idle_relay_commits_a_witness_that_covers_its_last_events(sqlite_stage):
    stage = sqlite_stage
    stage.add("e", 1)
    assert stage.drain().code == 0
    store = cursor_store(load_config(stage.bridge.config, {}), "orders", 0)
    stage.add("e", 2)
    with Relay(stage.bridge):
        wait_until(lambda: (c := store.latest()).rows == 2 and is_witnessed(c), 60, "a witness")


def test_a_redaction_after_a_clean_stop_is_not_taken_for_a_restore(sqlite_stage):
    stage = sqlite_stage
    stage.configure(journals={"orders": stage.journal | {"outbox_retention_ms": -1}})
    store = cursor_store(load_config(stage.bridge.config, {}), "orders", 0)
    stage.add("e", 1)
    assert stage.drain().code == 0
    stage.add("e", 2)
    with Relay(stage.bridge) as relay:
        wait_until(lambda: store.latest().rows == 2, 60, "the event is published")
        assert relay.terminate() == 0
    for table in ("events", "bridge_outbox"):
        stage.execute(f"UPDATE {table} SET payload = 'erased'")
    assert stage.drain().code == 0


def test_a_redaction_between_two_runs_is_not_taken_for_a_restore(sqlite_stage):
    stage = sqlite_stage
    stage.configure(journals={"orders": stage.journal | {"outbox_retention_ms": -1}})
    for numbers in (range(1, 21), [21], [22]):
        stage.add("e", *numbers)
        assert stage.drain().code == 0
        for table in ("events", "bridge_outbox"):
            stage.execute(f"UPDATE {table} SET payload = 'erased'")
    assert [record.value for record in stage.records()] == [b"{}"] * 22


@pytest.mark.usefixtures("_runs_end_abruptly")
def test_purged_and_deleted_events_next_to_a_parked_one_are_not_taken_for_a_restore(sqlite_stage):
    stage = sqlite_stage
    stage.add("parked", 1, payload=None)
    stage.add("e", *range(1, 21))
    first = stage.drain()
    with closing(sqlite3.connect(stage.file)) as db, db:
        db.execute("DELETE FROM events WHERE persistence_id = 'e'")
    stage.add("e", 21)
    assert (stage.drain().code, len(stage.records())) == (first.code, 21)


@pytest.mark.parametrize("change", ["UPDATE events SET payload = 'erased'", "DELETE FROM events"])
@pytest.mark.usefixtures("_runs_end_abruptly")
def test_a_change_of_purged_events_is_not_taken_for_a_restore(sqlite_stage, change):
    stage = sqlite_stage
    stage.add("e", *range(1, 21))
    assert stage.drain().code == 0
    assert not is_witnessed(
        cursor_store(load_config(stage.bridge.config, {}), "orders", 0).latest()
    )
    stage.execute(change)
    stage.add("e", 21)
    assert (stage.drain().code, len(stage.records())) == (0, 21)
