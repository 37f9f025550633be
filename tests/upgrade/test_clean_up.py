"""The clean-up goes on from the receipts of earlier releases; those of 0.4.0 have no numbers."""

import os
import subprocess
import sys
from functools import partial

import pytest

from tests.integration.cleaning import left_by_clean_up, table_of
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import PolledOutbox, url_of
from tests.upgrade.releases import run_released
from tests.waiting import wait_until


@pytest.mark.sampled
@pytest.mark.parametrize("released", ["0.4.0"], indirect=True)
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_only_a_receipt_of_0_4_0_is_proof_until_verify_has_run(
    request, released, tmp_path, kafka, app, product, log
):
    outbox = PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    old, other = partial(run_released, released, outbox.bridge), f"{outbox.topic}.billing"
    outbox.configure_for(log=log, topics={"exclude": [other]})
    outbox.add("backfill")
    old("init")
    outbox.add("left out", topic=other)
    old("relay", "--until-caught-up")
    outbox.configure_for(log=log, delete_after_ms=0)
    outbox.add("read with clean-up")
    old("relay", "--until-caught-up")

    outbox.add("after the upgrade")
    unproven = [] if log else ["read with clean-up"]
    assert left_by_clean_up(outbox) == ["backfill", "left out", *unproven]
    outbox.bridge.end_of_call("verify", "--write-receipts")
    assert left_by_clean_up(outbox) == ["left out"]

    outbox.add("after a rollback")
    old("relay", "--until-caught-up")
    assert set(outbox.written) - set(outbox.consumed()) == {"left out"}
    assert outbox.consumed().items() <= outbox.written.items()


@pytest.mark.sampled
@pytest.mark.parametrize("released", ["0.4.0"], indirect=True)
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_bundled_receipts_outlast_a_rollback(request, released, tmp_path, kafka, app, product):
    stage = OutboxStage(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.configure({"relay": {"batch_max_records": 5_000}}, delete_after_ms=0)
    stage.bridge.call("init")
    stage.write("a", *range(1_000))
    stage.drain()
    stage.write("a", 1_000)
    run_released(released, stage.bridge, "relay", "--until-caught-up")
    assert stage.values() == {"a": list(range(1_001))}
    with table_of(stage) as table:
        assert table.split_bundles()
        assert [len(row.numbers) for row in table.old_rows(2_000)] == [1] * 1_001


@pytest.mark.sampled
@pytest.mark.parametrize("released", ["1.0.0"], indirect=True)
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_1_0_0_and_this_release_delete_on_each_others_receipts(
    request, released, tmp_path, kafka, app, product
):
    outbox = PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    old, other = partial(run_released, released, outbox.bridge), f"{outbox.topic}.billing"
    outbox.configure_for(log=True, delete_after_ms=86_400_000, topics={"exclude": [other]})
    old("init")
    outbox.add("read by 1.0.0")
    old("relay", "--until-caught-up")
    outbox.add("read now")
    outbox.add("left out", topic=other)
    outbox.drain()
    outbox.sql("UPDATE outbox SET created_at = '2020-01-01' WHERE message_key = 'read by 1.0.0'")
    assert left_by_clean_up(outbox) == ["left out", "read now"]

    outbox.configure_for(log=True, delete_after_ms=0, topics={"exclude": [other]})
    command = [sys.executable, "-m", "bridge", "-c", str(outbox.bridge.config), "relay"]
    with subprocess.Popen(command, cwd=released, env={"PATH": os.environ["PATH"]}) as relay:
        try:
            wait_until(lambda: outbox.keys_in_table() == ["left out"], 90, "1.0.0 has cleaned up")
        finally:
            relay.terminate()
    assert set(outbox.written) - set(outbox.consumed()) == {"left out"}


@pytest.mark.parametrize("released", ["1.0.0"], indirect=True)
@pytest.mark.servers
def test_1_0_0_and_this_release_go_on_after_each_others_purges(
    request, released, tmp_path, kafka, app
):
    """With the trigger on MariaDB, the two record purged copies in different places."""
    outbox = PolledOutbox(tmp_path, url_of(request, "mariadb"), kafka.bootstrap_servers, app)
    old = partial(run_released, released, outbox.bridge)
    outbox.configure_for(log=False, delete_after_ms=0)
    old("init")
    for relay in (old, outbox.bridge.run, old, outbox.bridge.run):
        outbox.add("a", "b")
        relay("relay", "--until-caught-up")
    assert outbox.sql("SELECT count(*) FROM bridge_purged") != [(0,)]
    assert outbox.sql("SELECT value FROM bridge_state WHERE `key` = 'purged_numbers'")
    assert left_by_clean_up(outbox) == []
    assert outbox.consumed() == outbox.written
    outbox.bridge.call("verify")
