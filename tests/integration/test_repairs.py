"""The advice in errors and dead letters about a PostgreSQL outbox works from start to end."""

from pathlib import Path

import psycopg
import pytest

from tests.hostile.targets import ACTOR_TS_OUTBOX
from tests.integration.stage import Stage
from tests.journals.postgres.application import EVENTS
from tests.journals.postgres.polling.test_catalog_changes import SWAP
from tests.services import KafkaBroker


@pytest.fixture
def stage(tmp_path: Path, database_url: str, kafka: KafkaBroker, app: str) -> Stage:
    with psycopg.connect(database_url) as conn:
        conn.execute(EVENTS.encode())
    return Stage(tmp_path, database_url, kafka.bootstrap_servers, app, target=ACTOR_TS_OUTBOX)


def execute(stage: Stage, statement: str) -> None:
    with stage.connect() as conn:
        conn.execute(statement.encode())


def append(stage: Stage, nr: int) -> None:
    execute(stage, f"INSERT INTO events VALUES ('a', {nr}, '{nr}', 'orders', 1)")


@pytest.mark.parametrize(
    "loss",
    [
        pytest.param("ALTER TABLE events DISABLE TRIGGER USER", id="disabled"),
        pytest.param(SWAP, id="swapped", marks=pytest.mark.slow),
    ],
)
@pytest.mark.slow
def test_init_and_reanchor_publish_missed_rows_in_order(stage: Stage, loss: str) -> None:
    append(stage, 1)
    stage.bridge.run("relay", "--until-caught-up")
    execute(stage, loss)
    append(stage, 2)
    refused = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "bridge init" in refused.err) == (3, True), refused
    stage.bridge.call("init")
    append(stage, 3)
    refused = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "bridge cursors reanchor" in refused.err) == (6, True), refused
    stage.bridge.run("cursors", "reanchor", "--yes")
    stage.bridge.run("relay", "--until-caught-up")
    assert [record.value for record in stage.records()] == [b"1", b"2", b"3"]
    stage.bridge.call("check", "--connect")


def test_replay_releases_an_event_whose_copy_was_corrected(stage: Stage) -> None:
    execute(stage, "INSERT INTO events VALUES ('a', 1, NULL, 'orders', 1)")
    append(stage, 2)
    stage.bridge.run("relay", "--until-caught-up")
    execute(stage, "UPDATE bridge_outbox SET payload = '1' WHERE payload IS NULL")
    with stage.relay():
        assert stage.bridge.call("dlq", "replay", "a") == "'a': released\n"
    assert [record.value for record in stage.records()] == [b"1", b"2"]
