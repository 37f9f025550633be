"""Relays that read the write-ahead log: shards, a lost slot, a large transaction."""

import json
import uuid
from collections.abc import Callable
from typing import Any

import psycopg
import pytest

from bridge.journals.postgres.wal.retention.advancing import KEPT_BYTES
from tests.integration.conftest import StageFactory
from tests.integration.stage import TAG, Stage, rows
from tests.services import PostgresServer
from tests.waiting import wait_until

_EVENTS = [f"p-{n}" for n in range(8)]
_MANY_BYTES = 400_000_000

LogStage = Callable[..., Stage]


@pytest.fixture
def log_stage(make_stage: StageFactory, database_url: str) -> LogStage:
    """Return a factory for stages whose journal is read from the WAL."""

    def make(shards: int = 1, **journal: Any) -> Stage:
        keys = {"url": database_url, "layout": "bridge", "ordering": "wal", **journal}
        relay = {"shards": shards, "session_timeout_ms": 2000}
        return make_stage(partitions=4, more={"journals": {"orders": keys}, "relay": relay})

    return make


def _append(stage: Stage, first: int, last: int) -> None:
    stage.append([e for pid in _EVENTS for e in rows(pid, last - first + 1, start=first)])


def _drop_slot(stage: Stage) -> None:
    with stage.connect(autocommit=True) as connection:
        connection.execute(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
            " WHERE database = current_database() AND NOT temporary"
        )


@pytest.mark.timeout(600)
def test_a_lost_slot_costs_nothing(log_stage: LogStage) -> None:
    stage = log_stage(shards=2)
    _append(stage, 1, 3)
    stage.bridge.run("relay", "--until-caught-up")
    _drop_slot(stage)
    _append(stage, 4, 5)
    refused = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "replication slot" in refused.err) == (6, True), refused
    stage.bridge.call("init")
    stage.bridge.run("cursors", "reanchor", "--yes")
    _append(stage, 6, 6)
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()


@pytest.mark.slow
def test_resharding_works_and_status_reports_the_slot(
    log_stage: LogStage,
) -> None:
    stage = log_stage(shards=2)
    _append(stage, 1, 3)
    stage.bridge.run("relay", "--until-caught-up")
    _append(stage, 4, 5)
    stage.bridge.run("cursors", "reshard", "--shards", "4")
    stage.set_shards(4)
    _append(stage, 6, 6)
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()
    report = stage.bridge.verify()
    assert (report["rows"], report["missing"]) == (6 * len(_EVENTS), 0)
    _drop_slot(stage)
    status = stage.bridge.end_of_call("status")
    assert (status.code, "is gone" in status.out) == (6, True), status


@pytest.mark.slow
def test_topics_that_lack_events_are_filled_though_the_slot_has_moved(log_stage: LogStage) -> None:
    stage = log_stage()
    _append(stage, 1, 3)
    stage.append(rows("large", 40, padding=500_000))  # more than is retained before the cursor
    stage.bridge.run("relay", "--until-caught-up")
    _append(stage, 4, 4)
    stage.bridge.run("cursors", "reanchor", "--yes")
    _append(stage, 5, 5)
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_a_large_transaction_passes_in_bounded_memory(log_stage: LogStage) -> None:
    """It is published only after its commit; a relay killed part-way resumes inside it."""
    stage = log_stage()
    with stage.relay() as relay, stage.connect() as writer:
        stage.append(rows("before", 1))
        wait_until(stage.records, 60, "the relay publishes")
        small = relay.peak_bytes()
        writer.execute(
            "INSERT INTO bridge_events"
            " (persistence_id, sequence_nr, event_type, payload, tags, timestamp_ms)"
            " SELECT 'large', n, 'Done', convert_to(repeat('x', 1000), 'UTF8'), ARRAY[%s], 0"
            " FROM generate_series(1, %s) AS n",
            [TAG, _MANY_BYTES // 1_000],
        )
        other = rows("other", 1)
        stage.append(other)
        stage.wait_for(other)
        writer.commit()
        topic, part = stage.topic(), _MANY_BYTES // 4_000
        wait_until(lambda: stage.reader.log_length(topic, 4) > part, 300, "a part of it")
        assert relay.peak_bytes() - small < 150_000_000
        relay.kill()
    stage.bridge.run("relay", "--until-caught-up", timeout_s=600)
    report = stage.bridge.verify()
    differences = {kind: report[kind] for kind in ("missing", "duplicated", "inverted")}
    assert differences == dict.fromkeys(differences, 0)
    assert report["rows"] == _MANY_BYTES // 1_000 + 2
    wait_until(lambda: _retained_after_more_wal(stage) < _MANY_BYTES // 2, 300, "its log is let go")


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_slot_of_an_idle_journal_advances_with_other_writes(
    log_stage: LogStage, postgres: PostgresServer
) -> None:
    stage = log_stage()
    _append(stage, 1, 1)
    with stage.relay() as relay:
        stage.wait_for(stage.stored())
        elsewhere = postgres.create_database()
        _write_other_log(elsewhere, KEPT_BYTES)
        postgres.drop_database(elsewhere)
        written = _write_other_log(stage.url, KEPT_BYTES)
        _write_other_log(stage.url, 2 * KEPT_BYTES)
        confirmed = (
            "SELECT confirmed_flush_lsn >= %s::pg_lsn FROM pg_replication_slots"
            " WHERE database = current_database() AND NOT temporary"
        )
        with stage.connect(autocommit=True) as connection:
            wait_until(
                lambda: connection.execute(confirmed, [written]).fetchone() == (True,),
                120,
                "the slot to follow",
            )
        _append(stage, 2, 2)
        stage.wait_for(stage.stored())
        relay.check_alive()
    stage.judge()


def test_retained_wal_near_its_limit_is_reported(log_stage: LogStage) -> None:
    stage = log_stage(kept_log_max_bytes=4 * KEPT_BYTES)
    _write_other_log(stage.url, 4 * KEPT_BYTES)
    status = stage.bridge.end_of_call("status")
    assert (status.code, "kept_log_max_bytes is 67.1 MB" in status.out) == (6, True), status


def _write_other_log(url: str, size: int) -> str:
    """Write `size` bytes of WAL unrelated to the journal; return the LSN after them."""
    with psycopg.connect(url, autocommit=True) as other:
        other.execute("CHECKPOINT")  # an LSN at which decoding can begin
        message = "SELECT pg_logical_emit_message(true, 'other', repeat('x', %s))::text"
        [[lsn]] = other.execute(message, [size]).fetchall()
    return str(lsn)


def _retained_after_more_wal(stage: Stage) -> int:
    """The slot lags the cursor by `KEPT_BYTES`, and retains all of a transaction open there."""
    _write_other_log(stage.url, KEPT_BYTES)
    stage.append(rows(f"after-{uuid.uuid4()}", 1))
    stage.bridge.run("relay", "--until-caught-up", timeout_s=600)
    status = json.loads(stage.bridge.call("status", "--json"))
    return int(status["journals"][0]["kept_log"]["bytes"])
