"""From `discover` to `verify` on imitations of managed services, with a separate relay role."""

import psycopg
import pytest

from bridge.config import load_config
from tests.integration.outbox_stage import OutboxStage
from tests.integration.stage import Stage, rows
from tests.services.managed import (
    MYSQL_PROFILES,
    POSTGRES_PROFILES,
    offer_wal_functions,
    refuse_wal_functions,
)

_OPERATOR = 6
_TABLE = (
    "CREATE TABLE outbox_messages (id serial PRIMARY KEY, order_id varchar(40) NOT NULL, "
    "event_type varchar(40) NOT NULL, payload json NOT NULL)"
)
_INSERT = (
    "INSERT INTO outbox_messages (order_id, event_type, payload) "
    """VALUES ('o-1', 'Placed', '{{"n": {}}}')"""
)


def _cases(profiles, sample):
    return [
        pytest.param(one, id=name, marks=() if name == sample else pytest.mark.slow)
        for name, one in profiles.items()
    ]


def _adopt(stage: OutboxStage, ordering: str) -> None:
    bridge = stage.bridge
    stage.sql(_TABLE, _INSERT.format(1))
    options = ("--bootstrap-servers", stage.servers, "--app", stage.app)
    found = bridge.end_of_call("discover", stage.url, *options)
    assert found.code == 0, found
    assert not any(one in found.err for one in ("ALTER SYSTEM", "SET GLOBAL", "GRANT SUPER"))
    bridge.config.write_text(found.out)
    [journal] = load_config(bridge.config, {}).journals.values()
    assert journal.effective_ordering == ordering
    bridge.call("init", "--relay-role", "relay")
    bridge.config.write_text(found.out.replace("admin@", "relay@"))
    bridge.call("check", "--connect")
    for number in (2, 3):
        stage.sql(_INSERT.format(number))
        stage.drain()
    assert stage.values() == {"o-1": [1, 2, 3]}
    assert bridge.end_of_call("status", "--json").json["journals"][0]["identity_ok"]
    assert bridge.verify()["records"] == 3


@pytest.mark.parametrize("profile", _cases(POSTGRES_PROFILES, "aurora"))
def test_postgresql(profile, private_postgres, tmp_path, kafka, app) -> None:
    url = profile.prepare(private_postgres(profile.settings))
    _adopt(OutboxStage(tmp_path, url, kafka.bootstrap_servers, app), profile.ordering)


@pytest.mark.parametrize("profile", _cases(MYSQL_PROFILES, "rds"))
def test_mysql(profile, private_mysql, tmp_path, kafka, app) -> None:
    url = profile.prepare(private_mysql(profile.settings))
    _adopt(OutboxStage(tmp_path, url, kafka.bootstrap_servers, app), profile.ordering)


def test_shards_confirm_their_reads_by_commits_through_a_pooler(
    database_url, pooled_url, tmp_path, kafka, app
) -> None:
    refuse_wal_functions(database_url)
    more = {"relay": {"shards": 2}}
    stage = Stage(tmp_path, database_url, kafka.bootstrap_servers, app, partitions=2, more=more)
    pooled = stage.bridge.but_for("journals.orders.url", pooled_url, "pooled")
    for number in (1, 2):
        stage.append([event for name in "abcdef" for event in rows(name, 1, start=number)])
        pooled.call("relay", "--until-caught-up")
    stage.judge()
    assert pooled.verify()["records"] == 12
    with psycopg.connect(database_url) as conn:
        assert conn.execute("DELETE FROM bridge_state WHERE key LIKE 'marker-1-%'").rowcount == 2
    stopped = pooled.end_of_call("relay", "--until-caught-up")
    assert (stopped.code, "commit marker" in stopped.err) == (_OPERATOR, True), stopped


@pytest.mark.slow
def test_a_relay_follows_the_wal_functions_and_a_lost_commit_is_reanchored(
    database_url, tmp_path, kafka, app
) -> None:
    stage = Stage(tmp_path, database_url, kafka.bootstrap_servers, app)
    changes = (refuse_wal_functions, offer_wal_functions, refuse_wal_functions)
    with stage.relay() as relay:
        for number, change in enumerate((*changes, None), start=1):
            events = rows("p", 1, start=number)
            stage.append(events)
            stage.wait_for(events)
            if change:
                change(database_url)
            if change is offer_wal_functions:  # only a new connection tries them again
                stage.end_relay_sessions()
        assert relay.terminate() == 0
    assert "reads_confirmed_by_commits" in relay.printed()
    assert "database_switched_over" not in relay.printed()
    with psycopg.connect(database_url) as conn:
        conn.execute("DELETE FROM bridge_state WHERE key LIKE 'marker-%'")
    stage.append(rows("p", 1, start=5))
    stopped = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (stopped.code, "commit marker" in stopped.err) == (_OPERATOR, True), stopped
    assert not stage.bridge.end_of_call("status", "--json").json["journals"][0]["identity_ok"]
    stage.bridge.call("cursors", "reanchor", "--yes")
    stage.bridge.run("relay", "--until-caught-up")
    stage.judge()
    assert stage.bridge.verify()["records"] == 5
