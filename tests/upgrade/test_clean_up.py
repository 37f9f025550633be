"""The clean-up goes on from the receipts of earlier releases; those of 0.4.0 have no numbers."""

import json
from functools import partial

import pytest

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.migrations.receipts import move_late_receipts
from tests.hostile.relays import Relay
from tests.integration.cleaning import clean_up, left_by_clean_up
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import PolledOutbox, url_of
from tests.upgrade.releases import run_released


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

    outbox.bridge.call("init")
    outbox.add("after the upgrade")
    unproven = [] if log else ["read with clean-up"]
    assert left_by_clean_up(outbox) == ["backfill", "left out", *unproven]
    outbox.bridge.end_of_call("verify", "--write-receipts")
    assert left_by_clean_up(outbox) == ["left out"]
    assert outbox.consumed() == {k: v for k, v in outbox.written.items() if k != "left out"}


@pytest.mark.sampled
@pytest.mark.parametrize("released", ["0.4.0"], indirect=True)
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_a_receipt_of_0_4_0_does_not_prove_a_discarded_event(
    request, released, tmp_path, kafka, app, product
):
    """Here `init` comes late, after a relay has run without the table of the queue."""
    outbox = PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    old = partial(run_released, released, outbox.bridge)
    limited = {"relay": {"max_payload_bytes": 2_000}}
    outbox.configure_for(log=True, delete_after_ms=86_400_000, more=limited)
    old("init")
    outbox.add("published")
    too_large = json.dumps("x" * 3_000)
    insert = "INSERT INTO outbox (topic, message_key, body) VALUES (:topic, 'discarded', :body)"
    outbox.sql(insert, topic=outbox.topic, body=too_large)
    old("relay", "--until-caught-up")
    context = JournalContext(load_config(outbox.bridge.config, {}), "orders")
    [parked] = context.ledger().entities.values()
    with Relay(outbox.bridge):
        outbox.bridge.call("dlq", "discard", "discarded", str(parked.first))

    outbox.configure_for(log=True, delete_after_ms=0)
    assert left_by_clean_up(outbox) == ["discarded", "published"]
    assert "bridge verify --write-receipts" in outbox.bridge.call("init")
    assert left_by_clean_up(outbox) == ["discarded"]
    assert "bridge verify" not in outbox.bridge.call("init")


@pytest.mark.sampled
@pytest.mark.parametrize("released", ["0.1.0", "0.2.0", "0.3.0"], indirect=True)
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_rows_that_an_old_trigger_has_seen_are_published_once_and_stay(
    request, released, tmp_path, kafka, app, product
):
    """Such a trigger left no trace of a row with a reused id, so its rows have no proof."""
    outbox = OutboxStage(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    old = partial(run_released, released, outbox.bridge)
    outbox.sql(
        "CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype text, aggregateid varchar(99),"
        " type text, payload text)"
    )

    def add(n):
        outbox.sql(f"""INSERT INTO outbox VALUES ({n}, 'order', 'a', 'A', '{{"n": {n}}}')""")

    outbox.configure(ordering="auto")
    old("init")
    add(1)
    old("relay", "--until-caught-up")
    add(2)

    outbox.configure(ordering="auto", delete_after_ms=0)
    refused = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "the format of an earlier release" in refused.err) == (3, True)
    outbox.bridge.call("init")
    add(3)
    outbox.drain()
    clean_up(outbox, lambda: (add(4), outbox.drain()))
    assert outbox.values() == {"a": [1, 2, 3, 4]}
    assert outbox.sql("SELECT id FROM outbox WHERE id < 4 ORDER BY id") == [(1,), (2,)]


@pytest.mark.sampled
@pytest.mark.parametrize("released", ["1.0.0", "1.1.0"], indirect=True)
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_numbered_receipts_move_to_the_queue(request, released, tmp_path, kafka, app, product):
    outbox = PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    old, other = partial(run_released, released, outbox.bridge), f"{outbox.topic}.billing"
    outbox.configure_for(log=True, delete_after_ms=0, topics={"exclude": [other]})
    old("init")
    outbox.add("single receipt")
    old("relay", "--until-caught-up")
    outbox.configure_for(log=True, delete_after_ms=86_400_000, topics={"exclude": [other]})
    outbox.add("read earlier", *(f"bundled {n}" for n in range(1_100)))
    outbox.add("left out earlier", topic=other)
    old("relay", "--until-caught-up")
    receipts = f"SELECT 1 FROM {'bridge_public_outbox.' * outbox.is_postgres}bridge_before"
    has_bundles = request.node.callspec.params["released"] == "1.1.0"
    assert 1 < len(outbox.sql(receipts)) < (1_000 if has_bundles else 2_000)
    outbox.bridge.call("init")
    assert outbox.sql(receipts) == []

    outbox.add("after init")  # the old relays may run until they are replaced
    old("relay", "--until-caught-up")
    move_late_receipts(load_config(outbox.bridge.config, {}), "orders")
    assert outbox.sql(receipts) == []
    outbox.add("read now")
    outbox.add("left out", topic=other)
    outbox.drain()
    outbox.sql("UPDATE outbox SET created_at = '2020-01-01' WHERE message_key <> 'read now'")
    left_out = ["left out", "left out earlier"]
    assert left_by_clean_up(outbox) == [*left_out, "read now"]

    outbox.configure_for(log=True, delete_after_ms=0, topics={"exclude": [other]})
    assert left_by_clean_up(outbox) == left_out
    assert set(outbox.written) - set(outbox.consumed()) == set(left_out)


@pytest.mark.parametrize("released", ["1.0.0"], indirect=True)
@pytest.mark.servers
def test_this_release_goes_on_after_the_purges_of_1_0_0(request, released, tmp_path, kafka, app):
    """With the trigger on MariaDB, the two record purged copies in different places."""
    outbox = PolledOutbox(tmp_path, url_of(request, "mariadb"), kafka.bootstrap_servers, app)
    old = partial(run_released, released, outbox.bridge)
    outbox.configure_for(log=False, delete_after_ms=0)
    for run in (old, outbox.bridge.run):
        run("init")
        for _ in range(2):
            outbox.add("a", "b")
            run("relay", "--until-caught-up")
    assert outbox.sql("SELECT count(*) FROM bridge_purged") != [(0,)]
    assert outbox.sql("SELECT value FROM bridge_state WHERE `key` = 'purged_numbers'")
    assert left_by_clean_up(outbox) == []
    assert outbox.consumed() == outbox.written
    outbox.bridge.call("verify")
