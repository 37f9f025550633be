"""Rows that REPLACE writes, and tagged GTIDs, with the hints that the relay gives for them."""

import re

import pytest
from ruamel.yaml import YAML

from tests.hostile.relays import Relay
from tests.integration.poller import PolledOutbox
from tests.services.mysql import READABLE_LOG, database_of

_REPLACE = "REPLACE INTO outbox (topic, message_key, body) VALUES (:topic, 'a', :body)"
_MYSQL = [pytest.mark.stores]


@pytest.mark.parametrize(
    ("product", "settings"),
    [
        ("mariadb", {}),
        pytest.param(
            "mariadb",
            {"log-bin-compress": "1", "log-bin-compress-min-len": "10"},
            marks=pytest.mark.slow,
        ),
        pytest.param("mysql", {}, marks=_MYSQL),
    ],
)
def test_a_row_that_replace_writes_under_a_new_id_is_parked(
    mysql_database, product, settings, tmp_path, kafka, app
):
    url = mysql_database(product, **READABLE_LOG, **settings)
    outbox = PolledOutbox(tmp_path, url, kafka.bootstrap_servers, app)
    outbox.sql("ALTER TABLE outbox ADD UNIQUE (message_key)")
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.sql("UPDATE outbox SET created_at = '2020-01-01'")
    assert "warning" not in outbox.bridge.end_of_run("relay", "--until-caught-up").err

    outbox.sql(_REPLACE, topic=outbox.topic, body='{"n": 1}')
    several = f"{_REPLACE}, (:topic, 'b', :body), (:topic, 'a', '{{\"n\": 3}}')"
    outbox.sql(several, topic=outbox.topic, body='{"n": 2}')
    outbox.drain()
    assert outbox.consumed() == {"a": [0], "b": [2]}
    assert "if REPLACE wrote a new event" in outbox.bridge.call("dlq", "list")
    with Relay(outbox.bridge):
        outbox.bridge.call("dlq", "replay", "--all")
    assert outbox.consumed() == {"a": [0, 1, 2, 3], "b": [2]}
    assert outbox.verified()["compared"] == 2
    assert "LOSS" not in outbox.bridge.call("status")


@pytest.mark.stores
@pytest.mark.parametrize("mysql_product", ["mysql"])
def test_tagged_gtids_lead_to_the_trigger(private_mysql, tmp_path, kafka, app):
    server = private_mysql(READABLE_LOG)
    outbox = PolledOutbox(tmp_path, server.create_database(), kafka.bootstrap_servers, app)
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    outbox.sql("SET gtid_next = 'AUTOMATIC:tool'", "CREATE DATABASE elsewhere")
    outbox.add("a", "b")

    # This user may read the log, but may not create a trigger yet.
    outbox.sql(
        "CREATE USER shop",
        f"GRANT ALL ON {database_of(outbox.url)}.* TO shop",
        "GRANT PROCESS, REPLICATION SLAVE, REPLICATION CLIENT, XA_RECOVER_ADMIN ON *.* TO shop",
    )
    url = outbox.url.replace("root@", "shop@")
    proposal = outbox.bridge.end_of_call("discover", url, "--bootstrap-servers", outbox.servers)
    [journal] = YAML(typ="safe").load(proposal.out)["journals"].values()
    assert journal.get("ordering") != "binlog"

    refused = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert "tagged GTIDs (tag tool)" in refused.err
    hint = refused.err.rpartition("use the trigger")[2]
    uninstall, *later = (command.split() for command in re.findall(r"`bridge (.+?)`", hint))
    server.run("SET GLOBAL " + re.search(r"set (\w+ = ON)", hint)[1])
    outbox.bridge.call(*uninstall)
    outbox.configure_for(log=False, url=url)
    for command in later:
        outbox.bridge.call(*command, *["--yes"] * ("reanchor" in command))
    outbox.add("a")
    outbox.drain()
    assert outbox.consumed() == outbox.written
