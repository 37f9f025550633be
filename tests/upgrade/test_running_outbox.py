"""A running outbox table of 1.1.0 is upgraded by the changelog's steps, and loses nothing."""

import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.integration.poller import PolledOutbox, url_of
from tests.upgrade.releases import extract, run_released
from tests.waiting import wait_until


@pytest.mark.parametrize(
    ("product", "log", "removed"),
    [
        ("postgresql", False, {"trigger": "statement"}),
        ("postgresql", True, {}),
        ("mariadb", False, {}),
        pytest.param("postgresql", False, {}, marks=pytest.mark.slow),
        pytest.param("mariadb", True, {}, marks=pytest.mark.slow),
    ],
    ids=["statement-trigger", "wal", "mariadb-trigger", "row-trigger", "binlog"],
)
def test_writers_go_on_and_each_event_arrives_once(
    request, product, log, removed, tmp_path, kafka, app
):
    outbox = PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    extract("1.1.0", tmp_path)
    outbox.configure_for(log=log, **removed)
    outbox.add("before init")
    run_released(tmp_path, outbox.bridge, "init")
    old_config = outbox.bridge.config.with_name("released.yaml")
    command = [sys.executable, "-m", "bridge", "-c", str(old_config), "relay"]

    def await_writes():
        enough = len(outbox.written["k7"]) + 5
        wait_until(lambda: len(outbox.written["k7"]) > enough, 60, "writes")

    with ExitStack() as running:
        old = running.enter_context(
            subprocess.Popen(command, cwd=tmp_path, env={"PATH": os.environ["PATH"]})
        )
        running.callback(old.terminate)
        outbox.add("old relay")
        wait_until(lambda: old.poll() or "old relay" in outbox.consumed(), 60, "a record")
        assert old.poll() is None
        running.enter_context(outbox.writing())
        await_writes()
        old.terminate()
        old.wait()
        outbox.configure_for(log=log)
        if not log:
            refused = outbox.bridge.end_of_run("relay", "--until-caught-up")
            assert (refused.code, "run `bridge init`" in refused.err) == (3, True)
        outbox.bridge.call("init")
        await_writes()
    outbox.drain()
    assert outbox.consumed() == outbox.written
    assert "bridge init" not in outbox.bridge.call("check", "--connect")
    found = outbox.verified()
    assert {kind for kind, count in found.items() if count} <= {"compared", "compacted"}
    if not log:
        outbox.sql("DELETE FROM outbox")
        outbox.drain()
        keys = "bridge_public_outbox.bridge_purged" if outbox.is_postgres else "bridge_keys"
        assert outbox.sql(f"SELECT count(*) FROM {keys}")[0][0] == 1


@pytest.mark.sampled
@pytest.mark.parametrize("released", ["1.1.0", "1.0.0", "0.4.0"], indirect=True)
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_the_upgrade_repairs_a_lost_trigger(request, released, product, tmp_path, kafka, app):
    outbox = PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    outbox.configure_for(log=False, columns={"sent": False})
    run_released(released, outbox.bridge, "init")
    outbox.add("a")
    run_released(released, outbox.bridge, "relay", "--until-caught-up")
    outbox.add("a")
    outbox.sql(f"DROP TRIGGER bridge_outbox_copy{' ON outbox' * outbox.is_postgres}")
    outbox.add("a")
    outbox.bridge.call("init")
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert outbox.consumed() == outbox.written
