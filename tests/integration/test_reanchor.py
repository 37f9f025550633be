"""Resuming on another server: a restored dump, or an upgraded copy of the old server."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.integration.administration import Administrator
from tests.integration.conftest import StageFactory
from tests.integration.proxy import kill_after_commits
from tests.integration.stage import TAG, Stage, rows
from tests.integration.standby import copy_by_dump, primary_server, upgraded
from tests.services import KafkaBroker

_USE_IDS = """
DO $$ BEGIN
  FOR i IN 1..3000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP;
END $$
"""

StageOn = Callable[[str], Stage]


@pytest.fixture
def stage_on(tmp_path: Path, kafka: KafkaBroker, app: str) -> StageOn:
    """Return a factory for stages of one app on databases of several servers."""

    def make(url: str) -> Stage:
        folder = tmp_path / f"stage-{len(list(tmp_path.iterdir()))}"
        folder.mkdir()
        return Stage(folder, url, kafka.bootstrap_servers, app)

    return make


@pytest.mark.slow
def test_reanchor_resumes_from_a_dump_in_a_new_server_despite_being_killed(
    make_stage: StageFactory, stage_on: StageOn
) -> None:
    """The rows carry transaction ids that the new server has not assigned."""
    old = make_stage()
    with old.connect(autocommit=True) as connection:
        connection.execute(_USE_IDS)
    old.append([*rows("p", 3), *rows("q", 2)])
    old.bridge.run("relay", "--until-caught-up")
    with primary_server() as server:
        url = server.create_database()
        copy_by_dump(old.url, url)
        old.append(rows("p", 2, start=4))
        old.bridge.run("relay", "--until-caught-up")
        new = stage_on(url)
        new.append([*rows("p", 1, start=4), *(e for n in range(30) for e in rows(f"new-{n}", 100))])
        refused = new.bridge.end_of_run("relay", "--until-caught-up")
        assert (refused.code, "system identifier" in refused.err) == (6, True), refused
        kill_after_commits(new.bridge, new.servers, 5, "cursors", "reanchor", "--yes")
        assert 200 < new.reader.log_length(new.topic(), 1) < 3_000, "it has come half-way"
        new.bridge.run("cursors", "reanchor", "--yes")
        new.append([*rows("p", 2, start=5), *rows("q", 1, start=3)])
        new.bridge.run("relay", "--until-caught-up")
        new.judge_payloads(late=2)
        assert new.bridge.verify()["lost"] == 2


def test_a_database_that_lacks_the_last_published_events_has_diverged(stage: Stage) -> None:
    """The witness alone would not detect this: it may be some seconds older."""
    stage.append(rows("p", 3))
    stage.bridge.run("relay", "--until-caught-up")
    command = ("cursors", "reanchor", "--same-history", "--dry-run")
    stage.bridge.run(*command)
    with stage.connect() as connection:
        connection.execute("DELETE FROM bridge_events WHERE sequence_nr = 3")
    refused = stage.bridge.end_of_call(*command)
    assert (refused.code, "'p'/3" in refused.err) == (6, True), refused


@pytest.mark.slow
def test_an_upgraded_server_resumes_at_the_cursor(stage_on: StageOn) -> None:
    with primary_server() as server:
        old = stage_on(server.create_database())
        old.append(rows("p", 3))
        old.bridge.run("relay", "--until-caught-up")
        old.append(rows("p", 2, start=4))
        with upgraded(server) as successor:
            new = stage_on(successor.url(old.url.rpartition("/")[2]))
            refused = new.bridge.end_of_run("relay", "--until-caught-up")
            assert (refused.code, "system identifier" in refused.err) == (6, True), refused
            new.bridge.run("cursors", "reanchor", "--same-history", "--yes")
            new.append(rows("p", 2, start=6))
            new.bridge.run("relay", "--until-caught-up")
            new.judge()
            assert new.bridge.verify()["records"] == 7


@pytest.mark.slow
def test_lost_cursors_are_recreated_from_the_topics(
    make_stage: StageFactory, kafka: KafkaBroker
) -> None:
    stage = make_stage(partitions=4, more={"relay": {"shards": 2}})
    stage.append([e for n in range(8) for e in rows(f"p-{n}", 3)])
    stage.bridge.run("relay", "--until-caught-up")
    Administrator(kafka.bootstrap_servers).delete_topic(f"{stage.app}--orders--cursors")
    stage.append([e for n in range(8) for e in rows(f"p-{n}", 2, start=4)])
    refused = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "cursors reanchor" in refused.err) == (6, True), refused
    shown = stage.bridge.end_of_call("cursors", "reanchor", "--dry-run")
    assert "16  only in the journal" in shown.out
    stage.bridge.run("cursors", "reanchor", "--yes")
    stage.append([e for n in range(8) for e in rows(f"p-{n}", 2, start=6)])
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()


@pytest.mark.slow
def test_topics_that_were_deleted_or_restored_under_another_id_are_filled_again(
    stage: Stage, kafka: KafkaBroker
) -> None:
    stage.append([*rows("p", 3), *rows("q", 2, tags=("audit",)), *rows("r", 2, tags=("kept",))])
    stage.bridge.run("relay", "--until-caught-up")
    administrator = Administrator(kafka.bootstrap_servers)
    for tag in (TAG, "audit"):
        administrator.delete_topic(stage.topic(tag))
    administrator.create_topic(stage.topic(), {})
    refused = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "cursors reanchor" in refused.err) == (6, True), refused
    stage.bridge.run("cursors", "reanchor", "--yes")
    stage.append([*rows("p", 1, start=4), *rows("q", 1, start=3, tags=("audit",))])
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()
